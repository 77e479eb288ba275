package compile

import "context"

// claim waits until no other handler and no other process is compiling the module of a key, because the result will serve this
// handler too. The caller must call done when the result is in the cache.
func (c *Processes) claim(ctx context.Context, key string, cfg Settings) (done func(), err error) {
	leave, err := c.claimHere(ctx, key)
	if err != nil {
		return nil, err
	}
	unlock, err := c.cache.Lock(ctx, key, patience(cfg.CompileTime))
	if err != nil {
		leave()
		return nil, err
	}
	return func() {
		unlock()
		leave()
	}, nil
}

// claimHere is claim among the handlers of this process, which may have no cache on disk.
func (c *Processes) claimHere(ctx context.Context, key string) (leave func(), err error) {
	own := make(chan struct{})
	for {
		c.mu.Lock()
		other := c.trying[key]
		if other == nil {
			c.trying[key] = own
		}
		c.mu.Unlock()
		if other == nil {
			break
		}
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.trying, key)
		close(own)
	}, nil
}

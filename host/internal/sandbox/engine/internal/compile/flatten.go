package compile

import (
	"context"
	"crypto/sha256"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
)

// Flatten turns a component, or a core module for WASI 0.2, into an ordinary module. Another process does that under the
// limits for compiling, unless the cache has the result. digest is that of the file. The error is a *check.Refusal, or
// that of ctx.
func (c *Processes) Flatten(ctx context.Context, wasm []byte, digest [sha256.Size]byte, cfg Settings) ([]byte, error) {
	key := codecache.FlatKey(digest)
	if flat := c.cache.Flattened(key); flat != nil {
		return flat, nil
	}
	done, err := c.claim(ctx, key, cfg)
	if err != nil {
		return nil, err
	}
	defer done()
	if flat := c.cache.Flattened(key); flat != nil {
		return flat, nil
	}
	if c.start != nil {
		earlier, _ := c.cache.Trial(key)
		cfg.flatten = true
		if err := c.tryAgain(ctx, key, earlier, wasm, cfg); err != nil {
			return nil, err
		}
	}
	flat, err := c.cache.Flatten(key, wasm)
	if err != nil {
		return nil, check.Invalid(err)
	}
	return flat, nil
}

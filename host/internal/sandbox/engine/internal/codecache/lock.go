package codecache

import (
	"context"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/filelock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// lockDir has a file for each module that a process is compiling, below the cache directory.
const lockDir = "locks"

// Lock waits until no other process works on the module of a key, because the result will serve this process too. The lock
// only saves work. So Lock goes on without it after the time maximum, if the other process stands still, or if the file system has
// no locks. The only error is that of ctx.
func (c *Cache) Lock(ctx context.Context, key string, maximum time.Duration) (unlock func(), err error) {
	if c.dir == "" {
		return func() {}, nil
	}
	limited, cancel := context.WithTimeout(ctx, maximum)
	defer cancel()
	unlock, err = filelock.Acquire(limited, filepath.Join(c.dir, lockDir, key))
	if err == nil {
		return unlock, nil
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	c.logger.Debug("compiling without waiting for other processes", logkey.Error, err)
	return func() {}, nil
}

package codecache

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/wasip2"
)

// FlatKey names the flattened form of a file, and the trial of flattening it.
func FlatKey(file [sha256.Size]byte) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(file[:], "flat", buildVersion(), wasip2.Revision())))
}

// Flattened returns the flattened module of that key, or nil if the cache does not have it.
func (c *Cache) Flattened(key string) []byte { return c.kept(filepath.Join(patchDir, key)) }

// Flatten returns the result of wasip2.Flatten, from the cache if possible.
func (c *Cache) Flatten(key string, wasm []byte) ([]byte, error) {
	if flat := c.Flattened(key); flat != nil {
		return flat, nil
	}
	flat, err := wasip2.Flatten(wasm)
	if err != nil {
		return nil, err
	}
	if err := c.keep(filepath.Join(patchDir, key), flat); err != nil {
		c.logger.Warn("could not write a flattened component to the cache, flattening it again at the next start", logkey.Error, err)
	}
	return flat, nil
}

// FlattenInto flattens a file in a compiler process, and leaves the result in that process's directory. It ignores errors,
// because the host meets the same errors and reports them.
func FlattenInto(dir string, wasm []byte) {
	c := &Cache{dir: dir, logger: slog.New(slog.DiscardHandler)}
	_, _ = c.Flatten(FlatKey(sha256.Sum256(wasm)), wasm)
}

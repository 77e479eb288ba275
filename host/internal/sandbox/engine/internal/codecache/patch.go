package codecache

import (
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// patchDir holds the results of rewrite.Optimize and of flattening, below the cache directory.
const patchDir = "optimized"

// minKept is the size of the smallest module whose patch and metered form are kept. Making them for a smaller one is as fast
// as reading a file.
const minKept = 2 << 10

// patchFile is the path of a patch below the cache directory.
func patchFile(core []byte, level rewrite.Level) string {
	return filepath.Join(patchDir, codeKey(core, buildVersion()+level.Revision()))
}

// Patch returns the result of rewrite.Optimize, from the cache if possible.
func (c *Cache) Patch(core []byte, level rewrite.Level) ([]byte, error) {
	if c.dir == "" || len(core) < minKept {
		return rewrite.Optimize(core, level)
	}
	name := patchFile(core, level)
	if patch := c.kept(name); patch != nil {
		return patch, nil
	}
	patch, err := rewrite.Optimize(core, level)
	if err != nil {
		return nil, err
	}
	if err := c.keep(name, patch); err != nil {
		c.logger.Warn("could not write optimized code to the cache, optimizing again at the next start", logkey.Error, err)
	}
	return patch, nil
}

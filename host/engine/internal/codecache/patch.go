package codecache

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/logkey"
)

// patchDir holds the results of rewrite.Optimize, below the cache directory. Each file ends with its CRC.
const patchDir = "optimized"

// minKept is the size of the smallest module whose patch is kept. Optimizing a smaller one is as fast as reading a
// file.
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
	path := filepath.Join(c.dir, patchFile(core, level))
	if kept, err := os.ReadFile(path); err == nil && len(kept) > crc32.Size {
		patch := kept[:len(kept)-crc32.Size]
		if crc32.ChecksumIEEE(patch) == binary.LittleEndian.Uint32(kept[len(patch):]) {
			return patch, nil
		}
	}
	patch, err := rewrite.Optimize(core, level)
	if err != nil {
		return nil, err
	}
	// A process that finds the file half written optimizes the module itself, and writes the same bytes.
	kept := binary.LittleEndian.AppendUint32(patch, crc32.ChecksumIEEE(patch))
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, kept, 0o600)); err != nil {
		c.logger.Warn("could not write optimized code to the cache, optimizing again at the next start", logkey.Error, err)
	}
	return patch, nil
}

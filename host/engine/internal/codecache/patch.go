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

// patchDir holds the results of rewrite.Optimize and of flattening, below the cache directory. Each file ends with its CRC.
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

// kept returns what keep has written, or nil if the file is missing or damaged.
func (c *Cache) kept(name string) []byte {
	if c.dir == "" {
		return nil
	}
	file, err := os.ReadFile(filepath.Join(c.dir, name))
	if err != nil || len(file) <= crc32.Size {
		return nil
	}
	content := file[:len(file)-crc32.Size]
	if crc32.ChecksumIEEE(content) != binary.LittleEndian.Uint32(file[len(content):]) {
		return nil
	}
	return content
}

// keep writes a file below the cache directory. A process that finds it half written does the work itself, and writes the
// same bytes.
func (c *Cache) keep(name string, content []byte) error {
	if c.dir == "" {
		return nil
	}
	path := filepath.Join(c.dir, name)
	file := binary.LittleEndian.AppendUint32(content, crc32.ChecksumIEEE(content))
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, file, 0o600))
}

package codecache

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
)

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
	if checksum(name, content) != binary.LittleEndian.Uint32(file[len(content):]) {
		return nil
	}
	return content
}

// keep writes a file below the cache directory, with a checksum at its end. A process that finds it half written does the
// work itself.
func (c *Cache) keep(name string, content []byte) error {
	if c.dir == "" {
		return nil
	}
	path := filepath.Join(c.dir, name)
	file := binary.LittleEndian.AppendUint32(content, checksum(name, content))
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, file, 0o600)); err != nil {
		c.remove(path) // a part of it would only take room on a full disk
		return err
	}
	return nil
}

// checksum covers the name too, so that a file with the content of another one counts as damaged.
func checksum(name string, content []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE([]byte(filepath.Base(name))), crc32.IEEETable, content)
}

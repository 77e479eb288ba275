package codecache

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Borrow copies the compiled code of a trial from the cache in Other, with the metered module of that key. It reports whether
// this cache has the code then.
func (c *Cache) Borrow(key, metered string, core []byte, level rewrite.Level) bool {
	other := &Cache{dir: c.Other, logger: c.logger}
	t, ok := other.Trial(key)
	if c.dir == "" || !ok || !filepath.IsLocal(t.Entry) {
		return false
	}
	if err := c.copyFrom(other, t.Entry, patchFile(core, level), filepath.Join(meteredDir, metered)); err != nil {
		c.logger.Warn("could not take compiled code from another cache, compiling again", "dir", c.Other, logkey.Error, err)
		return false
	}
	c.SetTrial(key, t)
	return true
}

func (c *Cache) copyFrom(other *Cache, entry string, optional ...string) error {
	if dir, who := perms.Replaceable(other.dir); dir != "" {
		return fmt.Errorf("%s can write to %s", who, dir)
	}
	if err := other.own(); err != nil {
		return err
	}
	temp, err := os.MkdirTemp(c.dir, tempPrefix)
	if err != nil {
		return err
	}
	defer c.RemoveAll(temp)
	size, err := copyFile(other.dir, temp, entry)
	if err != nil {
		return err
	}
	if err := checkEntry(Entry{Path: filepath.Join(temp, entry), size: size}, true); err != nil {
		return err
	}
	for _, name := range optional {
		if _, err := copyFile(other.dir, temp, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	_, err = c.Adopt(temp)
	return err
}

// copyFile copies a file to the same place below another directory.
func copyFile(fromDir, toDir, name string) (size int64, err error) {
	from, err := os.Open(filepath.Join(fromDir, name))
	if err != nil {
		return 0, err
	}
	defer from.Close()
	if err := os.MkdirAll(filepath.Join(toDir, filepath.Dir(name)), 0o700); err != nil {
		return 0, err
	}
	to, err := os.OpenFile(filepath.Join(toDir, name), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	size, err = io.Copy(to, from)
	return size, errors.Join(err, to.Close())
}

package codecache

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// meteredDir holds modules as wazero gets them, below the cache directory. wazero finds its machine code only by those bytes.
const meteredDir = "metered"

// MeteredKey names the metered form of a core module. settings has all else that the result depends on.
func MeteredKey(core [sha256.Size]byte, level rewrite.Level, settings string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(core[:], buildVersion(), level.Revision(), settings)))
}

// Metered returns what KeepMetered has written under a key, or nil if that is missing or damaged.
func (c *Cache) Metered(key string) []byte { return c.kept(filepath.Join(meteredDir, key)) }

// Keeps reports whether the metered form of a core module is worth a file.
func (c *Cache) Keeps(core []byte) bool { return c.dir != "" && len(core) >= minKept }

// KeepMetered writes the metered form of a module.
func (c *Cache) KeepMetered(key string, content []byte) {
	if err := c.keep(filepath.Join(meteredDir, key), content); err != nil {
		c.logger.Warn("could not write a metered module to the cache, metering it again at the next start", logkey.Error, err)
	}
}

// largeCore is the size from which hashing a core module takes much longer than reading a small file.
const largeCore = 1 << 20

// CoreDigest returns the SHA-256 of the core of a file whose own SHA-256 is known. It is kept among the trials, whose number
// has a bound.
func (c *Cache) CoreDigest(file [sha256.Size]byte, core []byte) [sha256.Size]byte {
	if len(core) < largeCore {
		return sha256.Sum256(core)
	}
	name := filepath.Join(trialDir, fmt.Sprintf("%x.core", file))
	if digest := c.kept(name); len(digest) == sha256.Size {
		return [sha256.Size]byte(digest)
	}
	digest := sha256.Sum256(core)
	if err := c.keep(name, digest[:]); err != nil {
		c.logger.Debug("could not write a module's digest to the cache", logkey.Error, err)
	}
	return digest
}

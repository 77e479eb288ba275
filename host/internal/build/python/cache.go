package python

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/filelock"
	"github.com/guesthand/guesthand/host/internal/base/usercache"
	"github.com/guesthand/guesthand/host/internal/build"
)

// cache is the folder in which builds keep what they have made of single files, or "" if there is none. Each entry ends with
// its checksum.
type cache string

// openCache returns the cache for this version of the compiler.
func openCache(compiler []byte) cache {
	dir := usercache.Dir(fmt.Sprintf("bytecode-%.8x", sha256.Sum256(compiler)))
	if dir == "" || os.MkdirAll(dir, 0o700) != nil {
		return ""
	}
	return cache(dir)
}

// get returns the result that convert had for this input in an earlier build, or in one that runs now. If there is none, get
// calls convert and stores the result.
func (c cache) get(ctx context.Context, input []byte, convert func() ([]byte, error)) ([]byte, error) {
	if c == "" {
		return convert()
	}
	entry := filepath.Join(string(c), fmt.Sprintf("%x", sha256.Sum256(input)))
	if output, ok := readEntry(entry); ok {
		return output, nil
	}
	if release, err := filelock.Acquire(ctx, entry+".lock"); err == nil { // the lock only saves work
		defer release()
	}
	if output, ok := readEntry(entry); ok {
		return output, nil
	}
	output, err := convert()
	if err == nil { // a missing entry only slows the next build
		_ = build.ReplaceFile(entry, binary.LittleEndian.AppendUint32(slices.Clip(output), crc32.ChecksumIEEE(output)))
	}
	return output, err
}

// readEntry returns false if the entry is missing or damaged.
func readEntry(file string) ([]byte, bool) {
	content, err := os.ReadFile(file)
	size := len(content) - crc32.Size
	if err != nil || size <= 0 {
		return nil, false
	}
	return content[:size], crc32.ChecksumIEEE(content[:size]) == binary.LittleEndian.Uint32(content[size:])
}

package engine

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/hint"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/perms"
)

const (
	// maxCache limits the compiled code on disk, in bytes. The oldest entries are deleted first.
	maxCache = 2 << 30
	// pruneEvery is how often the size is checked while the host runs.
	pruneEvery = time.Hour
	// staleTemp is the age at which an unfinished entry counts as left over from a crash.
	staleTemp = time.Hour
)

// codeCache keeps compiled code on disk between starts. wazero fails permanently on a damaged entry, and trusts
// the lengths that it reads there. So each entry is checked before wazero reads it, and deleted if it is
// damaged.
type codeCache struct {
	dir    string // "" if nothing is kept on disk
	logger *slog.Logger
	wazero wazero.CompilationCache
	pruned time.Time
}

func openCodeCache(dir string, logger *slog.Logger) (*codeCache, error) {
	c := &codeCache{dir: dir, logger: logger}
	if dir == "" {
		c.wazero = wazero.NewCompilationCache()
		return c, nil
	}
	if err := c.own(); err != nil {
		return nil, fmt.Errorf("code cache: %w", err)
	}
	c.sweep(false)
	c.prune()
	var err error
	if c.wazero, err = wazero.NewCompilationCacheWithDir(dir); err != nil {
		return nil, fmt.Errorf("open code cache: %w", err)
	}
	return c, nil
}

// own makes sure that only this user can write to the cache. The host runs the machine code in it, and anyone
// can compute the checksums. Entries that other users could write to until now are deleted.
func (c *codeCache) own() error {
	wasWritable, err := perms.PrivateDir(c.dir)
	var foreign *perms.ForeignError
	if errors.As(err, &foreign) {
		foreign.Fix = fmt.Sprintf("%s (it is made again)", hint.Command("rm -r", foreign.Dir))
		return foreign
	}
	if err != nil {
		return err
	}
	kept, err := filepath.Glob(filepath.Join(escapeGlob(c.dir), "wazero-*"))
	if _, statErr := os.Stat(filepath.Join(c.dir, trialDir)); statErr == nil {
		kept = append(kept, filepath.Join(c.dir, trialDir))
	}
	for _, dir := range kept {
		open, ownErr := perms.PrivateDir(dir)
		if !wasWritable && !open && ownErr == nil {
			continue
		}
		c.logger.Warn("other users could write to compiled code, deleting it and compiling again", "dir", dir)
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}

func (c *codeCache) close() error {
	return c.wazero.Close(context.Background())
}

// repair looks for the cause of a failed compilation in the cache. It reports whether compiling again may
// succeed.
func (c *codeCache) repair(wasm []byte, cause error) bool {
	if c.dir == "" {
		return false
	}
	if c.sweep(true) > 0 {
		return true
	}
	var io *fs.PathError
	if errors.As(cause, &io) {
		// The compiled code is in memory; it could only not be written to disk.
		c.logger.Warn("could not write compiled code to the cache, compiling again at the next start", logkey.Error, cause)
		return true
	}
	if !compilesUncached(wasm) {
		return false
	}
	// The module compiles without the cache, so the cache is damaged in a way that sweep does not find.
	c.logger.Warn("the code cache is damaged, deleting its contents", "dir", c.dir, logkey.Error, cause)
	for _, e := range c.entries() {
		c.remove(e.path)
	}
	return true
}

// compilesUncached reports whether a module compiles without the cache.
func compilesUncached(wasm []byte) bool {
	ctx := context.Background()
	r := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfig())
	_, err := compileOnce(r, wasm)
	return errors.Join(err, r.Close(ctx)) == nil
}

type cacheEntry struct {
	path string
	size int64
	time time.Time
}

// entries lists the finished entries of every version of wazero, oldest first. It deletes unfinished entries
// that a crash left behind.
func (c *codeCache) entries() []cacheEntry {
	return slices.DeleteFunc(c.files("wazero-*/*"), func(e cacheEntry) bool {
		unfinished := strings.HasSuffix(e.path, ".tmp")
		if unfinished && time.Since(e.time) > staleTemp {
			c.remove(e.path)
		}
		return unfinished
	})
}

// files lists the files and directories that match a pattern below the cache directory, oldest first.
func (c *codeCache) files(pattern string) []cacheEntry {
	paths, err := filepath.Glob(filepath.Join(escapeGlob(c.dir), filepath.FromSlash(pattern)))
	if err != nil {
		c.logger.Warn("could not list the code cache", "dir", c.dir, logkey.Error, err)
	}
	var list []cacheEntry
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && (info.Mode().IsRegular() || info.IsDir()) {
			list = append(list, cacheEntry{path: path, size: info.Size(), time: info.ModTime()})
		}
	}
	slices.SortFunc(list, func(a, b cacheEntry) int {
		return cmp.Or(a.time.Compare(b.time), strings.Compare(a.path, b.path))
	})
	return list
}

func escapeGlob(dir string) string {
	if os.PathSeparator == '\\' {
		return dir // Glob has no escapes on Windows
	}
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(dir)
}

// sweep deletes damaged entries and returns their number. If whole is true, it also compares the code with its
// checksum.
func (c *codeCache) sweep(whole bool) (deleted int) {
	for _, e := range c.entries() {
		if err := checkCacheEntry(e, whole); err != nil {
			c.logger.Warn("compiled code is damaged, deleting it and compiling again", "file", e.path, logkey.Error, err)
			c.remove(e.path)
			deleted++
		}
	}
	return deleted
}

// grown is called after each compilation.
func (c *codeCache) grown() {
	if c.dir != "" && time.Since(c.pruned) >= pruneEvery {
		c.prune()
	}
}

func (c *codeCache) prune() {
	c.pruned = time.Now()
	c.pruneTrials()
	list := c.entries()
	total := int64(0)
	for _, e := range list {
		total += e.size
	}
	for _, e := range list {
		if total <= maxCache {
			return
		}
		total -= e.size
		c.remove(e.path)
	}
}

func (c *codeCache) remove(path string) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.logger.Warn("could not delete compiled code", "file", path, logkey.Error, err)
	}
}

// checkCacheEntry reads an entry in the format of wazero 1.12: "WAZEVO", the version with its length, the
// number of functions, an offset for each, the code with its length, and a CRC-32C. The rest of the entry
// (source positions, catch clauses) is short, and wazero checks it itself.
func checkCacheEntry(e cacheEntry, whole bool) error {
	f, err := os.Open(e.path)
	if err != nil {
		return err
	}
	defer f.Close()
	r := bufio.NewReader(f)
	head := make([]byte, len(cacheMagic)+1)
	if _, err := io.ReadFull(r, head); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	if string(head[:len(cacheMagic)]) != cacheMagic {
		return errors.New("header: not wazero's")
	}
	// wazero itself discards entries of another version.
	if _, err := r.Discard(int(head[len(cacheMagic)])); err != nil {
		return fmt.Errorf("version: %w", err)
	}
	var count uint32
	if err := binary.Read(r, binary.LittleEndian, &count); err != nil {
		return fmt.Errorf("functions: %w", err)
	}
	if int64(count)*8 > e.size {
		return fmt.Errorf("%d functions in %d bytes", count, e.size)
	}
	offsets := make([]uint64, count+1) // the last offset is the length of the code
	if err := binary.Read(r, binary.LittleEndian, offsets); err != nil {
		return fmt.Errorf("offsets: %w", err)
	}
	size := offsets[count]
	if !slices.IsSorted(offsets) || size > uint64(e.size) {
		return errors.New("offsets out of order")
	}
	if !whole {
		return nil
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	if _, err := io.CopyN(sum, r, int64(size)); err != nil {
		return fmt.Errorf("code: %w", err)
	}
	var want uint32
	if err := binary.Read(r, binary.LittleEndian, &want); err != nil {
		return fmt.Errorf("checksum: %w", err)
	}
	if sum.Sum32() != want {
		return errors.New("checksum mismatch")
	}
	return nil
}

const cacheMagic = "WAZEVO"

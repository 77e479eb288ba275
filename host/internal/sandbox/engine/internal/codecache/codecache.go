// Package codecache keeps compiled code on disk between starts, and the results of trying to compile modules.
package codecache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/disk"
	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

const (
	// maxCache limits the compiled code on disk, in bytes. The oldest entries are deleted first.
	maxCache = 2 << 30
	// pruneEvery is how often the size is checked while the host compiles.
	pruneEvery = time.Minute
	// staleTemp is the age at which an unfinished entry counts as left over from a crash.
	staleTemp = time.Hour
)

// Cache keeps compiled code on disk between starts. wazero fails permanently on a damaged entry, and trusts
// the lengths that it reads there. So each entry is checked before wazero reads it, and deleted if it is
// damaged.
type Cache struct {
	Other string // the directory that Borrow reads, or ""

	dir    string // "" if nothing is kept on disk
	logger *slog.Logger
	probe  *probe.Probe
	wazero wazero.CompilationCache
	pruned time.Time
}

// Open opens the cache in a directory. If dir is "", or cannot be used, the cache keeps nothing on disk. On a full disk, Open
// deletes the oldest entries. gauge may be nil.
func Open(dir string, logger *slog.Logger, gauge *probe.Probe) *Cache {
	c, err := open(dir, logger, gauge)
	if err != nil {
		logger.Warn("could not open the code cache, modules are compiled again after each start",
			"dir", dir, logkey.Error, err)
		return &Cache{logger: logger, probe: gauge, wazero: wazero.NewCompilationCache()}
	}
	return c
}

func open(dir string, logger *slog.Logger, gauge *probe.Probe) (*Cache, error) {
	c := &Cache{dir: dir, logger: logger, probe: gauge}
	if dir == "" {
		c.wazero = wazero.NewCompilationCache()
		return c, nil
	}
	if err := c.own(); err != nil {
		return nil, fmt.Errorf("code cache: %w", err)
	}
	c.sweep(false)
	if full := disk.Full(dir); full != nil {
		c.makeRoom(full, disk.Measure)
	}
	c.prune()
	var err error
	if c.wazero, err = wazero.NewCompilationCacheWithDir(dir); err != nil {
		return nil, fmt.Errorf("open code cache: %w", err)
	}
	return c, nil
}

// own makes sure that only this user can write to the cache. The host runs the machine code in it, and anyone
// can compute the checksums. Entries that other users could write to until now are deleted.
func (c *Cache) own() error {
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
	for _, name := range []string{trialDir, patchDir, meteredDir, lockDir} {
		if _, statErr := os.Stat(filepath.Join(c.dir, name)); statErr == nil {
			kept = append(kept, filepath.Join(c.dir, name))
		}
	}
	for _, dir := range kept {
		writable, ownErr := perms.PrivateDir(dir)
		if !wasWritable && !writable && ownErr == nil {
			continue
		}
		c.logger.Warn("other users could write to compiled code, deleting it and compiling again", "dir", dir)
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}

// Wazero returns the cache for the configuration of a runtime.
func (c *Cache) Wazero() wazero.CompilationCache { return c.wazero }

// Close releases the compiled code in memory.
func (c *Cache) Close() error {
	return c.wazero.Close(context.Background())
}

// Compile compiles one module in a runtime that uses the cache. If that fails because the cache is damaged, it repairs
// the cache and compiles again. Only one call may run at a time.
func (c *Cache) Compile(r wazero.Runtime, wasm []byte) (wazero.CompiledModule, error) {
	compiled, err := compileOnce(r, wasm)
	if err != nil && c.repair(wasm, err) {
		compiled, err = compileOnce(r, wasm)
	}
	if err != nil {
		return nil, err
	}
	c.grown()
	return compiled, nil
}

// compileOnce turns a panic of the compiler into an error, because the module may be hostile. The compiler uses
// one goroutine only: a panic in another one could not be recovered here.
func compileOnce(r wazero.Runtime, wasm []byte) (compiled wazero.CompiledModule, err error) {
	defer func() {
		if p := recover(); p != nil {
			compiled, err = nil, fmt.Errorf("the compiler crashed: %v", p)
		}
	}()
	return r.CompileModule(context.Background(), wasm)
}

// repair looks for the cause of a failed compilation in the cache. It reports whether compiling again may
// succeed.
func (c *Cache) repair(wasm []byte, cause error) bool {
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
	for _, e := range c.Entries() {
		c.remove(e.Path)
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

// Entry is a file of the cache.
type Entry struct {
	Path string
	size int64
	time time.Time
}

// Entries lists the finished entries of every version of wazero, oldest first. It deletes unfinished entries
// that a crash left behind.
func (c *Cache) Entries() []Entry {
	return slices.DeleteFunc(c.files("wazero-*/*"), func(e Entry) bool {
		unfinished := strings.HasSuffix(e.Path, ".tmp")
		if unfinished && time.Since(e.time) > staleTemp {
			c.remove(e.Path)
		}
		return unfinished
	})
}

// files lists the files and directories that match a pattern below the cache directory, oldest first.
func (c *Cache) files(pattern string) []Entry {
	paths, err := filepath.Glob(filepath.Join(escapeGlob(c.dir), filepath.FromSlash(pattern)))
	if err != nil {
		c.logger.Warn("could not list the code cache", "dir", c.dir, logkey.Error, err)
	}
	var list []Entry
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && (info.Mode().IsRegular() || info.IsDir()) {
			list = append(list, Entry{Path: path, size: info.Size(), time: info.ModTime()})
		}
	}
	slices.SortFunc(list, byAge)
	return list
}

func byAge(a, b Entry) int { return cmp.Or(a.time.Compare(b.time), strings.Compare(a.Path, b.Path)) }

func escapeGlob(dir string) string {
	if os.PathSeparator == '\\' {
		return dir // Glob has no escapes on Windows
	}
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(dir)
}

// sweep deletes damaged entries and returns their number. If whole is true, it also compares the code with its
// checksum.
func (c *Cache) sweep(whole bool) (deleted int) {
	for _, e := range c.Entries() {
		if err := checkEntry(e, whole); err != nil {
			c.logger.Warn("compiled code is damaged, deleting it and compiling again", "file", e.Path, logkey.Error, err)
			c.remove(e.Path)
			deleted++
		}
	}
	return deleted
}

// grown is called after each compilation.
func (c *Cache) grown() {
	if c.dir != "" && time.Since(c.pruned) >= pruneEvery {
		c.prune()
	}
}

// code lists the files that count for maxCache, oldest first.
func (c *Cache) code() []Entry {
	list := slices.Concat(c.Entries(), c.files(patchDir+"/*"), c.files(meteredDir+"/*"))
	slices.SortFunc(list, byAge)
	return list
}

// makeRoom deletes the oldest files until a full disk has room to spare. Trials are small, so they go last.
func (c *Cache) makeRoom(full error, measure func(dir string) (disk.Space, error)) {
	deleted := 0
	for _, e := range append(c.code(), c.files(trialDir+"/*")...) {
		if space, err := measure(c.dir); err != nil || space.Ample() {
			break
		}
		c.remove(e.Path)
		deleted++
	}
	if deleted > 0 {
		c.logger.Warn("deleted compiled code to make room, compiling again", "files", deleted, logkey.Reason, full)
	}
}

func (c *Cache) prune() {
	c.pruned = time.Now()
	c.pruneTrials()
	list := c.code()
	total := int64(0)
	for _, e := range list {
		total += e.size
	}
	for ; total > maxCache; list = list[1:] {
		total -= list[0].size
		c.remove(list[0].Path)
		c.probe.Dropped(1)
	}
	c.probe.Set(total, maxCache)
}

func (c *Cache) remove(path string) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.logger.Warn("could not delete compiled code", "file", path, logkey.Error, err)
	}
}

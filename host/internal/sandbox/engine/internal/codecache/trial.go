package codecache

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Trial records the result of loading a module in another process: where its compiled code is, or which limit
// it exceeded. It is a small file in the code cache.
type Trial struct {
	Entry  string        `json:"entry,omitempty"` // path below the cache directory
	Memory uint64        `json:"memory,omitempty"`
	Time   time.Duration `json:"time,omitempty"`
}

// trialDir holds the trials, below the cache directory. Directories in which compiler processes leave their
// code begin with tempPrefix.
const (
	trialDir   = "trials"
	tempPrefix = "new-"
)

// maxTrials limits the number of trials. The oldest are deleted first.
const maxTrials = 10_000

// TrialKey names a trial after everything that its result depends on. The data segments are not part of that: they
// are usually not compiled, and otherwise take no effort.
func TrialKey(core []byte, callDepth int, level rewrite.Level) string {
	return codeKey(core, fmt.Sprintln(buildVersion(), callDepth, level.Revision()))
}

func codeKey(core []byte, settings string) string {
	h := sha256.New()
	h.Write([]byte(settings))
	for _, part := range rewrite.Code(core) {
		h.Write(part)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// buildVersion distinguishes releases, because another release may compile with less.
var buildVersion = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	version := info.Main.Version
	for _, dep := range info.Deps {
		if strings.HasSuffix(dep.Path, "/wazero") {
			version += " " + dep.Version
		}
	}
	return version
})

// Trial returns the recorded trial of a module. It returns false if there is none, or if the compiled code has
// been deleted from the cache since.
func (c *Cache) Trial(key string) (t Trial, ok bool) {
	if c.dir == "" {
		return t, false
	}
	b, err := os.ReadFile(filepath.Join(c.dir, trialDir, key))
	if err != nil || json.Unmarshal(b, &t) != nil {
		return Trial{}, false // the trial is repeated
	}
	if t.Entry == "" {
		return t, t.Memory > 0 || t.Time > 0
	}
	_, err = os.Stat(filepath.Join(c.dir, t.Entry))
	return t, err == nil
}

// SetTrial records a trial.
func (c *Cache) SetTrial(key string, t Trial) {
	if c.dir == "" {
		return
	}
	b, err := json.Marshal(t)
	if err == nil {
		err = os.MkdirAll(filepath.Join(c.dir, trialDir), 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(c.dir, trialDir, key), b, 0o600)
	}
	if err != nil {
		c.logger.Warn("could not record how a module compiled, it is tried again at the next start", logkey.Error, err)
	}
}

// TempDir makes an empty directory for another process's compiled code. It returns "" if that fails; this
// process then compiles the module a second time.
func (c *Cache) TempDir() string {
	if c.dir == "" {
		return ""
	}
	dir, err := os.MkdirTemp(c.dir, tempPrefix)
	if err != nil {
		c.logger.Warn("could not write to the code cache, modules are compiled twice", logkey.Error, err)
		return ""
	}
	return dir
}

// RemoveAll deletes a directory that TempDir made.
func (c *Cache) RemoveAll(dir string) {
	if dir == "" {
		return
	}
	if err := os.RemoveAll(dir); err != nil {
		c.logger.Warn("could not delete compiled code", "dir", dir, logkey.Error, err)
	}
}

// Adopt moves the code that a compiler process left in its own directory to where wazero finds it. It returns
// the new path below the cache directory, or "" if dir has no code.
func (c *Cache) Adopt(dir string) (entry string, err error) {
	if dir == "" {
		return "", nil
	}
	found, err := filepath.Glob(filepath.Join(escapeGlob(dir), "wazero-*", "*"))
	patches, patchErr := filepath.Glob(filepath.Join(escapeGlob(dir), patchDir, "*"))
	metered, meteredErr := filepath.Glob(filepath.Join(escapeGlob(dir), meteredDir, "*"))
	err = errors.Join(err, patchErr, meteredErr)
	for _, path := range slices.Concat(patches, metered, found) {
		rel, relErr := filepath.Rel(dir, path)
		err = errors.Join(err, relErr, os.MkdirAll(filepath.Join(c.dir, filepath.Dir(rel)), 0o700),
			os.Rename(path, filepath.Join(c.dir, rel)))
		entry = rel
	}
	if err != nil || len(found) == 0 {
		return "", err
	}
	return entry, nil
}

// pruneTrials deletes the oldest trials beyond maxTrials, and the directories and locks that processes left behind
// in a crash.
func (c *Cache) pruneTrials() {
	files := c.files(filepath.Join(trialDir, "*"))
	for _, f := range files[:max(0, len(files)-maxTrials)] {
		c.remove(f.Path)
	}
	for _, f := range append(c.files(tempPrefix+"*"), c.files(lockDir+"/*")...) {
		if time.Since(f.time) > staleTemp {
			c.RemoveAll(f.Path)
		}
	}
}

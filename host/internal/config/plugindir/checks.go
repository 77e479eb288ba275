package plugindir

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// This file remembers which versions have started, here or on another host, so that a crowded host need not read their modules
// when it starts. The memory only saves work: a version is started in any case before it gets a message, and its messages wait
// if that fails.

// saveEvery is the least time between two writes of Options.Checks.
const saveEvery = 10 * time.Second

// checksFile is the content of Options.Checks.
type checksFile struct {
	Build string           `json:"build"`
	Jobs  map[string]check `json:"jobs"`
}

// check says that a version has started.
type check struct {
	Key   string `json:"key"` // see checkKey
	Facts facts  `json:"facts"`
}

// checkKey identifies a module without reading it, and the settings on which its start depends most.
func checkKey(s stamp, h config.Handler, c engine.Config) string {
	sum := sha256.New()
	if s.assigned != nil {
		fmt.Fprintln(sum, s.assigned.Digest)
	} else if file := s.module.info; file != nil {
		fmt.Fprintln(sum, file.Size(), file.ModTime().UnixNano(), changeTime(file).UnixNano())
	}
	fmt.Fprintln(sum, h.SHA256, c.Memory, c.StartTimeout, c.CompileMemory, c.CallDepth, c.Instances, c.Durable, c.SecretsAtStart)
	fmt.Fprintf(sum, "%q %q %q %q", c.Function, c.Values, c.RandomAtStart, slices.Sorted(maps.Keys(c.Secrets)))
	fmt.Fprint(sum, strings.Join(h.PreparePackages, " ")) // without the setting, the key is that of older hosts
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// readChecks reads Options.Checks. It ignores the checks of another build, whose engine may judge modules differently.
func (d *Directory) readChecks() {
	text, err := os.ReadFile(d.o.Checks)
	var file checksFile
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	switch {
	case err == nil && file.Build == d.o.Build:
		d.checks = file.Jobs
	case err == nil:
		d.upgraded = true
	case !errors.Is(err, fs.ErrNotExist):
		d.o.Logger.Warn("could not read which plugins were checked, so all are checked again", logkey.Error, err)
	}
}

// saveChecks writes Options.Checks if the directory is crowded, and has checked a version since the last write.
func (d *Directory) saveChecks() {
	d.mu.Lock()
	if d.o.Checks == "" || !d.unsaved || !d.crowdedLocked() {
		d.mu.Unlock()
		return
	}
	d.unsaved = false
	file := checksFile{Build: d.o.Build, Jobs: make(map[string]check, len(d.jobs))}
	for name, j := range d.jobs {
		if j.serving != nil && j.wakeErr == nil {
			file.Jobs[name] = check{Key: j.serving.source.checkKey, Facts: j.serving.version.facts}
		} else if j.serving != nil {
			file.Jobs[name] = check{} // fits nothing, and keeps the check of another host from counting
		} else if earlier, ok := d.checks[name]; ok {
			file.Jobs[name] = earlier
		}
	}
	d.mu.Unlock()
	text, err := json.Marshal(file)
	if err == nil {
		err = synced.WriteFile(d.o.Checks, text, 0o600)
	}
	if err != nil {
		d.o.Logger.Warn("could not note which plugins are checked, so the next start checks them again", logkey.Error, err)
	}
}

// sharedCheck returns the check of a version for other hosts in under 64 bytes, or "" if they must start the version themselves to
// learn what it declares, or to warn of it.
func (p *Plugin) sharedCheck() string {
	f := p.version.facts
	if len(f.Declared)+len(f.Program) > 0 || f.Warning != "" || f.NoImage != "" {
		return ""
	}
	return fmt.Sprint(p.source.checkKey, " ", f.Size, " ", f.Dialect, " ", f.Instances)
}

// checkOfAnother returns the check that another host has made of an assignment, which may be nil.
func checkOfAnother(ctx context.Context, a *Assignment) (c check, ok bool) {
	if a == nil || a.Check == nil {
		return c, false
	}
	c.Facts = facts{Digest: a.Digest, Since: time.Now()}
	_, err := fmt.Sscan(a.Check(ctx), &c.Key, &c.Facts.Size, &c.Facts.Dialect, &c.Facts.Instances)
	return c, err == nil
}

// recall returns an idle Plugin for a version that has started before this process, or nil. It reads only the sidecar.
func (d *Directory) recall(ctx context.Context, name string, s stamp) *Plugin {
	d.mu.Lock()
	earlier, ok := d.checks[name]
	d.mu.Unlock()
	if !ok && !d.upgraded {
		earlier, ok = checkOfAnother(ctx, s.assigned)
	}
	src := &source{stamp: s}
	var err error
	switch {
	case !ok || (s.assigned != nil && s.assigned.Sidecar == nil):
		return nil
	case s.assigned != nil:
		src.sidecar, err = s.assigned.Sidecar(ctx)
	default:
		err = d.readSidecar(name, src)
	}
	if err != nil {
		return nil // a whole load reports the error
	}
	r, err := d.settings(name, src)
	if err != nil {
		return nil
	}
	c := engineConfigOf(r)
	src.digest = earlier.Facts.Digest
	src.checkKey = checkKey(s, r.Handler, c)
	p := &Plugin{version: &version{facts: earlier.Facts, config: c}, handler: r.Handler, warnings: r.Warnings, source: src, recalled: true}
	// A host without the pin could write a check that fits it.
	breaksPin := r.Handler.SHA256 != "" && !strings.EqualFold(r.Handler.SHA256, src.digest)
	if src.checkKey != earlier.Key || breaksPin || p.staysLoaded() {
		return nil
	}
	return p
}

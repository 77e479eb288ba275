package plugindir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// earlier has replaced versions of durable handlers. A message that was begun with one may need it to go on. The files are
// kept for as long as journals are.
type earlier struct {
	mu     sync.Mutex
	loaded map[string][]*Plugin // by job, least recently used first
}

// maxEarlier is how many earlier versions of a job stay loaded. Messages of several versions can wake together.
const maxEarlier = 8

// ErrNoVersion says that a version is neither served nor kept.
var ErrNoVersion = errors.New("this host does not have that version")

// Earlier returns the version of p's job that has the digest, with the settings of p. It stays usable until its Release.
func (d *Directory) Earlier(ctx context.Context, p *Plugin, digest string) (*Plugin, error) {
	return d.EarlierWith(ctx, p, digest, p.handler.Config)
}

// EarlierWith is Earlier with other values in the handler's config.
func (d *Directory) EarlierWith(ctx context.Context, p *Plugin, digest string, values map[string]string) (*Plugin, error) {
	e, job, h := &d.earlier, p.handler.Job, p.handler
	h.Config = values
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.take(job, digest, values, tape.OriginIn(ctx))
	if old != nil && !reflect.DeepEqual(old.handler, h) {
		old.Release()
		old = nil
	}
	if old == nil {
		module, err := d.readEarlier(ctx, job, digest)
		if err != nil {
			return nil, err
		}
		old = &Plugin{handler: h, origin: tape.OriginIn(ctx)}
		c := EngineConfig(h)
		c.Earlier = true
		if old.version, err = d.start(ctx, module, digest, h, c); err != nil {
			return nil, err
		}
	}
	e.put(job, old)
	old.version.acquire()
	return old, nil
}

// take removes a loaded version from the list and returns it, or nil. The caller holds mu.
func (e *earlier) take(job, digest string, values map[string]string, origin *engine.Origin) *Plugin {
	for i, p := range e.loaded[job] {
		if p.Digest() == digest && maps.Equal(p.handler.Config, values) && reflect.DeepEqual(p.origin, origin) {
			e.loaded[job] = slices.Delete(e.loaded[job], i, i+1)
			return p
		}
	}
	return nil
}

// put adds a version. If there are too many, it releases the one that was not needed for the longest time. The caller
// holds mu.
func (e *earlier) put(job string, p *Plugin) {
	all := append(e.loaded[job], p)
	if len(all) > maxEarlier {
		all[0].Release()
		all = slices.Delete(all, 0, 1)
	}
	if e.loaded == nil {
		e.loaded = map[string][]*Plugin{}
	}
	e.loaded[job] = all
}

// drop releases the versions of one job.
func (e *earlier) drop(job string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, p := range e.loaded[job] {
		p.Release()
	}
	delete(e.loaded, job)
}

func (e *earlier) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, all := range e.loaded {
		for _, p := range all {
			p.Release()
		}
	}
	clear(e.loaded)
}

func (d *Directory) keptFile(job, digest string) string {
	return filepath.Join(d.o.Kept, job, digest+moduleExt)
}

// readEarlier returns a kept module, or else what Options.Fetch has.
func (d *Directory) readEarlier(ctx context.Context, job, digest string) ([]byte, error) {
	module, err := d.readKept(job, digest)
	if err == nil || d.o.Fetch == nil {
		return module, err
	}
	module, fetchErr := d.o.Fetch(ctx, job, digest)
	if errors.Is(fetchErr, ErrNoVersion) {
		return nil, err
	}
	return module, fetchErr
}

// readKept returns a kept module, if it still has its digest.
func (d *Directory) readKept(job, digest string) ([]byte, error) {
	file := d.keptFile(job, digest)
	module, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, ErrNoVersion
	case err == nil && digestOf(module) != digest:
		return nil, fmt.Errorf("%s is damaged; copy that version of the module there, from a backup or from its build", file)
	}
	return module, err
}

// keep stores the module of a durable handler, or repairs its file. The time of the file is when it was last loaded.
func (d *Directory) keep(v *version, h config.Handler, digest string, module []byte) {
	if h.Durable == nil || d.o.Kept == "" {
		return
	}
	file, now := d.keptFile(h.Job, digest), time.Now()
	there, err := os.ReadFile(file)
	if err == nil && bytes.Equal(there, module) {
		err = os.Chtimes(file, now, now)
	} else if err = synced.MkdirAll(filepath.Dir(file)); err == nil {
		err = synced.WriteFile(file, module, 0o600)
	}
	if err == nil {
		err = removeReplaced(filepath.Dir(file), now.Add(-h.Durable.Keep))
	}
	v.unkept.Store(err != nil)
	if err != nil {
		d.o.Logger.Warn("could not keep the module of a durable handler, retrying every minute; "+
			"until then, messages in progress may not survive its replacement", logkey.Job, h.Job, logkey.Error, err)
	}
}

// removeReplaced removes the versions that were loaded before a time, except the last of them, which still served then.
func removeReplaced(dir string, before time.Time) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var old []fs.FileInfo
	for _, e := range entries {
		switch info, infoErr := e.Info(); {
		case infoErr != nil || !info.ModTime().Before(before):
		case filepath.Ext(e.Name()) == moduleExt:
			old = append(old, info)
		default: // a crash left it half written, so it must not count as the last version
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	slices.SortFunc(old, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, info := range old[:max(0, len(old)-1)] {
		err = errors.Join(err, os.Remove(filepath.Join(dir, info.Name())))
	}
	return err
}

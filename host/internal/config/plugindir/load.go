package plugindir

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// task is what a load needs to know of its job, as it was when the load began.
type task struct {
	job       *job
	stamp     stamp
	epoch     int
	serving   *Plugin // may be nil
	mayRecall bool    // a version that has started before need not be loaded
}

// load reads, compiles and starts one version of a job's files and lets it take over.
func (d *Directory) load(ctx context.Context, t task) {
	j := t.job
	defer j.interrupt()
	p, src, module, err := d.prepare(ctx, t)
	if !errors.Is(err, errMoved) {
		err = cmp.Or(d.awaitStill(ctx, j, t.stamp), err)
	}
	d.conclude(j, p, func() (*Change, *Plugin) { return d.finish(ctx, t, p, src.digest, err) }, func() {
		if err == nil && !p.recalled {
			d.o.OnServe(j.name, src.digest, module, src.sidecar, nil)
		}
	})
}

// conclude ends the load of p with finish, and reports the change. If p serves afterwards, it calls served, which may be nil.
func (d *Directory) conclude(j *job, p *Plugin, finish func() (*Change, *Plugin), served func()) {
	d.report.Lock()
	defer d.report.Unlock()
	change, unused := finish()
	if unused != nil {
		unused.Release()
	}
	if now, _ := d.table.get(j.name); served != nil && p != nil && now != nil && now.source == p.source {
		defer served()
	}
	if change == nil {
		return
	}
	d.tell(*change)
	if change.Kind == Loaded {
		for _, w := range p.warnings {
			d.o.Logger.Warn(w.String(), logkey.Job, j.name)
		}
	}
}

// awaitStill waits until the files have been unchanged for Options.Still. Until then they may be incomplete, even if they
// could be loaded. It returns an error if they have changed.
func (d *Directory) awaitStill(ctx context.Context, j *job, s stamp) error {
	d.mu.Lock()
	left := d.o.Still - time.Since(j.since)
	d.mu.Unlock()
	if !clock.Sleep(ctx, left) {
		return ctx.Err()
	}
	if !stampOf(d.o.Dir, j.name).same(s) {
		return errMoved
	}
	return nil
}

// prepare reads and loads a version of a job. The source is returned with an error too, if it could be read. module is nil
// for a version that was recalled.
func (d *Directory) prepare(ctx context.Context, t task) (p *Plugin, src *source, module []byte, err error) {
	name := t.job.name
	if t.mayRecall {
		if p := d.recall(ctx, name, t.stamp); p != nil {
			return p, p.source, nil, nil
		}
	}
	if src, module, err = d.readVersion(ctx, name, t.stamp); err != nil {
		return nil, src, nil, err
	}
	p, err = d.loadSource(ctx, name, src, module, t.serving)
	return p, src, module, err
}

// loadSource returns a Plugin for a version. If only settings have changed that the engine does not need, it shares the serving
// module.
func (d *Directory) loadSource(ctx context.Context, name string, src *source, module []byte, serving *Plugin) (*Plugin, error) {
	digest := src.digest
	r, err := d.settings(name, src)
	h := r.Handler
	if err != nil && src.foreign {
		err = fmt.Errorf("%s is a link out of the plug-in directory, and its target has errors; "+
			"they are not shown, since the file may be secret", name+sidecarExt)
	}
	if err != nil {
		return nil, err
	}
	if h.SHA256 != "" && digest == "" {
		return nil, errors.New("the file is not a WebAssembly module, but the configuration requires one by its sha256")
	}
	if h.SHA256 != "" && !strings.EqualFold(h.SHA256, digest) {
		return nil, fmt.Errorf("the file's sha256 is %s, but the configuration requires %s", digest, strings.ToLower(h.SHA256))
	}
	if serving != nil && serving.source.isCutOff(module, digest) {
		return nil, errCutOff
	}
	src.data = dataFactsOf(module)
	ec := engineConfigOf(r)
	src.checkKey = checkKey(src.stamp, h, ec)
	p := &Plugin{handler: h, warnings: r.Warnings, source: src}
	if serving != nil && serving.Digest() == digest && reflect.DeepEqual(serving.version.config, ec) &&
		(serving.handler.Record != nil) == (h.Record != nil) && (serving.handler.Durable != nil) == (h.Durable != nil) &&
		reflect.DeepEqual(serving.handler.HTTP, h.HTTP) {
		p.version = serving.version
	} else if p.version, err = d.start(ctx, module, digest, h, ec); err != nil {
		return nil, &failedStart{err, src, r}
	} else {
		p.version.closed = d.countOpen(name)
	}
	d.keep(p.version, h, digest, module)
	return p, nil
}

// start compiles and starts a module with the given settings.
func (d *Directory) start(ctx context.Context, module []byte, digest string, h config.Handler, ec engine.Config) (*version, error) {
	origin, err := d.origin(ctx, h, digest)
	if err != nil {
		return nil, err
	}
	granted, closeHTTP := WithHTTP(ec, h, d.o.OnHTTP)
	granted.Origin = origin
	if d.digests.match(module, digest) { // a program's Assignment.Read or Options.Fetch may return anything
		granted.Digest, granted.DigestOf = digest, module
	}
	var cpu atomic.Int64
	granted.OnCPU = func(used time.Duration) {
		cpu.Add(int64(used))
		if d.o.OnCPU != nil {
			d.o.OnCPU(&h, used)
		}
	}
	if ec.Instances == engine.Worker {
		if d.o.Home != nil {
			if granted.Home, err = d.o.Home(h); err != nil {
				return nil, err
			}
		}
		granted.Home.Left, closeHTTP = closeHTTP, func() {} // its instances still make requests while they stop
	}
	m, err := d.o.Load(ctx, module, granted)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := m.Start(ctx); err != nil {
		err = &costlyError{fmt.Errorf("start: %w", err), time.Duration(cpu.Load())}
		if time.Since(began) >= ec.StartTimeout {
			err = &retriedError{cause: err, reason: errSlowStart}
		} else if ec.Instances == engine.Worker {
			err = &retriedError{cause: err, reason: errWorkerStart}
		}
		m.Close()
		closeHTTP()
		return nil, err
	}
	v := newVersion(m, ec, closeHTTP)
	v.facts = factsOf(m, h)
	v.facts.Since = time.Now()
	v.facts.Cost = time.Since(began)
	return v, nil
}

// origin returns the origin for a handler whose runs are repeated, else nil.
func (d *Directory) origin(ctx context.Context, h config.Handler, digest string) (*engine.Origin, error) {
	switch {
	case tape.OriginIn(ctx) != nil:
		return tape.OriginIn(ctx), nil
	case h.Durable != nil && d.o.Origin != nil:
		return d.o.Origin(digest)
	case h.Durable != nil || h.Record != nil:
		return engine.NewOrigin(), nil
	}
	return nil, nil
}

// sizeShare is the largest part of compile_memory that a module's file may have. Loading needs
// several copies of the file, some of them in this process.
const sizeShare = 8

func (d *Directory) checkSize(name string, size uint64) error {
	h, err := d.o.Config().Handler(name, nil)
	if err != nil {
		return err
	}
	limit := h.CompileMemory / sizeShare
	if size > limit {
		return fmt.Errorf("%s is %s and may be %s, an eighth of compile_memory; "+
			"if you trust the module, raise compile_memory under [limits] or [handlers.%s]",
			name+moduleExt, config.FormatSize(size), config.FormatSize(limit), name)
	}
	return nil
}

// digestOf returns the SHA-256 of a module, or "" for any other file. A link may point at a secret,
// which could be guessed from its digest.
func digestOf(module []byte) string {
	if !isModule(module) {
		return ""
	}
	sum := sha256.Sum256(module)
	return hex.EncodeToString(sum[:])
}

func isModule(file []byte) bool { return bytes.HasPrefix(file, []byte("\x00asm")) }

// finish records the result of a load and lets a new version take over. It returns the change to
// report and the Plugin to release. The caller does both after finish has unlocked mu.
func (d *Directory) finish(ctx context.Context, t task, p *Plugin, digest string, err error) (*Change, *Plugin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := t.job
	d.endLoadLocked(j)
	if d.closed || d.jobs[j.name] != j {
		return nil, t.unused(p)
	}
	defer d.publish(j.name)
	var unreadable *unreadableError
	var refused *engine.RefusedError
	switch {
	case errors.Is(err, errMoved):
		j.since = time.Now()
		return nil, t.unused(p)
	case err != nil && ctx.Err() != nil: // still due
		if j.makingWay {
			j.turns++
		}
		return nil, t.unused(p)
	case errors.As(err, &unreadable):
		// Retry after another Options.Still, as if the file had changed.
		j.since = time.Now()
		j.tried, j.triedEpoch = stamp{}, t.epoch
	default:
		if err == nil || j.triedEpoch != t.epoch || !j.tried.same(t.stamp) {
			j.slowStarts = 0
		}
		j.tried, j.triedEpoch, j.turns, j.retryAt = t.stamp, t.epoch, 0, time.Time{}
		if errors.Is(err, errSlowStart) || errors.Is(err, errWorkerStart) {
			j.retryAt = time.Now().Add(backOff(slowStartPause, err, j.slowStarts))
			j.slowStarts++
		}
		if errors.Is(err, ErrUnread) {
			j.retryAt = time.Now().Add(unreadPause)
		}
		if errors.As(err, &refused) && refused.Temporary || err == nil && p.version.unkept.Load() {
			j.retryAt = time.Now().Add(refusedPause)
		}
	}
	if err != nil {
		delete(d.checks, j.name)
		return d.refuseLocked(j, digest, err), nil
	}
	return d.takeOverLocked(j, p)
}

// unused returns the discarded Plugin of a load for release, unless there is none or it shares the module that served.
func (t task) unused(p *Plugin) *Plugin {
	if p == nil || (t.serving != nil && t.serving.version == p.version) {
		return nil
	}
	return p
}

// refuseLocked records why the newest version was refused. The serving version stays.
func (d *Directory) refuseLocked(j *job, digest string, err error) *Change {
	j.err, j.digest = err, digest
	text := digest + err.Error()
	if j.logged == text {
		return nil
	}
	j.logged = text
	return j.refusal(digest, err)
}

// refusal returns the change for a refused version.
func (j *job) refusal(digest string, err error) *Change {
	c := &Change{Job: j.name, Kind: Refused, Digest: digest, Err: err}
	if j.serving != nil {
		c.Old = j.serving.Digest()
	}
	return c
}

// takeOverLocked makes p serve the job, and returns the version to release, if any.
func (d *Directory) takeOverLocked(j *job, p *Plugin) (c *Change, unused *Plugin) {
	old := j.serving
	wasRefused := j.err != nil
	j.err, j.logged, j.digest = nil, "", p.Digest()
	d.unsaved = d.unsaved || !p.recalled
	delete(d.checks, j.name)
	if old != nil && old.version != p.version {
		unused = old
	}
	needed := j.isLoaded() || d.demands[j.name] != nil || !d.crowdedLocked()
	d.serveLocked(j, p)
	if !needed {
		p.Use(time.Now().Add(afterCheck - p.version.patience()))
	}
	if old == nil {
		return &Change{Job: j.name, Kind: Loaded, Digest: p.Digest(), Recalled: p.recalled}, unused
	}
	sameVersion := old.Digest() == p.Digest() && old.version.facts.Since.Equal(p.version.facts.Since)
	if sameVersion && !wasRefused && reflect.DeepEqual(&old.handler, &p.handler) && slices.Equal(old.warnings, p.warnings) {
		return nil, unused
	}
	return &Change{Job: j.name, Kind: Loaded, Digest: p.Digest(), Old: old.Digest()}, unused
}

// serveLocked puts p into the table.
func (d *Directory) serveLocked(j *job, p *Plugin) {
	j.serving = p
	j.wakeErr = nil
	j.wakeAt = time.Time{}
	if !p.Idle() {
		j.failedWakes = 0
		p.version.used.Store(clock.Ticks(time.Now().Add(firstUse)))
		chans.Ring(d.grown)
	}
	d.publish(j.name)
}

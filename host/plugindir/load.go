package plugindir

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/outbound/awssign"
	"github.com/guesthand/guesthand/host/logkey"
)

// EngineConfig returns the part of a handler's settings that the engine needs, except for HTTP.
func EngineConfig(h config.Handler) engine.Config {
	c := engine.Config{
		Job:     h.Job,
		Memory:  h.Memory,
		Timeout: h.Timeout,

		SecretsAtStart: h.SecretsAtStart,
		RandomAtStart:  h.RandomAtStart,
		StartTimeout:   h.StartTimeout,
		CompileMemory:  h.CompileMemory,
		CompileTime:    h.CompileTime,
		NoOptimize:     !h.Optimize,

		Result:    h.Result,
		ErrorText: h.Error,
		Log:       h.Log,
		CallDepth: h.CallDepth,
		Instances: engine.Instances(h.Instances),
		Recycle:   h.Recycle,
		Values:    values(h),
		Secrets:   h.Secrets,
		Hidden:    h.Injected(),
		Function:  h.Function,
		Send:      h.Send,
		Sends:     h.SendMax,
		SendBytes: h.SendBytes,
		Grants:    h.Grants,
		Durable:   h.Durable != nil,
	}
	if h.KV != nil {
		c.KVBytes = h.KV.MaxBytes
	}
	if h.Durable != nil {
		c.Instances, c.Reads = engine.Fresh, h.Durable.Reads
	}
	return c
}

// values returns a handler's config, and the variables for http.aws that the handler does not set itself.
func values(h config.Handler) map[string]string {
	if h.HTTP == nil || h.HTTP.AWS == nil {
		return h.Config
	}
	all := h.HTTP.AWS.Environment()
	for name := range h.Secrets {
		delete(all, name)
	}
	maps.Copy(all, h.Config)
	return all
}

// WithHTTP returns c with a client for the HTTP requests that the handler may make. If it may make
// none, c is returned unchanged. onCall is called after each request, with a word from
// egress.Options.OnCall, and may be nil. Call close after closing the module; it closes the
// client's connections.
func WithHTTP(c engine.Config, h config.Handler, onCall func(job, result string)) (granted engine.Config, close func()) {
	if h.HTTP == nil {
		return c, func() {}
	}
	o := egress.Options{
		Allow:          h.HTTP.Allow,
		Private:        h.HTTP.Private,
		Inject:         map[egress.Target]map[string]string{},
		Roots:          h.HTTP.Pool(),
		MaxRequest:     h.HTTP.Request,
		MaxResponse:    h.HTTP.Response,
		MaxUpload:      h.HTTP.Upload,
		MaxDownload:    h.HTTP.Download,
		Timeout:        h.HTTP.Timeout,
		MaxConnections: h.HTTP.Connections,
		PerServer:      h.HTTP.PerServer,
		Certificates:   map[egress.Target]tls.Certificate{},
	}
	for target, headers := range h.HTTP.Inject {
		o.Inject[target] = headers
	}
	for target, certificate := range h.HTTP.Certificates {
		o.Certificates[target] = certificate.TLS()
	}
	if p := h.HTTP.Proxy; p != nil {
		o.Proxy = &egress.Proxy{
			Server: p.Server, User: p.User, Password: string(p.Password), Except: p.Except, Resolves: p.Resolves,
		}
	}
	if h.HTTP.AWS != nil {
		o.Signer = awssign.New(h.HTTP.AWS, h.HTTP.Request)
	}
	if onCall != nil {
		o.OnCall = func(result string) { onCall(h.Job, result) }
	}
	client := egress.New(o)
	c.HTTP, c.HTTPCalls = client, h.HTTP.Calls
	return c, client.Close
}

// firstTurn is how long a load may block others. A slower load is cancelled if another one is
// waiting. Afterwards it starts again and may take four times as long. So slow modules delay a good
// one only by seconds, however many there are.
const firstTurn = 2 * time.Second

// headStart: a load begins after this part of Options.Still, so that the module is ready when the time is over. See
// awaitStill.
const headStart = 5

// launch starts loading the files that are due, at most maxLoads at once. It returns how long until
// other files may be due, and a channel that is closed when the next load ends.
func (d *Directory) launch(ctx context.Context) (next time.Duration, ended <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	next = pause(d.o.Poll, d.scanTook)
	var due []*job
	for _, j := range d.jobs {
		age := now.Sub(j.since)
		if age < d.o.Still {
			next = min(next, d.o.Still-age) // then removeGone may remove it
		}
		switch wait := d.o.Still/headStart - age; {
		case wait > 0 && j.upload == nil:
			next = min(next, wait)
		case d.dueLocked(j):
			due = append(due, j)
		}
	}
	slices.SortFunc(due, func(a, b *job) int { return cmp.Or(a.turns-b.turns, strings.Compare(a.name, b.name)) })
	for len(due) > 0 && d.loading < maxLoads && !d.closed && ctx.Err() == nil {
		j := due[0]
		due = due[1:]
		ctx, cancel := context.WithCancel(ctx)
		j.loading, j.makingWay, j.began, j.interrupt = true, false, now, cancel
		d.loading++
		switch {
		case j.upload != nil:
			go d.loadUpload(ctx, j, j.upload, d.epoch, j.serving)
		case j.seen.assigned != nil:
			go d.loadAssigned(ctx, j, j.seen, d.epoch, j.serving)
		default:
			go d.load(ctx, j, j.seen, d.epoch, j.serving)
		}
	}
	if len(due) > 0 {
		next = min(next, d.makeWay(due[0], now))
	}
	return next, d.changed
}

// makeWay cancels the newest load after its turn is over, so that waiting can start. It returns how long until then.
// The oldest load is left to its limits. Otherwise several large modules would keep throwing away each other's work.
func (d *Directory) makeWay(waiting *job, now time.Time) time.Duration {
	var newest *job
	for _, j := range d.jobs {
		switch {
		case !j.loading:
		case j.makingWay:
			return time.Hour // Run is woken when that load ends
		case newest == nil || cmp.Or(j.began.Compare(newest.began), strings.Compare(j.name, newest.name)) > 0:
			newest = j
		}
	}
	if newest == nil {
		return time.Hour
	}
	left := firstTurn<<(2*min(waiting.turns, newest.turns, 10)) - now.Sub(newest.began)
	if left <= 0 {
		newest.makingWay = true
		newest.interrupt()
		return time.Hour
	}
	return left
}

// scanShare bounds the cost of an idle host with many handlers: after a scan it pauses for a
// thousand times as long as the scan took.
const scanShare = 1000

// pause returns the time from one scan to the next if no file event comes. It is poll, or up to ten
// times as long if scans are slow.
func pause(poll, took time.Duration) time.Duration {
	return min(max(poll, scanShare*took), 10*poll)
}

// refusedPause is the time until a module is tried again that could not be compiled because this
// machine was short of memory or time, or that could not be kept.
const refusedPause = time.Minute

// errSlowStart means that a start has used up start_timeout. That counts the wall clock, so the module may be fine.
var errSlowStart = errors.New("the machine may have been busy, so a running host tries again")

// errWorkerStart is the same for a start that can use servers.
var errWorkerStart = errors.New("a running host tries again, in case a server was away")

// retriedError is a failed load with the reason for another try: errSlowStart, errWorkerStart or ErrUnread.
type retriedError struct{ cause, reason error }

func (e *retriedError) Error() string   { return e.cause.Error() + "; " + e.reason.Error() }
func (e *retriedError) Unwrap() []error { return []error{e.cause, e.reason} }

// Cause returns the error of a load without the remark that the Directory tries again.
func Cause(err error) error {
	var later *retriedError
	if errors.As(err, &later) {
		return later.cause
	}
	return err
}

// slowStartPause returns the time until the next try, after so many earlier ones. It doubles up to about five minutes, because
// each try of a module that never starts takes a processor for all of start_timeout.
func slowStartPause(retries int) time.Duration { return 5 * time.Second << min(retries, 6) }

// dueLocked reports whether the job's files have a version to load: a new one, or one to retry.
func (d *Directory) dueLocked(j *job) bool {
	retry := !j.retryAt.IsZero() && !time.Now().Before(j.retryAt)
	file := !j.seen.absent() && (retry || j.triedEpoch != d.epoch || !j.tried.same(j.seen))
	return !j.loading && (file || j.upload != nil)
}

// pendingLocked reports whether the newest version has not been tried yet, because it is still
// being written or loaded. A version whose start was slow stays refused while it is tried again.
func (d *Directory) pendingLocked(j *job) bool {
	again := j.slowStarts > 0 && j.triedEpoch == d.epoch && j.tried.same(j.seen)
	return j.upload != nil || j.expected > 0 || (!again && (j.loading || d.dueLocked(j)))
}

// signalLocked wakes Run, Wait and Reconfigure.
func (d *Directory) signalLocked() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// waitIdle waits until no load is running.
func (d *Directory) waitIdle() {
	for {
		d.mu.Lock()
		ended, n := d.changed, d.loading
		d.mu.Unlock()
		if n == 0 {
			return
		}
		<-ended
	}
}

// load reads, compiles and starts one version of a job's files and lets it take over.
func (d *Directory) load(ctx context.Context, j *job, s stamp, epoch int, serving *Plugin) {
	defer j.interrupt()
	p, src, err := d.prepare(ctx, j.name, s, serving)
	if !errors.Is(err, errMoved) {
		err = cmp.Or(d.awaitStill(ctx, j, s), err)
	}
	d.conclude(j, p, func() (*Change, *Plugin) { return d.finish(ctx, j, s, epoch, p, src.digest, err) }, func() {
		if err == nil {
			d.o.OnServe(j.name, src.digest, src.module, src.sidecar, nil)
		}
	})
}

// conclude ends the load of p with finish, and reports the change. If p serves afterwards, it calls served, which may be nil.
func (d *Directory) conclude(j *job, p *Plugin, finish func() (*Change, *Plugin), served func()) {
	d.report.Lock()
	defer d.report.Unlock()
	change, drop := finish()
	if drop != nil {
		drop.Release()
	}
	if served != nil && p != nil && (*d.table.Load())[j.name] == p {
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
	select {
	case <-time.After(left):
	case <-ctx.Done():
		return ctx.Err()
	}
	if !stampOf(d.o.Dir, j.name).same(s) {
		return errMoved
	}
	return nil
}

// prepare reads and loads a version of a job. The source is returned with an error too, if it could be read.
func (d *Directory) prepare(ctx context.Context, name string, s stamp, serving *Plugin) (*Plugin, source, error) {
	src, err := d.readVersion(ctx, name, s)
	if err != nil {
		return nil, source{}, err
	}
	p, err := d.loadSource(ctx, name, src, serving)
	return p, src, err
}

func (d *Directory) readVersion(ctx context.Context, name string, s stamp) (src source, err error) {
	if s.module.info != nil {
		if err := d.checkSize(name, uint64(s.module.info.Size())); err != nil {
			return src, err
		}
	}
	if s.assigned == nil {
		src, err = read(d.o.Dir, name, s)
	} else if src, err = readAssigned(ctx, s.assigned); err == nil {
		err = d.checkSize(name, uint64(len(src.module)))
	}
	src.digest = digestOf(src.module)
	return src, err
}

// loadSource returns the serving Plugin itself if nothing changed. If only settings changed that the engine does not need,
// the new Plugin shares the serving module.
func (d *Directory) loadSource(ctx context.Context, name string, src source, serving *Plugin) (*Plugin, error) {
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
	ec := EngineConfig(h)
	if r.AutoInstances {
		ec.Instances = "" // the engine knows the module's default
	}
	if serving != nil && serving.Digest() == digest && reflect.DeepEqual(serving.version.config, ec) &&
		(serving.handler.Record != nil) == (h.Record != nil) && (serving.handler.Durable != nil) == (h.Durable != nil) &&
		reflect.DeepEqual(serving.handler.HTTP, h.HTTP) {
		d.keep(serving.version, h, digest, src.module)
		if reflect.DeepEqual(serving.handler, h) && slices.Equal(serving.warnings, r.Warnings) {
			return serving, nil
		}
		return &Plugin{version: serving.version, handler: h, warnings: r.Warnings}, nil
	}
	p, err := d.start(ctx, src.module, digest, h, ec)
	if err == nil {
		p.warnings = r.Warnings
		p.version.closed = d.countOpen(name)
		d.keep(p.version, h, digest, src.module)
	}
	return p, err
}

// start compiles and starts a module with the given settings.
func (d *Directory) start(ctx context.Context, module []byte, digest string, h config.Handler, ec engine.Config) (*Plugin, error) {
	origin, err := d.origin(h, digest)
	if err != nil {
		return nil, err
	}
	granted, closeHTTP := WithHTTP(ec, h, d.o.OnHTTP)
	granted.Origin = origin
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
		err = fmt.Errorf("start: %w", err)
		if time.Since(began) >= ec.StartTimeout {
			err = &retriedError{err, errSlowStart}
		} else if ec.Instances == engine.Worker {
			err = &retriedError{err, errWorkerStart}
		}
		m.Close()
		closeHTTP()
		return nil, err
	}
	return &Plugin{version: newVersion(m, ec, closeHTTP), handler: h}, nil
}

// origin returns the origin for a handler whose runs are repeated, else nil.
func (d *Directory) origin(h config.Handler, digest string) (*engine.Origin, error) {
	switch {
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
	if !bytes.HasPrefix(module, []byte("\x00asm")) {
		return ""
	}
	sum := sha256.Sum256(module)
	return hex.EncodeToString(sum[:])
}

// settings returns the job's effective settings under the current configuration.
func (d *Directory) settings(name string, src source) (config.Resolved, error) {
	c := d.o.Config()
	if src.resolve != nil {
		return src.resolve(c, src.sidecar)
	}
	var s *config.Sidecar
	if src.sidecar != nil {
		var err error
		trusted := c.TrustSidecars && !src.untrusted
		if s, err = config.ParseSidecar(filepath.Join(d.o.Dir, name+sidecarExt), src.sidecar, trusted); err != nil {
			return config.Resolved{}, err
		}
	}
	return c.Resolve(name, s)
}

// finish records the result of a load and lets a new version take over. It returns the change to
// report and the Plugin to release. The caller does both after finish has unlocked mu.
func (d *Directory) finish(ctx context.Context, j *job, s stamp, epoch int, p *Plugin, digest string, err error) (
	*Change, *Plugin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.endLoadLocked(j)
	if d.closed || d.jobs[j.name] != j {
		return nil, d.unused(j, p)
	}
	var unreadable *unreadableError
	var refused *engine.RefusedError
	switch {
	case errors.Is(err, errMoved):
		j.since = time.Now()
		return nil, d.unused(j, p)
	case err != nil && ctx.Err() != nil: // still due
		if j.makingWay {
			j.turns++
		}
		return nil, d.unused(j, p)
	case errors.As(err, &unreadable):
		// Retry after another Options.Still, as if the file had changed.
		j.since = time.Now()
		j.tried, j.triedEpoch = stamp{}, epoch
	default:
		if err == nil || j.triedEpoch != epoch || !j.tried.same(s) {
			j.slowStarts = 0
		}
		j.tried, j.triedEpoch, j.turns, j.retryAt = s, epoch, 0, time.Time{}
		if errors.Is(err, errSlowStart) || errors.Is(err, errWorkerStart) {
			j.retryAt = time.Now().Add(slowStartPause(j.slowStarts))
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
		d.publish() // the job is no longer loading
		return d.refuseLocked(j, digest, err), nil
	}
	return d.takeOverLocked(j, p)
}

func (d *Directory) endLoadLocked(j *job) {
	j.loading = false
	d.loading--
	d.signalLocked()
}

// unused returns the discarded Plugin for release, or nil if there is none or if it shares the serving module.
func (d *Directory) unused(j *job, p *Plugin) *Plugin {
	if p == nil || (j.serving != nil && j.serving.version == p.version) {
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

// takeOverLocked makes p serve the job and returns the version to release, if any.
func (d *Directory) takeOverLocked(j *job, p *Plugin) (*Change, *Plugin) {
	old := j.serving
	wasRefused := j.err != nil
	j.err, j.logged, j.digest = nil, "", p.Digest()
	if p == old && !wasRefused {
		return nil, nil
	}
	j.serving = p
	d.publish()
	c := &Change{Job: j.name, Kind: Loaded, Digest: p.Digest()}
	if old == nil {
		return c, nil
	}
	c.Old = old.Digest()
	if old.version == p.version {
		return c, nil
	}
	return c, old
}

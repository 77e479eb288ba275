package shipping

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// pluginFiles changes the files in the plug-in directory, and keeps the versions that serve from there.
//
// With trust_sidecars, a sidecar there can grant access. Such a sidecar is the operator's, like config.toml, so no command writes,
// replaces or removes one.
type pluginFiles struct {
	dir      string
	config   func() *config.Config
	log      *slog.Logger
	plugins  *plugindir.Directory
	contents *contents
	records  *records
	counts   *counting
}

func (p *pluginFiles) path(job, ext string) string { return filepath.Join(p.dir, job+ext) }

// maxOwnSidecar is how much of a sidecar in the plug-in directory is read. The directory refuses a larger one.
const maxOwnSidecar = 1 << 20

// ownSidecar returns the job's sidecar in the plug-in directory, or nil. Its content may be secret.
func (p *pluginFiles) ownSidecar(job string) ([]byte, error) {
	file := p.path(job, ".toml")
	if info, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
		return nil, nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read from
	return io.ReadAll(io.LimitReader(f, maxOwnSidecar))
}

// checkHarmless returns an error if a sidecar is wrong, or grants access.
func checkHarmless(job string, sidecar []byte) error {
	_, err := config.ParseSidecar(job+".toml", sidecar, false)
	return err
}

// grants reports whether a sidecar may grant access.
func (p *pluginFiles) grants(job string, sidecar []byte) bool {
	return p.config().TrustSidecars && checkHarmless(job, sidecar) != nil
}

// newSidecar returns the sidecar of an upload, or nil if the one in the plug-in directory stays.
func (p *pluginFiles) newSidecar(up spooled) ([]byte, error) {
	if up.Sidecar == nil {
		return nil, nil
	}
	own, err := p.ownSidecar(up.Job)
	if err != nil || bytes.Equal(own, up.Sidecar) {
		return nil, err
	}
	if p.grants(up.Job, own) {
		return nil, fail(ErrRefused, "the host's %s.toml grants access, so a deploy cannot replace it; "+
			"deploy with --no-sidecar, or move the grants to config.toml", up.Job)
	}
	if err := checkHarmless(up.Job, up.Sidecar); err != nil {
		return nil, &refusal{job: up.Job, cause: explainSidecar(err)}
	}
	return up.Sidecar, nil
}

func explainSidecar(err error) error {
	return fmt.Errorf("in the sidecar that was sent, which is never trusted: %w; --no-sidecar keeps the one that the job has", err)
}

// sidecarOf returns the whole sidecar of an upload that becomes a canary, or goes to the store.
func (p *pluginFiles) sidecarOf(ctx context.Context, up spooled, r record.Record, deployed bool) (sidecar []byte, err error) {
	if p.records.store == nil {
		if err := p.checkWritable(); err != nil { // or the canary could never take over
			return nil, err
		}
		if up.Sidecar, err = p.newSidecar(up); err != nil {
			return nil, err
		}
	} else if err := p.checkAdoption(r, deployed); err != nil {
		return nil, err
	} else if err := checkHarmless(up.Job, up.Sidecar); err != nil {
		return nil, &refusal{job: up.Job, cause: explainSidecar(err)}
	}
	if up.Sidecar != nil {
		return up.Sidecar, nil
	}
	if serving, ok := r.Version(r.Serving); ok {
		return p.contents.get(ctx, serving.Sidecar)
	}
	if own, err := p.ownSidecar(up.Job); !deployed && err == nil && checkHarmless(up.Job, own) == nil {
		return own, nil // it was put there before the job's first module
	}
	return nil, nil
}

// checkAdoption refuses to move a job from its files to the store if the job would lose its grants on the way.
func (p *pluginFiles) checkAdoption(r record.Record, deployed bool) error {
	if deployed {
		return nil
	}
	own, err := p.ownSidecar(r.Job)
	if err == nil && p.grants(r.Job, own) {
		return fail(ErrRefused, "the host's %s.toml grants access, which a version in the store cannot do; "+
			"move the grants to config.toml on all hosts first", r.Job)
	}
	return err
}

func (p *pluginFiles) checkWritable() error {
	f, err := os.CreateTemp(p.dir, ".upload-") // the plug-in directory removes such a file if a crash leaves it
	if err != nil {
		return p.explainWrite(err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// explainWrite says what to do if the plug-in directory is read-only.
func (p *pluginFiles) explainWrite(err error) error {
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) {
		return err
	}
	return fail(ErrRefused, "the plug-in directory %s is read-only for the host (%v); make it writable, "+
		"or set handlers = true under [store], which needs no such directory", p.dir, err)
}

func (p *pluginFiles) deploy(ctx context.Context, up spooled, from origin) (Change, error) {
	sidecar, err := p.newSidecar(up)
	if err != nil {
		return Change{}, err
	}
	f, err := os.Open(up.file)
	if err != nil {
		return Change{}, err
	}
	defer f.Close() // only read from
	if err := p.install(ctx, up.Job, plugindir.Upload{Module: f, Sidecar: sidecar, Note: from}); err != nil {
		return Change{}, err
	}
	return changeOf(p.records.history.get(up.Job)), nil
}

// restore makes a kept version the job's files.
func (p *pluginFiles) restore(ctx context.Context, job string, v record.Version, from origin) error {
	module, sidecar, err := p.contents.read(ctx, v)
	if err != nil {
		return fail(ErrRefused, "%v", err)
	}
	own, err := p.ownSidecar(job)
	switch {
	case err != nil:
		return err
	case bytes.Equal(own, sidecar):
		sidecar = nil
	case p.grants(job, own) || p.grants(job, sidecar):
		p.log.Warn("an earlier module takes over without its sidecar, because that would change the job's grants", logkey.Job, job)
		sidecar = nil
		from.token = v.Token
		from.label = v.Label
	case sidecar == nil:
		sidecar = []byte{}
	}
	return p.install(ctx, job, plugindir.Upload{Module: bytes.NewReader(module), Sidecar: sidecar, Note: from})
}

// install replaces a job's files, and waits until the version serves.
func (p *pluginFiles) install(ctx context.Context, job string, u plugindir.Upload) error {
	u.Awaited = true
	ended, err := p.plugins.InstallUpload(job, u)
	if err != nil {
		return p.explainWrite(err)
	}
	select {
	case err = <-ended:
	case <-ctx.Done():
		return ctx.Err()
	}
	switch {
	case errors.Is(err, plugindir.ErrReplaced):
		return fail(ErrConflict, "%v", err)
	case err != nil:
		return &refusal{job: job, cause: err, shown: true}
	}
	return nil
}

// remove removes a job's files, and waits until the plug-in directory has noticed that.
func (p *pluginFiles) remove(ctx context.Context, job string) error {
	own, err := p.ownSidecar(job)
	if err != nil {
		return err
	}
	files := []string{p.path(job, ".wasm")}
	if !p.grants(job, own) {
		files = append(files, p.path(job, ".toml"))
	}
	for _, file := range files {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return p.explainWrite(err)
		}
	}
	for p.records.hasHandler(job) && !p.has(job) { // a file that comes back is a new job
		if !clock.Sleep(ctx, tick/10) {
			return ctx.Err()
		}
	}
	return nil
}

func (p *pluginFiles) has(job string) bool {
	_, err := os.Lstat(p.path(job, ".wasm"))
	return err == nil
}

// origin is the note of an upload to the plug-in directory. A file that was dropped there has the zero value.
type origin struct {
	token, label string
	// If the version ends a canary, reason says why, and counts has the canary's messages.
	reason string
	counts record.Counts
}

// keepServing implements plugindir.Options.OnServe. The version serves whether or not it can be kept.
func (p *pluginFiles) keepServing(job, digest string, module, sidecar []byte, note any) {
	r := p.records.history.get(job)
	serving, _ := r.Version(r.Serving)
	from, _ := note.(origin)
	newLabel := from.label != "" && from.label != serving.Label
	if !newLabel && serving.Same(record.Version{Digest: digest, Sidecar: sidecarID(sidecar)}) {
		return
	}
	ctx := context.Background()
	if from.reason == "" {
		from.reason = "another version has replaced the job's file"
		from.counts = p.counts.known(ctx, r, false)
	}
	p.contents.inUse.RLock()
	defer p.contents.inUse.RUnlock()
	v, keepErr := p.contents.keep(ctx, digest, module, sidecar, from)
	err := p.records.history.change(ctx, job, func(r *record.Record) error {
		now := time.Now().UTC()
		number := r.Add(v)
		r.EndCanary(stateAfter(r, number), from.reason, from.counts, now)
		r.Serve(number, now)
		p.counts.trimAfterDeploy(ctx, r, record.Kept)
		return nil
	})
	for _, err := range []error{keepErr, err} {
		if err != nil {
			p.log.Warn("could not keep a version of a handler; it serves, but a rollback may not find it",
				logkey.Job, job, logkey.Error, err)
		}
	}
}

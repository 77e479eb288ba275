package shipping

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

// This file changes the files in the plug-in directory.
//
// With trust_sidecars, a sidecar there can grant access. Such a sidecar is the operator's, like config.toml, so no command writes,
// replaces or removes one.

func (s *Shipper) fileOf(job, ext string) string { return filepath.Join(s.o.Plugins.Dir, job+ext) }

// maxOwnSidecar is how much of a sidecar in the plug-in directory is read. The directory refuses a larger one.
const maxOwnSidecar = 1 << 20

// ownSidecar returns the job's sidecar in the plug-in directory, or nil. Its content may be secret.
func (s *Shipper) ownSidecar(job string) ([]byte, error) {
	file := s.fileOf(job, ".toml")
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
func (s *Shipper) checkHarmless(job string, sidecar []byte) error {
	_, err := config.ParseSidecar(job+".toml", sidecar, false)
	return err
}

// grants reports whether a sidecar may grant access.
func (s *Shipper) grants(job string, sidecar []byte) bool {
	return s.config().TrustSidecars && s.checkHarmless(job, sidecar) != nil
}

// newSidecar returns the sidecar of an upload, or nil if the one in the plug-in directory stays.
func (s *Shipper) newSidecar(up spooled) ([]byte, error) {
	if up.Sidecar == nil {
		return nil, nil
	}
	own, err := s.ownSidecar(up.Job)
	if err != nil || bytes.Equal(own, up.Sidecar) {
		return nil, err
	}
	if s.grants(up.Job, own) {
		return nil, fail(ErrRefused, "the host's %s.toml grants access, so a deploy cannot replace it; "+
			"deploy with --no-sidecar, or move the grants to config.toml", up.Job)
	}
	if err := s.checkHarmless(up.Job, up.Sidecar); err != nil {
		return nil, &refusal{job: up.Job, cause: s.explainSidecar(err)}
	}
	return up.Sidecar, nil
}

func (s *Shipper) explainSidecar(err error) error {
	return fmt.Errorf("in the sidecar that was sent, which is never trusted: %w; --no-sidecar keeps the one that the job has", err)
}

// sidecarOf returns the whole sidecar of an upload that becomes a canary, or goes to the store.
func (s *Shipper) sidecarOf(ctx context.Context, up spooled, r record.Record, deployed bool) (sidecar []byte, err error) {
	if s.store == nil {
		if err := s.checkWritable(); err != nil { // or the canary could never take over
			return nil, err
		}
		if up.Sidecar, err = s.newSidecar(up); err != nil {
			return nil, err
		}
	} else if err := s.checkAdoption(r, deployed); err != nil {
		return nil, err
	} else if err := s.checkHarmless(up.Job, up.Sidecar); err != nil {
		return nil, &refusal{job: up.Job, cause: s.explainSidecar(err)}
	}
	if up.Sidecar != nil {
		return up.Sidecar, nil
	}
	if serving, ok := r.Version(r.Serving); ok {
		return s.content(ctx, serving.Sidecar)
	}
	if own, err := s.ownSidecar(up.Job); !deployed && err == nil && s.checkHarmless(up.Job, own) == nil {
		return own, nil // it was put there before the job's first module
	}
	return nil, nil
}

// checkAdoption refuses to move a job from its files to the store if the job would lose its grants on the way.
func (s *Shipper) checkAdoption(r record.Record, deployed bool) error {
	if deployed {
		return nil
	}
	own, err := s.ownSidecar(r.Job)
	if err == nil && s.grants(r.Job, own) {
		return fail(ErrRefused, "the host's %s.toml grants access, which a version in the store cannot do; "+
			"move the grants to config.toml on all hosts first", r.Job)
	}
	return err
}

func (s *Shipper) checkWritable() error {
	f, err := os.CreateTemp(s.o.Plugins.Dir, ".upload-") // the plug-in directory removes such a file if a crash leaves it
	if err != nil {
		return s.explainWrite(err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// explainWrite says what to do if the plug-in directory is read-only.
func (s *Shipper) explainWrite(err error) error {
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) {
		return err
	}
	return fail(ErrRefused, "the plug-in directory %s is read-only for the host (%v); make it writable, "+
		"or set handlers = true under [store], which needs no such directory", s.o.Plugins.Dir, err)
}

func (s *Shipper) deployFile(ctx context.Context, up spooled, from origin) (Change, error) {
	sidecar, err := s.newSidecar(up)
	if err != nil {
		return Change{}, err
	}
	f, err := os.Open(up.file)
	if err != nil {
		return Change{}, err
	}
	defer f.Close() // only read from
	if err := s.install(ctx, up.Job, plugindir.Upload{Module: f, Sidecar: sidecar, Note: from}); err != nil {
		return Change{}, err
	}
	return changeOf(s.history.get(up.Job)), nil
}

// restoreFiles makes a kept version the job's files.
func (s *Shipper) restoreFiles(ctx context.Context, job string, v record.Version, from origin) error {
	module, sidecar, err := s.read(ctx, v)
	if err != nil {
		return fail(ErrRefused, "%v", err)
	}
	own, err := s.ownSidecar(job)
	switch {
	case err != nil:
		return err
	case bytes.Equal(own, sidecar):
		sidecar = nil
	case s.grants(job, own) || s.grants(job, sidecar):
		s.log.Warn("an earlier module takes over without its sidecar, because that would change the job's grants", logkey.Job, job)
		sidecar = nil
		from.token = v.Token
		from.label = v.Label
	case sidecar == nil:
		sidecar = []byte{}
	}
	return s.install(ctx, job, plugindir.Upload{Module: bytes.NewReader(module), Sidecar: sidecar, Note: from})
}

// install replaces a job's files, and waits until the version serves.
func (s *Shipper) install(ctx context.Context, job string, u plugindir.Upload) error {
	u.Awaited = true
	ended, err := s.Plugins.InstallUpload(job, u)
	if err != nil {
		return s.explainWrite(err)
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

// removeFiles removes a job's files, and waits until the plug-in directory has noticed that.
func (s *Shipper) removeFiles(ctx context.Context, job string) error {
	own, err := s.ownSidecar(job)
	if err != nil {
		return err
	}
	files := []string{s.fileOf(job, ".wasm")}
	if !s.grants(job, own) {
		files = append(files, s.fileOf(job, ".toml"))
	}
	for _, file := range files {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return s.explainWrite(err)
		}
	}
	for s.hasHandler(job) && !s.hasFile(job) { // a file that comes back is a new job
		if !clock.Sleep(ctx, tick/10) {
			return ctx.Err()
		}
	}
	return nil
}

func (s *Shipper) hasFile(job string) bool {
	_, err := os.Lstat(s.fileOf(job, ".wasm"))
	return err == nil
}

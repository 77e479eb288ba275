package plugindir

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/config"
)

const (
	// uploadPrefix begins the file name of an upload. Scans ignore names with a leading dot.
	uploadPrefix = ".upload-"
	// staleUpload is the age at which the file of an upload counts as left over from a crash. Hosts may share the directory.
	staleUpload = 24 * time.Hour
	// refusalShown is how long Status lists a job that has no file, after its upload was refused.
	refusalShown = 10 * time.Minute
)

// upload is a deployed module that has not been loaded yet. It waits in a hidden file, and replaces the job's file only
// after it has started. So a refused module is never the one that the next start of the host finds.
type upload struct {
	file   string
	digest string
	Upload
	ended chan error // has room for the result
}

// Upload is a version of a job that is to replace the job's files.
type Upload struct {
	Module io.Reader
	// Sidecar replaces the job's sidecar, unless it is nil. If it is empty, the job has no sidecar afterwards.
	Sidecar []byte
	Note    any // for Options.OnServe
	// Awaited is true if the deployer learns of a refusal from InstallUpload. Status then does not show it, because nothing is wrong
	// with the host.
	Awaited bool
}

// ErrReplaced means that a later upload has taken the place of one that was not loaded yet.
var ErrReplaced = errors.New("another deploy of the job has begun meanwhile, and takes the place of this one")

var errStopping = errors.New("the host is stopping")

// Install gives the directory a module as the newest version of a job. It returns before the module is loaded, and Status
// tells how that ends. The job's file is replaced when the module takes over. It stays as it is if the module is refused,
// or if the directory is closed first.
func (d *Directory) Install(job string, module []byte) error {
	return d.InstallFrom(job, bytes.NewReader(module))
}

// InstallFrom is Install for a module that is still arriving. After an error, the directory is as it was.
func (d *Directory) InstallFrom(name string, module io.Reader) error {
	_, err := d.InstallUpload(name, Upload{Module: module})
	return err
}

// InstallUpload is InstallFrom with more options. ended gets nil when the version serves, or the reason why it never will.
func (d *Directory) InstallUpload(name string, u Upload) (ended <-chan error, err error) {
	if !config.ValidJob(name) {
		return nil, fmt.Errorf("%q is not a valid name for a job", name)
	}
	d.removeStaleUploads()
	file, sum := filepath.Join(d.o.Dir, uploadPrefix+rand.Text()), sha256.New()
	if err := synced.WriteFrom(file, io.TeeReader(u.Module, sum), 0o644); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errors.Join(errStopping, os.Remove(file))
	}
	j := d.jobs[name]
	if j == nil {
		j = &job{name: name}
		d.jobs[name] = j
	}
	d.endUploadLocked(j, ErrReplaced)
	j.upload = &upload{file: file, digest: hex.EncodeToString(sum.Sum(nil)), Upload: u, ended: make(chan error, 1)}
	j.turns = 0
	if j.loading { // its version is outdated
		j.interrupt()
	}
	d.publish(name)
	d.signalLocked()
	return j.upload.ended, nil
}

// loadUpload is load for an upload.
func (d *Directory) loadUpload(ctx context.Context, t task, u *upload) {
	j := t.job
	defer j.interrupt()
	t.stamp = stampWith(d.o.Dir, j.name, u.file)
	var p *Plugin
	src, module, err := d.readVersion(ctx, j.name, t.stamp)
	if u.Sidecar != nil {
		src.sidecar = u.Sidecar
		src.foreign = false
	}
	if err == nil {
		p, err = d.loadSource(ctx, j.name, src, module, t.serving)
	}
	installed := false
	finish := func() (change *Change, unused *Plugin) {
		change, unused, installed = d.finishUpload(ctx, t, u, p, err)
		return change, unused
	}
	d.conclude(j, p, finish, func() {
		if installed {
			d.o.OnServe(j.name, src.digest, module, src.sidecar, u.Note)
		}
	})
	if installed {
		u.ended <- nil
	}
}

// finishUpload is finish for an upload. Nothing is tried again later, because the deployer waits for an answer.
func (d *Directory) finishUpload(ctx context.Context, t task, u *upload, p *Plugin, err error) (
	change *Change, unused *Plugin, installed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	j, s := t.job, t.stamp
	d.endLoadLocked(j)
	switch {
	case d.closed || j.upload != u || errors.Is(err, errMoved):
		return nil, t.unused(p), false
	case err != nil && ctx.Err() != nil: // still due
		if j.makingWay {
			j.turns++
		}
		return nil, t.unused(p), false
	case err == nil:
		err = d.replaceFiles(j.name, u)
	}
	if err != nil {
		err = Cause(err)
		d.endUploadLocked(j, err)
		if u.Awaited {
			d.forgetIfEmptyLocked(j)
			return j.refusal(u.digest, err), t.unused(p), false
		}
		j.shownUntil = time.Now().Add(refusalShown)
		d.publish(j.name)
		return d.refuseLocked(j, u.digest, err), t.unused(p), false
	}
	j.upload = nil
	j.seen = stampOf(d.o.Dir, j.name)
	j.tried, j.triedEpoch, j.turns, j.slowStarts, j.retryAt = stamp{}, t.epoch, 0, 0, time.Time{}
	if j.seen.module.info != nil && os.SameFile(j.seen.module.info, s.module.info) { // or another writer was faster
		j.tried = stamp{module: j.seen.module, sidecar: s.sidecar}
		p.source.checkKey = checkKey(j.tried, p.handler, p.version.config)
	}
	if u.Sidecar != nil { // the files are read once more, without a wait, in case another writer has changed the sidecar
		j.since = time.Time{}
	}
	if p.version.unkept.Load() {
		j.retryAt = time.Now().Add(refusedPause)
	}
	j.shownUntil = time.Time{}
	change, unused = d.takeOverLocked(j, p)
	return change, unused, true
}

// forgetIfEmptyLocked forgets a job that was known only for a deploy that has ended.
func (d *Directory) forgetIfEmptyLocked(j *job) {
	empty := j.serving == nil && j.seen.absent() && j.err == nil && j.upload == nil && j.expected == 0 && !j.loading
	if empty && d.jobs[j.name] == j {
		delete(d.jobs, j.name)
	}
	d.publish(j.name)
}

// replaceFiles makes an upload the job's files.
func (d *Directory) replaceFiles(name string, u *upload) (err error) {
	sidecar := filepath.Join(d.o.Dir, name+sidecarExt)
	if len(u.Sidecar) > 0 {
		// The name of a job can be too long for the temporary name that WriteFile derives from it.
		if err = synced.WriteFile(u.file+sidecarExt, u.Sidecar, 0o644); err == nil {
			err = synced.Rename(u.file+sidecarExt, sidecar)
		}
	} else if u.Sidecar != nil {
		err = os.Remove(sidecar)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return synced.Rename(u.file, filepath.Join(d.o.Dir, name+moduleExt))
}

// endUploadLocked forgets a job's upload, if it has one, and tells the deployer why.
func (d *Directory) endUploadLocked(j *job, why error) {
	if j.upload != nil {
		d.removeUpload(j.upload.file)
		j.upload.ended <- why
		j.upload = nil
	}
}

func (d *Directory) removeUpload(file string) {
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.o.Logger.Warn("could not remove a deployed module that does not serve", logkey.Error, err)
	}
}

func (d *Directory) removeStaleUploads() {
	entries, _ := os.ReadDir(d.o.Dir) // the write that follows reports an error of the directory
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), uploadPrefix) {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > staleUpload {
			d.removeUpload(filepath.Join(d.o.Dir, e.Name()))
		}
	}
}

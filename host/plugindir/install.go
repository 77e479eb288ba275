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

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/logkey"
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
}

// Install gives the directory a module as the newest version of a job. It returns before the module is loaded, and Status
// tells how that ends. The job's file is replaced when the module takes over. It stays as it is if the module is refused,
// or if the directory is closed first.
func (d *Directory) Install(job string, module []byte) error {
	return d.InstallFrom(job, bytes.NewReader(module))
}

// InstallFrom is Install for a module that is still arriving. After an error, the directory is as it was.
func (d *Directory) InstallFrom(name string, module io.Reader) error {
	if !config.ValidJob(name) {
		return fmt.Errorf("%q is not a valid name for a job", name)
	}
	d.removeStaleUploads()
	file, sum := filepath.Join(d.o.Dir, uploadPrefix+rand.Text()), sha256.New()
	if err := synced.WriteFrom(file, io.TeeReader(module, sum), 0o644); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return errors.Join(errors.New("the host is stopping"), os.Remove(file))
	}
	j := d.jobs[name]
	if j == nil {
		j = &job{name: name}
		d.jobs[name] = j
	}
	d.discardUploadLocked(j)
	j.upload, j.turns = &upload{file: file, digest: hex.EncodeToString(sum.Sum(nil))}, 0
	if j.loading { // its version is outdated
		j.interrupt()
	}
	d.publish()
	d.signalLocked()
	return nil
}

// loadUpload is load for an upload.
func (d *Directory) loadUpload(ctx context.Context, j *job, u *upload, epoch int, serving *Plugin) {
	defer j.interrupt()
	s := stampWith(d.o.Dir, j.name, u.file)
	p, _, err := d.prepare(ctx, j.name, s, serving)
	d.conclude(j, p, func() (*Change, *Plugin) { return d.finishUpload(ctx, j, u, s, epoch, p, err) })
}

// finishUpload is finish for an upload. Nothing is tried again later, because the deployer waits for an answer.
func (d *Directory) finishUpload(ctx context.Context, j *job, u *upload, s stamp, epoch int, p *Plugin, err error) (
	*Change, *Plugin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.endLoadLocked(j)
	switch {
	case d.closed || j.upload != u || errors.Is(err, errMoved):
		return nil, d.unused(j, p)
	case err != nil && ctx.Err() != nil: // still due
		if j.makingWay {
			j.turns++
		}
		return nil, d.unused(j, p)
	case err == nil:
		err = synced.Rename(u.file, filepath.Join(d.o.Dir, j.name+moduleExt))
	}
	d.discardUploadLocked(j)
	if err != nil {
		var later *retriedError
		if errors.As(err, &later) {
			err = later.cause
		}
		j.shownUntil = time.Now().Add(refusalShown)
		d.publish()
		return d.refuseLocked(j, u.digest, err), d.unused(j, p)
	}
	j.seen = stampOf(d.o.Dir, j.name)
	j.tried, j.triedEpoch, j.turns, j.slowStarts, j.retryAt = stamp{}, epoch, 0, 0, time.Time{}
	if j.seen.module.info != nil && os.SameFile(j.seen.module.info, s.module.info) { // or another writer was faster
		j.tried = stamp{module: j.seen.module, sidecar: s.sidecar}
	}
	if p.version.unkept.Load() {
		j.retryAt = time.Now().Add(refusedPause)
	}
	j.shownUntil = time.Time{}
	return d.takeOverLocked(j, p)
}

// discardUploadLocked forgets a job's upload, if it has one.
func (d *Directory) discardUploadLocked(j *job) {
	if j.upload != nil {
		d.removeUpload(j.upload.file)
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

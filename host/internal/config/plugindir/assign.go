package plugindir

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

// Assignment is a version of a job that does not come from the job's files. Do not change it after Assign.
type Assignment struct {
	// Read returns the version's module and sidecar. It is called for each load, and again after an error. If Read is nil,
	// the job has no handler.
	Read func(context.Context) (module, sidecar []byte, err error)
	// Digest is the SHA-256 of the module, and Sidecar returns only the sidecar. With both, a version that has started before a
	// restart is not read until a message needs it.
	Digest  string
	Sidecar func(context.Context) ([]byte, error)
	// Trusted is true if the setting trust_sidecars applies to the sidecar. Otherwise the sidecar cannot grant access.
	Trusted bool
	// Resolve returns the version's settings, in place of the rules for a sidecar. It is called for each load, and after each
	// change of the configuration. It must be quick, and do no I/O. May be nil.
	Resolve func(c *config.Config, sidecar []byte) (config.Resolved, error)
	// Fallback serves if this version cannot be loaded and the job has no other version. May be nil.
	Fallback *Assignment
	// OnLoad is called after each load, with nil if the version serves. The error wraps ErrUnread if Read has failed. OnLoad
	// must not call the Directory. May be nil.
	OnLoad func(error)
	// Customer is "" unless the handler belongs to a plan.
	Customer string
	// DigestIsProved is true if Read returns only a module that has Digest.
	DigestIsProved bool
	// OnCheck is called before OnLoad, with a description of a start that has succeeded. May be nil.
	OnCheck func(check string)
	// Check returns such a description from another host, or "" if this host must start the version itself. May be nil.
	Check func(context.Context) string
}

// ErrUnread is the reason for another try after Assignment.Read has failed.
var ErrUnread = errors.New("a running host tries again")

// unreadPause is the time until that try.
const unreadPause = 2 * time.Second

// assigned is a job whose files are ignored.
type assigned struct {
	*Assignment
	file    fileStamp // the module's file, as the last scan saw it
	dropped bool      // the file was written while it was ignored
}

// Assign makes a version serve a job in place of its files. It returns before the version is loaded, and the version before
// keeps serving until then. With nil, the files count again.
func (d *Directory) Assign(name string, a *Assignment) {
	files := d.stampOf(name)
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return
	}
	now := files
	if a == nil {
		delete(d.assigned, name)
	} else {
		d.assigned[name] = &assigned{Assignment: a, file: files.module}
		now = stamp{assigned: a}
	}
	j := d.jobs[name]
	if j == nil && !now.absent() {
		j = &job{name: name}
		d.jobs[name] = j
	}
	if j != nil {
		j.seen = now
		j.since = time.Time{} // nothing is still being written
		j.turns = 0
		j.withdrawn = a != nil && a.Read == nil && j.serving != nil
		j.shownUntil = time.Time{}
		if j.loading {
			j.interrupt()
		}
	}
	d.publish(name)
	d.signalLocked()
	d.mu.Unlock()
	if now.absent() {
		d.removeGone(time.Now())
	}
}

// stampOf returns the stamp of a job's files, unless the Directory ignores all files.
func (d *Directory) stampOf(name string) stamp {
	if d.o.AssignedOnly {
		return stamp{}
	}
	return stampOf(d.o.Dir, name)
}

// noteFile records what a scan has found of an ignored file.
func (a *assigned) noteFile(file fileStamp) {
	if !a.file.same(file) {
		a.file = file
		a.dropped = !file.absent()
	}
}

// ignoredNote is the remark about a file whose job has an assignment.
func ignoredNote(name string) string {
	return fmt.Sprintf("plugin file %q is ignored, because the store decides what serves this job; deploy the module, "+
		"or return to the file with: guesthand remove %s --use-file", name+moduleExt, name)
}

// Ignored returns a remark for each job whose file was written after the job got its assignment.
func (d *Directory) Ignored() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	remarks := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(d.assigned)) {
		if d.assigned[name].dropped {
			remarks[name] = ignoredNote(name)
		}
	}
	return remarks
}

// loadAssigned is load for an assignment.
func (d *Directory) loadAssigned(ctx context.Context, t task) {
	j, a := t.job, t.stamp.assigned
	defer j.interrupt()
	p, src, _, err := d.prepare(ctx, t)
	if err != nil && t.serving == nil && a.Fallback != nil && ctx.Err() == nil {
		d.serveFallback(ctx, j, a.Fallback)
	}
	d.conclude(j, p, func() (*Change, *Plugin) {
		cutOff := err != nil && ctx.Err() != nil
		if a.OnCheck != nil && err == nil {
			a.OnCheck(p.sharedCheck())
		}
		change, unused := d.finish(ctx, t, p, src.digest, err)
		if a.OnLoad != nil && !cutOff {
			a.OnLoad(err)
		}
		return change, unused
	}, nil)
}

// serveFallback lets a version take over during the load of another. Its own error is only logged, because Status has the
// error of the version that should serve.
func (d *Directory) serveFallback(ctx context.Context, j *job, a *Assignment) {
	p, _, _, err := d.prepare(ctx, task{job: j, stamp: stamp{assigned: a}})
	if err != nil {
		d.o.Logger.Debug("the version that served before cannot be used either", "job", j.name, "error", err)
		return
	}
	d.conclude(j, p, func() (*Change, *Plugin) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.closed || d.jobs[j.name] != j {
			return nil, p
		}
		return d.takeOverLocked(j, p)
	}, nil)
}

// Expect makes Status show that a version of the job is on its way. The caller must call end, with an error if that version
// was refused. Unless awaited is true, as in Upload, Status then shows the error until the next load or call of Expect.
func (d *Directory) Expect(name string, awaited bool) (end func(digest string, err error)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.jobs[name]
	if j == nil {
		j = &job{name: name}
		d.jobs[name] = j
	}
	j.forgetTurnedAway()
	j.expected++
	d.publish(name)
	return func(digest string, err error) {
		d.conclude(j, nil, func() (*Change, *Plugin) {
			d.mu.Lock()
			defer d.mu.Unlock()
			defer d.forgetIfEmptyLocked(j)
			j.expected--
			switch {
			case err == nil || d.jobs[name] != j:
				return nil, nil
			case awaited:
				return j.refusal(digest, err), nil
			}
			j.shownUntil = time.Now().Add(refusalShown)
			j.forgetTurnedAway()
			return d.refuseLocked(j, digest, &turnedAway{err, j.err, j.digest}), nil
		}, nil)
	}
}

// turnedAway is the error of an expected version, with what Status showed before.
type turnedAway struct {
	error
	errBefore    error
	digestBefore string
}

func (t *turnedAway) Unwrap() error { return t.error }

// forgetTurnedAway ends the display of such an error. No load does that if the next version is the one that serves already.
func (j *job) forgetTurnedAway() {
	if t, ok := j.err.(*turnedAway); ok {
		j.err = t.errBefore
		j.digest = t.digestBefore
		j.logged = ""
	}
}

// InUse reports whether a version of the job serves, or still has runs in flight.
func (d *Directory) InUse(name string) bool {
	d.open.Lock()
	defer d.open.Unlock()
	return d.open.versions[name] > 0
}

// countOpen counts a version for InUse, and returns the function that ends that.
func (d *Directory) countOpen(name string) (closed func()) {
	d.open.Lock()
	defer d.open.Unlock()
	d.open.versions[name]++
	return func() {
		d.open.Lock()
		defer d.open.Unlock()
		d.open.versions[name]--
		if d.open.versions[name] == 0 {
			delete(d.open.versions, name)
		}
	}
}

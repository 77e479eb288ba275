package engine

import (
	"errors"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/folders"
	"github.com/guesthand/guesthand/host/logkey"
)

// mount adds the granted folders to the current files. grant may be nil.
func (f *files) mount(grant *folders.Grant) {
	if grant == nil {
		return
	}
	if f.disk == nil {
		f.disk = folders.NewDisk(grant, f.started.Disk())
	}
	f.current.Mount(f.disk)
}

// UsesDisk implements tmpfs.DiskOwner.
func (o *filesOwner) UsesDisk() {
	if o.Replay != nil || o.Journal != nil {
		(*Call)(o).abort(abi.Limit, "a run that is repeated cannot use the handler's folders")
	}
}

// Denied implements tmpfs.DiskOwner.
func (o *filesOwner) Denied(why string) {
	(*Call)(o).refused(capability.Refusal{Class: capability.NoGrant, Why: why})
}

// syncFile returns the result of call_start for "run_sync", which is fd_sync for guests that do not import that.
func (c *Call) syncFile(fd uint32) int32 {
	c.check()
	if d := c.run.files.disk; d != nil && d.Files[fd] != nil && c.Replay == nil && d.Files[fd].Sync() != nil {
		return abi.ErrUnavailable
	}
	return noticeID
}

// leaveDisk follows a message. Some file systems report a failed write only when the file is closed.
func (i *instance) leaveDisk(end *abi.End) {
	d := i.files.disk
	if i.m.reuse {
		i.warnOfDisk(d.Renew())
		return
	}
	i.files.disk = nil
	if err := d.Close(); err != nil && end.Cause == abi.Returned && end.Outcome.Kind == abi.Success {
		*end = abi.End{Cause: abi.Trap, Text: "a file that the handler has left open may be incomplete: " + err.Error()}
	}
}

// closeDisk leaves the files of an image to the garbage collector, which closes them after its last instance.
func (i *instance) closeDisk() {
	err := i.files.disk.Close()
	if !i.files.imaged && i.snapshot == nil {
		err = errors.Join(err, i.files.started.Disk().Close())
	}
	i.warnOfDisk(err)
}

func (i *instance) warnOfDisk(err error) {
	if err != nil {
		i.m.engine.logger.Warn("could not close a handler's file", logkey.Job, i.m.cfg.Job, logkey.Error, err)
	}
}

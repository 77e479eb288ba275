package engine

import (
	"errors"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// lockOfStart is the error of a start that ends with a lock. All messages would take that lock for their own.
const lockOfStart = "the top level still holds a file lock, or has left a transaction of SQLite open; " +
	`take the lock in the handler, or set instances = "worker"`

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
	if o.run.recording.repeats() {
		(*Call)(o).abort(abi.Limit, "a run that is repeated cannot use the handler's folders")
	}
}

// Denied implements tmpfs.DiskOwner.
func (o *filesOwner) Denied(why string) {
	o.run.refusals.note(capability.Refusal{Class: capability.NoGrant, Why: why})
}

// syncFile handles "run_sync", which replaces fd_sync for guests that do not import fd_sync. It returns the result of
// call_start.
func syncFile(c *Call, fd uint32) int32 {
	c.run.watchdog.check()
	d := c.run.files.disk
	onDisk := d != nil && d.Files[fd] != nil && !c.run.recording.isReplay()
	if onDisk && d.Files[fd].Sync() != nil {
		return abi.ErrUnavailable
	}
	return noticeID
}

// leaveDisk closes the files that a message has left open in granted folders, unless messages share the instance. An error
// fails a successful run, because some file systems report a failed write only when the file is closed.
func (i *instance) leaveDisk(end *abi.End) {
	d := i.files.disk
	if d == nil {
		return
	}
	if i.m.kind.SharesMemory {
		if d.Locks() > i.files.startLocks { // only closing the instance ends a lock without the guest's knowledge
			i.noteLeftover("a message has left a file locked")
		}
		i.warnOfDisk(d.Renew())
		return
	}
	i.files.disk = nil
	if err := d.Close(); err != nil && end.Cause == abi.Returned && end.Outcome.Kind == abi.Success {
		*end = abi.End{Cause: abi.Trap, Text: "a file that the handler has left open may be incomplete: " + err.Error()}
	}
}

// closeDisk closes the instance's files in granted folders. Files that a snapshot shares are left to the garbage collector,
// which closes them when neither the snapshot nor any instance refers to them.
func (i *instance) closeDisk() {
	err := i.files.disk.Close()
	if !i.files.inImage && i.snapshot == nil {
		err = errors.Join(err, i.files.started.Disk().Close())
	}
	i.warnOfDisk(err)
}

func (i *instance) warnOfDisk(err error) {
	if err != nil {
		i.m.report.warn("could not close a handler's file", logkey.Error, err)
	}
}

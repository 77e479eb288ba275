package folders

import (
	"errors"
	"maps"
	"math"
	"os"
	"syscall"
)

// This file takes the system's advisory locks for a guest, so that other processes honour them. No function waits: a lock
// that another owner holds gives syscall.EAGAIN. Closing a descriptor ends its locks, so none outlasts its instance.

// Lock is a kind of lock. The numbers are those of the call "file" in abi/ABI.md.
type Lock int

// The kinds of locks.
const (
	Unlocked Lock = iota
	Shared
	Exclusive
)

// Range is a part of a file. A Length of 0 means all bytes from Start on.
type Range struct{ Start, Length int64 }

func (r Range) end() int64 {
	if r.Length == 0 {
		return math.MaxInt64
	}
	return r.Start + r.Length
}

// maxRanges is how many ranges of one file an instance can lock at once, and how often it can split them. Each takes
// memory of the system.
const maxRanges = 1024

// fileID tells files apart, whatever their names are.
type fileID struct{ device, inode uint64 }

// rangeLocks are an instance's locks on the ranges of one file. In POSIX such locks belong to a process, not to a descriptor,
// and SQLite relies on that. All instances share the host's process, so each uses one descriptor of its own as the owner.
type rangeLocks struct {
	owner  *os.File
	held   map[Range]bool // a range stays here until one call unlocks all of it
	splits int            // how often a call has changed only the middle of a held range
}

// unavailable is the error for a lock that this machine cannot take.
func unavailable(err error) error {
	return &RefusedError{syscall.ENOLCK, "the host cannot take this file lock: " + err.Error()}
}

// Flock locks the whole file, as flock(2) does.
func (f *File) Flock(kind Lock) (err error) {
	if err := f.open(); err != nil {
		return err
	}
	// All messages share a borrowed descriptor, and Entries closes that of a folder.
	if f.flockOwner == nil && (f.borrowed || f.Dir) {
		if f.flockOwner, err = reopen(f.file, os.O_RDONLY); err != nil {
			return unavailable(err)
		}
	}
	owner := f.file
	if f.flockOwner != nil {
		owner = f.flockOwner
	}
	err = flock(owner, kind)
	f.flocked = err == nil && kind != Unlocked
	return err
}

// LockRange locks or unlocks a range, as fcntl(2) does with F_SETLK.
func (f *File) LockRange(kind Lock, r Range) error {
	mayWrite := f.flags&(os.O_WRONLY|os.O_RDWR) != 0
	if (kind == Exclusive && !mayWrite) || (kind == Shared && f.flags&os.O_WRONLY != 0) {
		return syscall.EBADF
	}
	locks, err := f.rangeLocks()
	if err != nil {
		return err
	}
	splits := locks.splits
	for held := range locks.held {
		if held.Start < r.Start && r.end() < held.end() {
			splits++
			break
		}
	}
	if splits > maxRanges || (kind != Unlocked && len(locks.held) >= maxRanges) {
		return &RefusedError{syscall.ENOLCK, "a handler can lock at most 1,024 parts of a file at once"}
	}
	if err := lockRange(locks.owner, kind, r); err != nil {
		return err
	}
	locks.splits = splits
	maps.DeleteFunc(locks.held, func(held Range, _ bool) bool { return r.Start <= held.Start && held.end() <= r.end() })
	if kind != Unlocked {
		locks.held[r] = true
	}
	if len(locks.held) == 0 {
		locks.splits = 0
	}
	return nil
}

// Conflict returns the kind of another owner's lock that would make LockRange fail for this lock, or Unlocked.
func (f *File) Conflict(kind Lock, r Range) (Lock, error) {
	locks, err := f.rangeLocks()
	if err != nil {
		return Unlocked, err
	}
	return conflict(locks.owner, kind, r)
}

func (f *File) id() (fileID, error) {
	info, err := f.Stat()
	if err != nil {
		return fileID{}, err
	}
	device, inode, _ := Identity(info, f.Path())
	return fileID{device, inode}, nil
}

func (f *File) rangeLocks() (*rangeLocks, error) {
	id, err := f.id()
	if err != nil || f.disk.ranges[id] != nil {
		return f.disk.ranges[id], err
	}
	var owner *os.File
	if f.Writable {
		owner, err = reopen(f.file, os.O_RDWR)
	}
	if !f.Writable || err != nil { // the host's user may be allowed only to read the file
		owner, err = reopen(f.file, os.O_RDONLY)
	}
	if err != nil {
		return nil, unavailable(err)
	}
	f.disk.ranges[id] = &rangeLocks{owner: owner, held: map[Range]bool{}}
	return f.disk.ranges[id], nil
}

// unlock ends the locks that closing the file ends. As in POSIX, those are also all of the instance's ranges in the file.
func (f *File) unlock() (err error) {
	if f.flockOwner != nil {
		err = f.flockOwner.Close()
	}
	f.flockOwner = nil
	f.flocked = false
	if f.file == nil || len(f.disk.ranges) == 0 {
		return err
	}
	id, idErr := f.id()
	if locks := f.disk.ranges[id]; locks != nil {
		delete(f.disk.ranges, id)
		err = errors.Join(err, locks.owner.Close())
	}
	return errors.Join(err, idErr)
}

// closeRanges ends all of the instance's locks on ranges.
func (d *Disk) closeRanges() (err error) {
	for _, locks := range d.ranges {
		err = errors.Join(err, locks.owner.Close())
	}
	clear(d.ranges)
	return err
}

// Locks returns how many locks the instance holds. All ranges of a file count as one. d may be nil.
func (d *Disk) Locks() (n int) {
	if d == nil {
		return 0
	}
	for _, f := range d.Files {
		if f.flocked {
			n++
		}
	}
	for _, locks := range d.ranges {
		n += min(len(locks.held), 1)
	}
	return n
}

// control calls do with the system's descriptor of a file.
func control(file *os.File, do func(fd uintptr) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	if controlErr := raw.Control(func(fd uintptr) { err = do(fd) }); controlErr != nil {
		return controlErr
	}
	return err
}

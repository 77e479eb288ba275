package folders

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/guesthand/guesthand/host/internal/base/holding"
)

// maxOpen is how many files an instance can have open.
const maxOpen = 256

// File is an open file or folder.
type File struct {
	Place
	Dir    bool
	Offset int64 // kept here, because messages may share the system's file

	disk     *Disk
	flags    int
	creation Creation
	file     *os.File // nil until it is used again, after Close
	borrowed bool     // file belongs to the start
	emptied  bool     // it was opened with O_TRUNC
	startEnd int64    // its size at the end of the start

	flocked    bool     // the guest holds a lock from Flock
	flockOwner *os.File // holds that lock if the field file cannot

	entries []fs.FileInfo // a part of a folder
	first   uint64        // the index of entries[0]
}

// Open opens a file or a folder with the flags of package os. The caller closes it, or adds it to Files.
func (d *Disk) Open(p Place, flags int, c Creation) (*File, error) {
	if len(d.Files) >= maxOpen {
		d.refused = true
		return nil, syscall.EMFILE
	}
	f := &File{Place: p, disk: d, flags: flags, creation: c, emptied: flags&os.O_TRUNC != 0}
	if err := f.open(); err != nil {
		return nil, err
	}
	f.flags &^= os.O_CREATE | os.O_EXCL | os.O_TRUNC
	return f, nil
}

// AppendHoldings is capability.Keeper's method. d may be nil.
func (d *Disk) AppendHoldings(all []holding.Holding) []holding.Holding {
	if d == nil {
		return all
	}
	all = append(all, holding.Holding{Name: "open files in folders", Used: uint64(len(d.Files)), Limit: maxOpen, Refused: d.refused})
	d.refused = false
	return all
}

var errSpecial = errors.New("a handler cannot open pipes, sockets or devices")

func (f *File) open() error {
	if f.file != nil {
		return nil
	}
	root, err := f.disk.root(f.Place)
	if err != nil {
		return err
	}
	if f.flags != os.O_RDONLY {
		var cost uint64
		if _, err := root.Stat(f.Name); err != nil && f.flags&os.O_CREATE != 0 {
			cost = entryCost
		}
		if _, err := f.disk.change(f.Place, cost); err != nil {
			return err
		}
	}
	file, err := f.creation.openFile(root, f.Name, f.flags|syscall.O_NONBLOCK) // a pipe would wait past the deadline
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		err = errSpecial
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	f.file, f.Dir = file, info.IsDir()
	return nil
}

// Flags returns how the file is open.
func (f *File) Flags() int { return f.flags }

// Close releases the system's file and its locks.
func (f *File) Close() error { return errors.Join(f.unlock(), f.release()) }

func (f *File) release() (err error) {
	if f.file != nil && !f.borrowed {
		err = f.file.Close()
	}
	f.file, f.entries, f.first = nil, nil, 0
	return err
}

// Stat describes the file.
func (f *File) Stat() (fs.FileInfo, error) {
	if err := f.open(); err != nil {
		return nil, err
	}
	return f.file.Stat()
}

// Sync waits until the file is on the disk.
func (f *File) Sync() error {
	if err := f.open(); err != nil {
		return err
	}
	return f.file.Sync()
}

// Read reads at an offset, and moves that on. The end of the file is not an error.
func (f *File) Read(b []byte, offset *int64) (int, error) {
	if err := f.open(); err != nil {
		return 0, err
	}
	n, err := f.file.ReadAt(b, *offset)
	*offset += int64(n)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// Write writes at an offset or appends, and moves the offset on.
func (f *File) Write(b []byte, offset *int64) (n int, err error) {
	if f.continuesLog(offset) {
		f.file, f.borrowed = nil, false
		f.flags |= os.O_APPEND | os.O_CREATE
	}
	if f.flags&os.O_APPEND != 0 {
		if err = f.count(0, len(b)); err == nil {
			n, err = f.file.Write(b)
		}
		if err == nil {
			*offset, err = f.file.Seek(0, io.SeekCurrent)
		}
		return n, err
	}
	if err = f.count(*offset, len(b)); err == nil {
		n, err = f.file.WriteAt(b, *offset)
	}
	*offset += int64(n)
	return n, err
}

// continuesLog reports whether a message writes on at the end of a file that the start has made, as with Go's os.Create.
// All messages begin at that offset, so they would overwrite each other.
func (f *File) continuesLog(offset *int64) bool {
	return f.borrowed && f.emptied && offset == &f.Offset && f.Offset == f.startEnd
}

// Truncate sets the size.
func (f *File) Truncate(size int64) error {
	if err := f.count(size, 0); err != nil {
		return err
	}
	return f.file.Truncate(size)
}

// count counts bytes at an offset. A gap before them counts too, because some file systems fill it.
func (f *File) count(offset int64, bytes int) error {
	switch info, err := f.Stat(); {
	case err != nil:
		return err
	case f.flags&(os.O_WRONLY|os.O_RDWR) == 0:
		return syscall.EBADF
	case offset < 0:
		return syscall.EINVAL
	default:
		return f.disk.count(uint64(max(0, offset-info.Size())) + uint64(bytes))
	}
}

// Entries returns up to n entries of a folder from an index on. It keeps only these, because a folder may have millions.
func (f *File) Entries(index uint64, n int) ([]fs.FileInfo, error) {
	if !f.Dir {
		return nil, syscall.ENOTDIR
	}
	if index == 0 {
		if err := f.release(); err != nil {
			return nil, err
		}
	}
	if index < f.first || index > f.first+uint64(len(f.entries)) {
		return nil, syscall.EINVAL
	}
	if err := f.open(); err != nil {
		return nil, err
	}
	f.entries, f.first = f.entries[index-f.first:], index
	for len(f.entries) < n {
		more, err := f.file.Readdir(n - len(f.entries))
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		f.entries = append(f.entries, more...)
	}
	return f.entries, nil
}

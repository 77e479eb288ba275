package tmpfs

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// diskPathFuncs take the place of PathFuncs in a granted folder.
var diskPathFuncs = map[string]struct {
	path int // the argument
	do   func(call, folders.Place) error
}{
	"path_open":               {2, diskOpen},
	"path_create_directory":   {1, func(c call, p folders.Place) error { return c.disk.Mkdir(p, c.creation(true)) }},
	"path_remove_directory":   {1, func(c call, p folders.Place) error { return c.disk.Remove(p, true) }},
	"path_unlink_file":        {1, func(c call, p folders.Place) error { return c.disk.Remove(p, false) }},
	"path_rename":             {1, diskRename},
	"path_filestat_get":       {2, diskPathStat},
	"path_filestat_set_times": {2, func(c call, p folders.Place) error { return c.diskTimes(4, p) }},
	"path_readlink":           {1, diskReadlink},
}

// diskFileFuncs take the place of FileFuncs.
var diskFileFuncs = map[string]func(call, *folders.File) error{
	"fd_read":               func(c call, o *folders.File) error { return c.diskTransfer(o.Read, &o.Offset, 3) },
	"fd_pread":              func(c call, o *folders.File) error { return c.diskTransfer(o.Read, new(int64(c.args[3])), 4) },
	"fd_write":              func(c call, o *folders.File) error { return c.diskTransfer(o.Write, &o.Offset, 3) },
	"fd_pwrite":             func(c call, o *folders.File) error { return c.diskTransfer(o.Write, new(int64(c.args[3])), 4) },
	"fd_seek":               diskSeek,
	"fd_tell":               func(c call, o *folders.File) error { return c.put(1, words(uint64(o.Offset))).err() },
	"fd_close":              diskClose,
	"fd_readdir":            diskReadDir,
	"fd_fdstat_get":         diskDescribe,
	"fd_fdstat_set_flags":   diskSetFlags,
	"fd_filestat_get":       diskFileStat,
	"fd_filestat_set_size":  func(c call, o *folders.File) error { return o.Truncate(int64(c.args[1])) },
	"fd_filestat_set_times": func(c call, o *folders.File) error { return c.diskTimes(1, o.Place) },
	"fd_allocate":           func(call, *folders.File) error { return errNotsup },
	"fd_advise":             func(call, *folders.File) error { return nil },
	"fd_sync":               func(_ call, o *folders.File) error { return o.Sync() },
	"fd_datasync":           func(_ call, o *folders.File) error { return o.Sync() },
}

func diskOpen(c call, p folders.Place) error {
	how, flags := c.args[4], os.O_RDONLY
	switch c.args[5] & (rightRead | rightWrite) {
	case rightWrite:
		flags = os.O_WRONLY
	case rightRead | rightWrite:
		flags = os.O_RDWR
	}
	add := func(given uint64, flag int) {
		if given != 0 {
			flags |= flag
		}
	}
	add(how&openCreate, os.O_CREATE)
	add(how&openExclusive, os.O_EXCL)
	add(how&openTruncate, os.O_TRUNC)
	add(c.args[7]&flagAppend, os.O_APPEND)
	add(c.args[7]&flagsSync, os.O_SYNC)
	if how&openDirectory != 0 && how&(openCreate|openTruncate) != 0 {
		return errInval
	}
	if how&openDirectory != 0 && c.args[1]&followLinks == 0 { // a guest that removes a tree must not enter a link
		if info, err := c.disk.Stat(p, false); err == nil && !info.IsDir() {
			return errNotdir
		}
	}
	if how&openCreate != 0 && c.namesFolder(2) {
		return errIsdir
	}
	o, err := c.disk.Open(p, flags, c.creation(false))
	if err != nil {
		return err
	}
	if how&openDirectory != 0 && !o.Dir {
		return errors.Join(errNotdir, o.Close())
	}
	fd := c.nextFD()
	c.disk.Files[fd] = o
	return c.put(8, le.AppendUint32(nil, fd)).err()
}

func diskClose(c call, o *folders.File) error {
	delete(c.disk.Files, uint32(c.args[0]))
	return o.Close()
}

func diskRename(c call, from folders.Place) error {
	to, ok := c.place(3, 4)
	if !ok {
		return errXdev
	}
	if err := c.refuseFile(4, from); err != nil {
		return err
	}
	return c.disk.Rename(from, to)
}

func diskReadlink(c call, p folders.Place) error {
	target, err := c.disk.Readlink(p)
	if err != nil {
		return err
	}
	b, ok := c.memory.Read(uint32(c.args[3]), uint32(c.args[4]))
	if !ok {
		return errFault
	}
	return c.put(5, le.AppendUint32(nil, uint32(copy(b, target)))).err()
}

// kinds has WASI's filetypes. Others are 0, which is unknown.
var kinds = map[fs.FileMode]uint64{fs.ModeDir: 3, 0: 4, fs.ModeSymlink: 7}

func filestat(info fs.FileInfo, p folders.Place) []byte {
	device, inode, links := folders.Identity(info, p.Path())
	modified := uint64(info.ModTime().UnixNano())
	accessed := uint64(folders.Accessed(info).UnixNano())
	return words(device, inode, kinds[info.Mode().Type()], links, uint64(info.Size()), accessed, modified, modified)
}

func diskPathStat(c call, p folders.Place) error {
	info, err := c.disk.Stat(p, c.args[1]&followLinks != 0)
	if err != nil {
		return err
	}
	return c.put(4, filestat(info, p)).err()
}

func diskFileStat(c call, o *folders.File) error {
	info, err := o.Stat()
	if err != nil {
		return err
	}
	return c.put(1, filestat(info, o.Place)).err()
}

func flagsOf(o *folders.File) uint64 {
	if o.Flags()&os.O_APPEND != 0 {
		return flagAppend
	}
	return 0
}

func diskDescribe(c call, o *folders.File) error {
	kind, rights := kinds[0], uint64(allRights)
	if o.Dir {
		kind = kinds[fs.ModeDir]
	}
	if o.Flags()&os.O_WRONLY != 0 {
		rights &^= rightRead
	} else if o.Flags()&os.O_RDWR == 0 {
		rights &^= rightWrite
	}
	return c.put(1, words(kind|flagsOf(o)<<16, rights, allRights)).err()
}

func diskSetFlags(c call, o *folders.File) error {
	if c.args[1]&flagAppend != flagsOf(o) {
		return errNotsup
	}
	return nil
}

func (c call) diskTimes(first int, p folders.Place) error {
	const unchanged = -1
	times := node{accessed: unchanged, modified: unchanged}
	if e := c.setTimes(first, &times); e != 0 {
		return e
	}
	timeOf := func(ns int64) (t time.Time) {
		if ns != unchanged {
			t = time.Unix(0, ns)
		}
		return t
	}
	return c.disk.Chtimes(p, timeOf(times.accessed), timeOf(times.modified))
}

func (c call) diskTransfer(move func([]byte, *int64) (int, error), offset *int64, count int) error {
	const enough = 16 << 20 // bytes after which no further buffer is used, so that the deadline is checked again
	list, e := c.buffers()
	if e != 0 {
		return e
	}
	total := 0
	for ; len(list) > 0 && total < enough; list = list[8:] {
		b, ok := c.memory.Read(le.Uint32(list), le.Uint32(list[4:]))
		if !ok {
			return errFault
		}
		n, err := move(b, offset)
		if err != nil {
			return err
		}
		if total += n; n < len(b) {
			break
		}
	}
	return c.put(count, le.AppendUint32(nil, uint32(total))).err()
}

func diskSeek(c call, o *folders.File) error {
	info, err := o.Stat()
	if err != nil {
		return err
	}
	position := file{node: &node{size: uint64(info.Size())}, offset: uint64(o.Offset)}
	e := seek(c, &position)
	o.Offset = int64(position.offset)
	return e.err()
}

// diskReadDir fills the buffer, and may cut the last entry. A cookie is an index.
func diskReadDir(c call, o *folders.File) error {
	const batch = 64
	b, ok := c.memory.Read(uint32(c.args[1]), uint32(c.args[2]))
	if !ok {
		return errFault
	}
	used, index := 0, c.args[3]
	for used < len(b) {
		entries, err := o.Entries(index, batch)
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			break
		}
		for _, info := range entries {
			index++
			name := info.Name()
			_, inode, _ := folders.Identity(info, o.Path()+"/"+name)
			used += copy(b[used:], append(words(index, inode, uint64(len(name))|kinds[info.Mode().Type()]<<32), name...))
			if used == len(b) {
				break
			}
		}
	}
	return c.put(4, le.AppendUint32(nil, uint32(used))).err()
}

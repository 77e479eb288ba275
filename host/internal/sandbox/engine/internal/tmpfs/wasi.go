package tmpfs

import (
	"encoding/binary"
	"math"
)

// Memory is the guest's.
type Memory interface {
	Read(offset, size uint32) ([]byte, bool)
}

// Func is a function of WASI preview 1.
type Func struct {
	Name   string
	Params string // a letter for each: i for i32, I for i64
	run    func(call) Errno
}

// Call runs the function. It changes args.
func (fn Func) Call(f *FS, memory Memory, args []uint64) Errno {
	for i, letter := range fn.Params {
		if letter == 'i' { // the upper half is undefined
			args[i] &= math.MaxUint32
		}
	}
	c := call{f, memory, args}
	if f.nextMode != nil && (fn.Name == "path_open" || fn.Name == "path_create_directory") {
		defer func() { f.nextMode = nil }()
	}
	if f.disk != nil {
		if do := c.onDisk(fn.Name); do != nil {
			f.owner.(DiskOwner).UsesDisk()
			return f.errnoOf(do())
		}
	}
	return fn.run(c)
}

// PathFuncs look up a path, or tell where paths begin.
var PathFuncs = []Func{
	{"fd_prestat_get", "ii", preopened([]byte{0, 0, 0, 0, byte(len("/")), 0, 0, 0})},
	{"fd_prestat_dir_name", "iii", preopenedName},
	{"path_open", "iiiiiIIii", at(2, pathOpen)},
	{"path_create_directory", "iii", at(1, func(c call, s spot) Errno { _, e := c.create(s, true); return e })},
	{"path_remove_directory", "iii", at(1, func(c call, s spot) Errno { return c.remove(s, true) })},
	{"path_unlink_file", "iii", at(1, func(c call, s spot) Errno { return c.remove(s, false) })},
	{"path_rename", "iiiiii", at(1, pathRename)},
	{"path_filestat_get", "iiiii", existing(2, func(c call, n *node) Errno { return c.stat(4, n) })},
	{"path_filestat_set_times", "iiiiIIi", existing(2, func(c call, n *node) Errno { return c.setTimes(4, n) })},
	{"path_readlink", "iiiiii", existing(1, func(call, *node) Errno { return errInval })},
	{"path_link", "iiiiiii", noLinks(0)},
	{"path_symlink", "iiiii", noLinks(2)},
}

// FileFuncs take a descriptor first, which IsFile must accept.
var FileFuncs = []Func{
	{"fd_read", "iiii", on(rightRead, func(c call, o *file) Errno { return c.transfer(o, &o.offset, 3, false) })},
	{"fd_pread", "iiiIi", on(rightRead, func(c call, o *file) Errno { return c.transfer(o, &c.args[3], 4, false) })},
	{"fd_write", "iiii", on(rightWrite, func(c call, o *file) Errno { return c.transfer(o, &o.offset, 3, true) })},
	{"fd_pwrite", "iiiIi", on(rightWrite, func(c call, o *file) Errno { return c.transfer(o, &c.args[3], 4, true) })},
	{"fd_seek", "iIii", on(0, seek)},
	{"fd_tell", "ii", on(0, func(c call, o *file) Errno { return c.put(1, words(o.offset)) })},
	{"fd_close", "i", on(0, func(c call, _ *file) Errno { c.close(uint32(c.args[0])); return 0 })},
	{"fd_readdir", "iiiIi", on(0, readDir)},
	{"fd_fdstat_get", "ii", on(0, describe)},
	{"fd_fdstat_set_flags", "ii", on(0, func(c call, o *file) Errno { o.flags = uint16(c.args[1]); return 0 })},
	{"fd_filestat_get", "ii", on(0, func(c call, o *file) Errno { return c.stat(1, o.node) })},
	{"fd_filestat_set_size", "iI", on(rightWrite, func(c call, o *file) Errno { return c.resize(o.node, c.args[1]) })},
	{"fd_filestat_set_times", "iIIi", on(0, func(c call, o *file) Errno { return c.setTimes(1, o.node) })},
	{"fd_allocate", "iII", on(rightWrite, allocate)},
	{"fd_advise", "iIIi", on(0, nothingToDo)},
	{"fd_sync", "i", on(0, nothingToDo)},
	{"fd_datasync", "i", on(0, nothingToDo)},
}

// call is one call of a Func. Its methods name arguments by their index.
type call struct {
	*FS
	memory Memory
	args   []uint64
}

var le = binary.LittleEndian

func words(values ...uint64) (b []byte) {
	for _, v := range values {
		b = le.AppendUint64(b, v)
	}
	return b
}

func (c call) put(pointer int, value []byte) Errno {
	b, ok := c.memory.Read(uint32(c.args[pointer]), uint32(len(value)))
	if !ok {
		return errFault
	}
	copy(b, value)
	return 0
}

func preopened(answer []byte) func(call) Errno {
	return func(c call) Errno {
		if c.args[0] != Preopened {
			return errBadf
		}
		return c.put(1, answer)
	}
}

func preopenedName(c call) Errno {
	if c.args[2] == 0 {
		return errNametoolong
	}
	return preopened([]byte("/"))(c)
}

// folder returns where a path begins.
func (c call) folder(arg int) (*node, Errno) {
	switch fd := uint32(c.args[arg]); {
	case fd == Preopened:
		return c.root, 0
	case fd < Preopened:
		return nil, errNotdir
	case c.files[fd] != nil:
		return c.files[fd].node, 0
	}
	return nil, errBadf
}

func (c call) find(fd, path int) (spot, Errno) {
	from, e := c.folder(fd)
	if e != 0 {
		return spot{}, e
	}
	name, e := c.path(path)
	if e != 0 {
		return spot{}, e
	}
	return c.walk(from, name)
}

func (c call) path(arg int) (string, Errno) {
	if c.args[arg+1] > maxPath {
		return "", errNametoolong
	}
	b, ok := c.memory.Read(uint32(c.args[arg]), uint32(c.args[arg+1]))
	if !ok {
		return "", errFault
	}
	return string(b), 0
}

func at(path int, do func(call, spot) Errno) func(call) Errno {
	return func(c call) Errno {
		s, e := c.find(0, path)
		if e != 0 {
			return e
		}
		return do(c, s)
	}
}

func existing(path int, do func(call, *node) Errno) func(call) Errno {
	return at(path, func(c call, s spot) Errno {
		if s.node == nil {
			return errNoent
		}
		return do(c, s.node)
	})
}

// on is for a function of an open file, which must have the right.
func on(right uint64, do func(call, *file) Errno) func(call) Errno {
	return func(c call) Errno {
		o := c.files[uint32(c.args[0])]
		if o == nil || o.rights&right != right {
			return errBadf
		}
		return do(c, o)
	}
}

func noLinks(fd int) func(call) Errno {
	return func(c call) Errno {
		if _, e := c.folder(fd); e != 0 && c.diskFile(c.args[fd]) == nil {
			return e
		}
		c.owner.Refused("ot supported", "a handler can make no links")
		return errNotsup
	}
}

func nothingToDo(call, *file) Errno { return 0 }

func pathOpen(c call, s spot) Errno {
	fd, e := c.open(s, uint32(c.args[4]), c.args[5], uint16(c.args[7]))
	if e != 0 {
		return e
	}
	return c.put(8, le.AppendUint32(nil, fd))
}

func pathRename(c call, from spot) Errno {
	to, e := c.find(3, 4)
	if e != 0 {
		return e
	}
	return c.rename(from, to)
}

// kind returns WASI's filetype.
func (n *node) kind() uint64 {
	const directory, regular = 3, 4
	if n.isDir() {
		return directory
	}
	return regular
}

func describe(c call, o *file) Errno {
	return c.put(1, words(o.kind()|uint64(o.flags)<<16, o.rights, allRights))
}

func (c call) stat(pointer int, n *node) Errno {
	const device = 1
	links, modified := uint64(1), uint64(n.modified)
	if n.parent == nil {
		links = 0
	}
	return c.put(pointer, words(device, n.inode, n.kind(), links, n.size, uint64(n.accessed), modified, modified))
}

// setTimes reads two times, and two bits for each.
func (c call) setTimes(first int, n *node) Errno {
	const given, now = 1, 2
	for i, t := range []*int64{&n.accessed, &n.modified} {
		switch c.args[first+2] >> (2 * i) & (given | now) {
		case given:
			*t = int64(c.args[first+i])
		case now:
			*t = c.owner.Now()
		case given | now:
			return errInval
		}
	}
	return 0
}

// buffers returns the list of a read or a write.
func (c call) buffers() ([]byte, Errno) {
	const maxBuffers = 1024
	if c.args[2] > maxBuffers {
		return nil, errInval
	}
	list, ok := c.memory.Read(uint32(c.args[1]), uint32(c.args[2])*8)
	if !ok {
		return nil, errFault
	}
	return list, 0
}

// transfer reads or writes the guest's buffers at an offset, and moves it on.
func (c call) transfer(o *file, offset *uint64, count int, write bool) Errno {
	list, e := c.buffers()
	switch {
	case o.isDir():
		return errIsdir
	case e != 0:
		return e
	case write && o.flags&flagAppend != 0:
		*offset = o.size
	}
	total := 0
	for ; len(list) > 0; list = list[8:] {
		b, ok := c.memory.Read(le.Uint32(list), le.Uint32(list[4:]))
		if !ok {
			return errFault
		}
		n := len(b)
		if !write {
			n = o.readAt(b, *offset)
		} else if e := c.writeAt(o.node, b, *offset); e != 0 {
			if total == 0 {
				return e
			}
			break // the guest gets the error when it tries the rest
		}
		total += n
		*offset += uint64(n)
	}
	return c.put(count, le.AppendUint32(nil, uint32(total)))
}

func seek(c call, o *file) Errno {
	from, whence := [...]uint64{0, o.offset, o.size}, c.args[2]
	if whence >= uint64(len(from)) || int64(from[whence]+c.args[1]) < 0 {
		return errInval
	}
	o.offset = from[whence] + c.args[1]
	return c.put(3, words(o.offset))
}

func allocate(c call, o *file) Errno {
	if max(c.args[1], c.args[2]) > maxSize {
		return errFbig
	}
	return c.resize(o.node, max(o.size, c.args[1]+c.args[2]))
}

// readDir fills the buffer, and may cut the last entry. A cookie is a place, so it stays valid while entries are removed.
func readDir(c call, o *file) Errno {
	if !o.isDir() {
		return errNotdir
	}
	if o.node == c.root { // Python looks for modules there, and would take /tmp for a package
		return errAcces
	}
	b, ok := c.memory.Read(uint32(c.args[1]), uint32(c.args[2]))
	if !ok {
		return errFault
	}
	used := 0
	for _, n := range o.inOrder[o.index(c.args[3]):] {
		used += copy(b[used:], append(words(n.place+1, n.inode, uint64(len(n.name))|n.kind()<<32), n.name...))
		if used == len(b) {
			break
		}
	}
	return c.put(4, le.AppendUint32(nil, uint32(used)))
}

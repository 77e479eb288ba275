package engine

import (
	"io/fs"
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// files has the /tmp and the granted folders of an instance.
type files struct {
	memory  *linearMemory
	started *tmpfs.FS // the files as the start left them, or nil; each message begins with these files
	current *tmpfs.FS // the files of the current message; nil until the guest first uses a file
	lastFD  uint32    // the highest descriptor that earlier messages have used

	disk    *folders.Disk // the open files in granted folders; made with current, and kept as long as the guest's memory
	inImage bool          // a snapshot shares the open files of started, so the instance must not close them

	startLocks int          // how many file locks the start of a worker instance has kept
	umask      *fs.FileMode // what earlier messages have set, or nil; it holds on if messages share the guest's memory
}

// discardChanges drops what a message has done to the files. It reports whether the files of the start still fit below the
// memory limit: the message may have deleted them, and grown its memory instead.
func (f *files) discardChanges() bool {
	if f.current == nil {
		return true
	}
	f.lastFD = f.current.Leave()
	f.umask = f.current.Umask()
	f.current = nil
	return f.memory.holdFiles(f.started.Size())
}

// filesOwner is a Call as its file system sees it. It implements tmpfs.Owner.
type filesOwner Call

func (o *filesOwner) Hold(total uint64) bool { return o.run.files.memory.holdFiles(total) }
func (o *filesOwner) Now() int64             { return o.run.recording.walltime() }

func (o *filesOwner) Refused(answer, why string) {
	o.run.refusals.explain(answer, why)
	if answer == tmpfs.NoSpace {
		o.run.refusals.note(capability.Refusal{Class: capability.OverLimit, Why: why})
	}
}

// wasiWithFiles returns the host's functions of WASI. Calls with the descriptor of a file go to tmpfs.
func wasiWithFiles() []hostFunc {
	all := slices.Concat(wasiFuncs, wasiEnvFuncs)
	for _, fn := range tmpfs.PathFuncs {
		all = append(all, fileFunc(fn))
	}
	for _, fn := range tmpfs.FileFuncs {
		f := fileFunc(fn)
		other := streamFuncs[fn.Name]
		file := f.call
		f.call = func(c *Call, mod api.Module, stack []uint64) {
			if tmpfs.IsFile(uint32(stack[0])) {
				file(c, mod, stack)
			} else {
				other(c, mod, stack)
			}
		}
		all = append(all, f)
	}
	return all
}

func fileFunc(fn tmpfs.Func) hostFunc {
	var params []api.ValueType
	for _, letter := range fn.Params {
		params = append(params, map[rune]api.ValueType{'i': i32, 'I': i64}[letter])
	}
	return hostFunc{fn.Name, params, []api.ValueType{i32}, func(c *Call, mod api.Module, stack []uint64) {
		fail(stack, errno(fn.Call(currentFiles(c), mod.Memory(), stack)))
	}}
}

// currentFiles returns the files of the run, and makes them when the guest first uses one.
func currentFiles(c *Call) *tmpfs.FS {
	c.run.watchdog.check()
	if c.run.m.folders != nil { // the disk may be slow
		c.run.processor.releaseTurn()
	}
	f := c.run.files
	if f.current != nil {
		return f.current
	}
	if !c.run.m.kind.SharesMemory { // a run that is repeated must get the same descriptors
		f.lastFD = 0
		if inst := c.run.instance; inst != nil && inst.snapshot != nil {
			f.lastFD = inst.snapshot.lastFD
		}
	}
	f.current = tmpfs.New((*filesOwner)(c), f.started, f.lastFD)
	if f.umask != nil && c.run.m.kind.SharesMemory {
		f.current.SetUmask(*f.umask)
	}
	f.mount(c.run.m.folders)
	return f.current
}

// firstFileError is the result of the call "file" from which the error numbers of WASI count downwards.
const firstFileError = -100

// controlFile handles the call "file", and returns the result of call_start.
func controlFile(c *Call, path, request []byte, fd uint32) int32 {
	answer, e := currentFiles(c).Control(request, path, fd)
	if e != 0 {
		return firstFileError - int32(e)
	}
	return answer
}

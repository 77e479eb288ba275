package engine

import (
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/folders"
)

// files has the /tmp and the granted folders of an instance.
type files struct {
	memory  *linearMemory
	started *tmpfs.FS // the files as the start left them, or nil; each message begins with these files
	current *tmpfs.FS // the files of the current message; nil until the guest first uses a file
	lastFD  uint32    // the highest descriptor that earlier messages have used

	disk    *folders.Disk // the open files in granted folders; made with current, and kept as long as the guest's memory
	inImage bool          // a snapshot shares the open files of started, so the instance must not close them
}

// discardChanges drops what a message has done to the files. It reports whether the files of the start still fit below the
// memory limit: the message may have deleted them, and grown its memory instead.
func (f *files) discardChanges() bool {
	if f.current == nil {
		return true
	}
	f.lastFD = f.current.Leave()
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
		c.run.watchdog.check()
		f := c.run.files
		if f.current == nil {
			if !c.run.m.kind.SharesMemory { // a run that is repeated must get the same descriptors
				f.lastFD = 0
				if inst := c.run.instance; inst != nil && inst.snapshot != nil {
					f.lastFD = inst.snapshot.lastFD
				}
			}
			f.current = tmpfs.New((*filesOwner)(c), f.started, f.lastFD)
			f.mount(c.run.m.folders)
		}
		fail(stack, errno(fn.Call(f.current, mod.Memory(), stack)))
	}}
}

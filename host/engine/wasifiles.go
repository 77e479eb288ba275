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
	started *tmpfs.FS // as the start left it, or nil; each message begins with that
	current *tmpfs.FS // made when the guest first uses it
	lastFD  uint32

	disk   *folders.Disk // made with current; it lasts as long as the guest's memory
	imaged bool          // an image shares the open files of started
}

// end drops what a message has done. It reports whether the files of the start still fit into the memory, which may have
// grown in their place.
func (f *files) end() bool {
	if f.current == nil {
		return true
	}
	f.lastFD = f.current.Leave()
	f.current = nil
	return f.memory.holdFiles(f.started.Size())
}

// filesOwner is a Call as a tmpfs.Owner.
type filesOwner Call

func (o *filesOwner) Hold(total uint64) bool { return o.run.files.memory.holdFiles(total) }
func (o *filesOwner) Now() int64             { return (*Call)(o).walltime() }

func (o *filesOwner) Refused(answer, why string) {
	o.run.refusal = refusal{answer, why}
	if answer == tmpfs.NoSpace {
		(*Call)(o).refused(capability.Refusal{Class: capability.OverLimit, Why: why})
	}
}

// wasiWithFiles returns the host's functions of WASI. Calls with the descriptor of a file go to tmpfs.
func wasiWithFiles() []hostFunc {
	all := slices.Concat(wasiFuncs, wasiEnvFuncs)
	for _, fn := range tmpfs.PathFuncs {
		all = append(all, fileFunc(fn))
	}
	for _, fn := range tmpfs.FileFuncs {
		f, other := fileFunc(fn), streamFuncs[fn.Name]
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
		c.check()
		f := c.run.files
		if f.current == nil {
			if !c.run.m.reuse { // a run that is repeated must get the same descriptors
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

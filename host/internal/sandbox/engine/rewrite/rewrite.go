// Package rewrite reads core WebAssembly modules, and edits them before they are compiled. It is the only
// package that reads WebAssembly's binary format. The edits have six purposes:
//
//   - Flatten makes a core module of a component.
//   - Custom sections are removed.
//   - Optimize makes the code faster under wazero, above all that of Go.
//   - Counters are added, so that a host can stop a guest that never returns. Compiled guest code cannot be
//     preempted, so it has to call the host regularly.
//   - The state of instances becomes accessible to the host, so that one start serves many messages.
//   - Meter avoids faults of wazero's compiler: see remainder.go, select.go and isolate.go.
//
// # Yields
//
// Every loop head and the entry of most functions charges a counter. When the counter is used up, the guest calls
// the import YieldModule.YieldName. A charge is 1, plus 1 for each 16 instructions that the loop's body or the
// function can run before the next charge. So there are at most about 16 times Options.Every instructions between
// two yields, in any module. That takes milliseconds, even if each instruction waits for memory. The entry of a
// function that is short outside its loops is not charged: these instructions count for its callers. Every
// recursion keeps a charge, and a call of an import counts as 128 instructions. The loop of an interpreter has
// more charges within its long cases, so that short ones pay less.
//
// A few instructions work on up to the whole memory or table: memory.fill, memory.copy, memory.init, and their
// counterparts for tables. They charge 1 more for each 512 bytes or entries, so a yield comes after about
// Options.Every times 512 of them. A memory.fill or memory.copy of more than a megabyte is split into
// portions, with a yield before each portion.
//
// # Depth
//
// Options.MaxDepth limits nested calls. Endless recursion then ends with a cause that the host knows, and
// before the engine's own stack has grown by a hundred megabytes. Every function that calls others, except
// small ones without loops, keeps its depth in a local. It writes the depth to a global before each call, so nothing has to be
// undone on the many ways out of a function. Exported functions get a wrapper that restores the depth for the
// next call from outside. If the depth is exceeded, the guest calls the import YieldModule.DepthName, which
// must not return.
//
// # State
//
// The state of an instance consists of its memory, its mutable globals, its tables, and the segments that it
// dropped. Options.ExportGlobals exports what a host cannot access otherwise: the mutable globals, and
// AlteredName, which shows whether the instance changed a table or dropped a segment. An instance whose memory
// has not grown and that altered nothing is restored exactly by writing its memory and its globals.
// Module.Facts lists the globals. It also lists the reasons why restoring is impossible for a module: state
// that is imported, or that no host can write, such as references and vectors.
//
// The yield counter is not part of the state. It only decides when the next yield comes, and a guest cannot
// read it. The depth is 0 between calls, except after a call that an error or an exit unwound. If the host
// keeps such an instance, it must set CallsName to 0.
//
// Options.Detach makes it possible to create an instance in the state of another one. It removes the data
// segments and the start function, so that one compiled module serves both the first start and all later
// instances. The host writes either Facts.Data or a memory image into the memory, grows it, and sets the
// globals. Tables are in their first state, so the state of an instance may only be copied while its
// AlteredName is 0.
//
// # Trust
//
// The input may be hostile. The reader rejects everything that a later decoder could read in another way, every
// count that is larger than the bytes allow, and every index out of range: with one more global or local, a
// guest could reach the counters. Guests may not use the names that the host imports and exports. The size of
// tables is limited too, because the limit of the linear memory does not include them.
package rewrite

import "errors"

// The imports that the counters call, both of type () -> (). A module that itself imports from YieldModule is
// refused.
const (
	YieldModule = "guesthand_host"
	// YieldName is called after every Options.Every charges. To stop the guest, it must panic.
	YieldName = "yield"
	// DepthName is imported only if Options.MaxDepth is set. It must panic; if it returns, the guest traps.
	DepthName = "depth"
)

// HashName is imported from YieldModule if Options.Hashes is set. It does the work of a block function of Go. Its
// three i32 parameters are a crypto.Hash, the address of the round constants, and the address of the block
// function's arguments. It returns the i32 1, or 0 if the guest must do the work.
const HashName = "hash"

// The names that Meter exports in addition to the guest's own exports. A module that uses a name with
// ReservedPrefix is refused.
const (
	ReservedPrefix = YieldModule + "."
	// AlteredName is an i32 global, exported with Options.ExportGlobals if Facts.Alters. It is 0 until the
	// instance changes a table or drops a segment.
	AlteredName = ReservedPrefix + "altered"
	// CallsName is an i32 global, exported with Options.ExportGlobals if there is a MaxDepth. It holds the
	// depth of calls. The host must set it to 0 after a call was unwound.
	CallsName = ReservedPrefix + "calls"
	// StartName is the start function, () -> (), exported with Options.Detach if Facts.Start.
	StartName = ReservedPrefix + "start"
)

// DefaultEvery is the number of charges between two yields. The tightest loop takes about a nanosecond per
// charge and a yield about 50 ns, so yields cost about 1 %.
const DefaultEvery = 5000

// MaxTable is the number of entries that a module's tables may have together. An entry costs the host 8 bytes
// outside the linear memory's limit. A table.grow beyond a table's share returns -1.
const MaxTable = 1 << 20

var (
	// ErrUnknown means that the module contains something that this package does not know, such as a newer
	// proposal. The error names the construct and its offset.
	ErrUnknown = errors.New("not understood")
	// ErrMalformed means that the module is not valid, or exceeds a limit of this package. No engine should
	// read it.
	ErrMalformed = errors.New("malformed module")
	// ErrInexact means that the state of the module's instances cannot be kept exactly. Facts lists the
	// reasons.
	ErrInexact = errors.New("state cannot be kept exactly")
)

// FeatureError means that the module uses a proposal that the engine does not support. It wraps ErrUnknown.
type FeatureError struct {
	Name string // in the plural: "tail calls"
}

func (e *FeatureError) Error() string { return "WebAssembly's " + e.Name + " are not supported" }
func (e *FeatureError) Unwrap() error { return ErrUnknown }

// Options says what Meter adds. With the zero value it yields after every DefaultEvery charges, and does not
// limit the depth.
type Options struct {
	// Every is the number of charges between two yields.
	Every int32
	// MaxDepth is the number of nested calls; 0 means no limit. Functions that call no others, or only small
	// functions that call no others, are not counted.
	MaxDepth int32
	// ExportGlobals exports the mutable globals that Facts lists, and AlteredName if Facts.Alters.
	ExportGlobals bool
	// Detach removes the data segments and the start function. The host then either writes Facts.Data into the
	// memory and calls StartName, or writes the memory of an instance that was started before. Meter fails with
	// ErrInexact if there are reasons in Facts.NoDetach.
	Detach bool
	// LazyTable is the number of entries from which a table is filled lazily; 0 means never. An instance then gets each
	// entry when it first calls through it, instead of thousands of them when it is made. The guest cannot tell the
	// difference, so the filled entries are not part of its state.
	LazyTable int
	// Hashes imports HashName in place of the module's last function. Apply says whether to set it.
	Hashes bool
}

func (o Options) withDefaults() Options {
	if o.Every <= 0 {
		o.Every = DefaultEvery
	}
	o.MaxDepth = max(o.MaxDepth, 0)
	return o
}

// Strip returns the module without its custom sections, and the sections by name. If several have the same
// name, it returns the first. A module without custom sections is returned unchanged. The results may share
// memory with wasm.
func Strip(wasm []byte) (core []byte, sections map[string][]byte, err error) {
	secs, err := split(wasm)
	if err != nil {
		return nil, nil, err
	}
	custom := 0
	for _, s := range secs {
		if s.id == secCustom {
			custom++
		}
	}
	if custom == 0 {
		return wasm, map[string][]byte{}, nil
	}
	end := len(Header)
	for ; secs[0].id != secCustom; secs = secs[1:] {
		end += len(secs[0].raw)
	}
	core = wasm[:end:end] // it is only copied if a custom section comes before others
	if len(secs) > custom {
		core = append(make([]byte, 0, len(wasm)), core...)
	}
	sections = make(map[string][]byte, custom)
	for _, s := range secs {
		if s.id != secCustom {
			core = append(core, s.raw...)
			continue
		}
		r := s.reader()
		name := r.name() // split has checked it
		if _, dup := sections[name]; !dup {
			sections[name] = r.rest()
		}
	}
	return core, sections, nil
}

// Code returns the parts of a core module on which the compiler works: everything but the data segments. Versions of a
// module that differ only in constants have the same code.
func Code(core []byte) [][]byte {
	secs, err := split(core)
	if err != nil { // the module cannot be compiled
		return [][]byte{core}
	}
	var parts [][]byte
	for _, s := range secs {
		if s.id != secData {
			parts = append(parts, s.raw)
		}
	}
	return parts
}

// Meter returns the module with counters for yields and, if Options ask for it, for the depth of calls. Custom
// sections are left out, because their indices and offsets no longer hold. The only error is ErrInexact, for
// Options.Detach.
func (m *Module) Meter(o Options) ([]byte, error) {
	p, err := newPlan(m, o.withDefaults())
	if err != nil {
		return nil, err
	}
	return p.encode(), nil
}

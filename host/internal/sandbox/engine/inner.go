package engine

import (
	"cmp"
	"context"
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func (e *Engine) innerLoader() inner.Loader {
	return inner.Loader{Codes: e.codes, Compilers: e.compilers}
}

// innerFuncs has the one function that inner modules import. Through it, an inner module calls back into the script.
var innerFuncs = []hostFunc{{
	name:    rewrite.InnerBack,
	params:  slices.Repeat([]api.ValueType{i64}, rewrite.InnerSlots),
	results: slices.Repeat([]api.ValueType{i64}, rewrite.InnerResults),
	call:    func(c *Call, mod api.Module, stack []uint64) { c.run.siblings().Back((*innerRun)(c), mod, stack) },
}}

// innerCall handles the call "inner", with which a script runs a WebAssembly module that it carries. A call with an empty
// frame only tells the guest that this host supports inner modules.
func innerCall(c *Call, guest api.Module, module uint64, frame, size uint32) int32 {
	switch {
	case c.run.m.program.code.Machine.ClosesOnDone: // wazero could free the shared memory while an inner module runs
		return abi.ErrMalformed
	case size == 0:
		return inner.Returned
	case size != inner.FrameSize:
		return abi.ErrMalformed
	}
	inst := c.run.guestInstance()
	if inst.siblings == nil {
		inst.siblings = inner.NewSet(guest, c.run.m.program.inner)
	}
	return inst.siblings.Call((*innerRun)(c), module, frame)
}

// guestInstance returns the instance whose code runs, also while it starts.
func (r *run) guestInstance() *instance { return cmp.Or(r.instance, r.unstarted) }

// siblings returns the instances of the guest's inner modules. It returns nil unless the guest has called an inner module.
func (r *run) siblings() *inner.Set {
	if inst := r.guestInstance(); inst != nil {
		return inst.siblings
	}
	return nil
}

// innerRun is a Call as inner modules see it. It implements inner.Run.
type innerRun Call

func (r *innerRun) Context() context.Context { return (*Call)(r) }
func (r *innerRun) Yield()                   { r.run.watchdog.yield() }

func (r *innerRun) Fail(err error) {
	trap := r.run.m.program.describeTrap(err)
	if !r.run.ending.forced {
		r.run.ending.trap.Unreachable = trap.Unreachable // the stack would have the names of the wrong module
	}
	(*Call)(r).abort(abi.Trap, trap.Text)
}

func (r *innerRun) Hold(total uint64) {
	c := (*Call)(r)
	if !c.run.guestInstance().memory.holdInner(total) { // the memory has noted whether the limit or the budget was the cause
		c.abort(abi.Trap, "trap: no memory for an inner module")
	}
}

package engine

import (
	"cmp"
	"context"
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/inner"
	"github.com/guesthand/guesthand/host/engine/rewrite"
)

func (e *Engine) innerLoader() inner.Loader {
	return inner.Loader{Codes: e.codes, Compilers: e.compilers}
}

// innerFuncs is the import of inner modules.
var innerFuncs = []hostFunc{{
	name:    rewrite.InnerBack,
	params:  slices.Repeat([]api.ValueType{i64}, rewrite.InnerSlots),
	results: slices.Repeat([]api.ValueType{i64}, rewrite.InnerResults),
	call:    func(c *Call, mod api.Module, stack []uint64) { c.siblings().Back((*innerRun)(c), mod, stack) },
}}

// innerCall is the call "inner". Without a frame, it only tells the guest that this host has the call.
func (c *Call) innerCall(guest api.Module, module uint64, frame, size uint32) int32 {
	switch {
	case c.run.m.code.Machine.ClosesOnDone: // its memory could be freed while a sibling runs
		return abi.ErrMalformed
	case size == 0:
		return inner.Returned
	case size != inner.FrameSize:
		return abi.ErrMalformed
	}
	inst := c.guestInstance()
	if inst.siblings == nil {
		inst.siblings = inner.NewSet(guest, c.run.m.inner)
	}
	return inst.siblings.Call((*innerRun)(c), module, frame)
}

// guestInstance returns the instance whose code runs, also while it starts.
func (c *Call) guestInstance() *instance { return cmp.Or(c.run.instance, c.run.unstarted) }

// siblings returns nil unless the guest has called an inner module.
func (c *Call) siblings() *inner.Set {
	if inst := c.guestInstance(); inst != nil {
		return inst.siblings
	}
	return nil
}

// innerRun is the inner.Run of a Call.
type innerRun Call

func (r *innerRun) Context() context.Context { return (*Call)(r) }
func (r *innerRun) Yield()                   { (*Call)(r).yield() }

func (r *innerRun) Fail(err error) {
	text, _ := r.run.m.trapText(err)
	(*Call)(r).abort(abi.Trap, text)
}

func (r *innerRun) Hold(total uint64) {
	c := (*Call)(r)
	if !c.guestInstance().memory.holdSiblings(total) { // the memory has noted whether the limit or the budget was the cause
		c.abort(abi.Trap, "trap: no memory for an inner module")
	}
}

// holdSiblings is Claim for what inner modules take on the host's heap.
func (l *linearMemory) holdSiblings(size uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.claim(l.beside - l.inner + size) {
		return false
	}
	l.inner = size
	return true
}

package engine

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/builtin"
)

// Observer is told of each call that a run really makes.
type Observer interface {
	// Called may be called by several goroutines at once, but by none after Run has returned. It must not keep call, or read
	// its Header and Body. call has an Answer unless there is an error.
	Called(capability string, call *OutsideCall, began time.Time, err error)
}

// Seat is a message's share of what its handler uses together with others, such as a database.
type Seat = capability.Seat

// StandIn answers calls in place of the outside, also if the handler lacks the grant.
type StandIn interface {
	// Has reports whether the stand-in takes the calls of a capability.
	Has(capability string) bool
	// Answer may be called concurrently.
	Answer(capability string, call *OutsideCall) (Answer, error)
}

// Capabilities returns the names of the capabilities whose calls have answers, and for each the errors that a StandIn can
// return.
func Capabilities() map[string][]error {
	all := map[string][]error{}
	for _, k := range builtin.All {
		if slices.ContainsFunc(k.Ops, func(op *capability.Op) bool { return op.Taped() }) {
			all[k.Name] = k.Samples()
		}
	}
	return all
}

// Needs returns the keys of [handlers.JOB] that a module needs. imports are its ModuleInfo.Imports. script is its source,
// or nil. Compilers drop functions that are never called, so an import shows a need. The runtimes of scripts import
// everything, so for scripts a word in the source decides.
func Needs(imports []string, wasm, script []byte) []string {
	keys := []string{}
	for _, k := range builtin.All {
		named := func(text []byte, quote string) bool {
			return slices.ContainsFunc(k.Ops, func(op *capability.Op) bool {
				return op.Name != "" && bytes.Contains(text, []byte(quote+op.Name+quote))
			})
		}
		var uses bool
		if script != nil {
			uses = named(script, `"`) || named(script, "'") || named(script, "`") ||
				k.Words != "" && regexp.MustCompile(k.Words).Match(script)
		} else {
			uses = slices.ContainsFunc(imports, func(name string) bool { return ownerOf(name) == k }) ||
				slices.Contains(imports, abi.Module+".call_start") && named(wasm, "")
		}
		if uses && k.Key != "" {
			keys = append(keys, k.Key)
		}
	}
	return keys
}

// ownerOf returns the capability that an import belongs to, or nil.
func ownerOf(name string) *capability.Kind {
	for _, k := range builtin.All {
		if slices.ContainsFunc(k.Imports, func(im capability.Import) bool { return name == abi.Module+"."+im.Name }) {
			return k
		}
	}
	return ownerInExtism[name]
}

// observe reports a call that was made.
func (c *Call) observe(x *exchange, began time.Time) {
	err := c.run.m.scrub.Err(x.Err)  // it may quote the other side, and spans show it
	if w := c.run.worker; w != nil { // the call may outlast its message
		w.mu.Lock()
		defer w.mu.Unlock()
	}
	if c.Observer != nil && x.Op.Taped() {
		c.Observer.Called(x.Kind.Name, &x.Call, began, err)
	}
	c.observeReleased(x, began, err)
}

// capabilityFuncs returns the functions of guesthand_v1 through which guests reach capabilities.
func capabilityFuncs() []hostFunc {
	funcs := []hostFunc{
		{"call_start", []api.ValueType{i32, i32, i32, i32, i32, i32, i64}, []api.ValueType{i32}, callStart},
		{"call_wait", []api.ValueType{i32, i32, i32}, []api.ValueType{i32}, callWait},
	}
	for _, k := range builtin.All {
		for _, im := range k.Imports {
			params := slices.Repeat([]api.ValueType{i32}, im.Params)
			if im.Time {
				params = append(params, i64)
			}
			funcs = append(funcs, hostFunc{im.Name, params, []api.ValueType{i32}, func(c *Call, mod api.Module, stack []uint64) {
				c.run.caller, c.run.called = mod, im.Name
				result(stack, im.Func(c.session(k), stack))
			}})
		}
	}
	return funcs
}

// callStart begins a call of any capability, and returns its id.
func callStart(c *Call, mod api.Module, stack []uint64) {
	name := c.slice(mod, "call_start", stack[0], stack[1])
	target := c.slice(mod, "call_start", stack[2], stack[3])
	body := c.slice(mod, "call_start", stack[4], stack[5])
	switch string(name) {
	case "inner":
		result(stack, c.innerCall(mod, stack[6], uint32(stack[4]), uint32(stack[5])))
		return
	case "compute":
		result(stack, c.compute(target, body))
		return
	case "run_strict":
		c.run.strict = !c.run.starting
		result(stack, noticeID)
		return
	case "run_keep_sends":
		c.run.keepSends = !c.run.starting
		result(stack, noticeID)
		return
	case "run_side":
		result(stack, c.takeSide(target))
		return
	case "run_progress":
		result(stack, c.takeProgress(target, body))
		return
	case "run_sync":
		result(stack, c.syncFile(uint32(stack[6])))
		return
	case "run_refused":
		result(stack, c.guestRefused(target, body))
		return
	}
	if len(name) == 0 || len(name)+len(target) > capability.MaxHead {
		c.run.refusal = refusal{"malformed", "a call needs a name, which has at most " + sizeText(capability.MaxHead) + " with its target"}
		result(stack, abi.ErrMalformed)
		return
	}
	c.charge(len(name))
	k, op := builtin.Named(string(name))
	if op == nil {
		c.run.refusal = refusal{"malformed", fmt.Sprintf("this host has no call %.100q; a newer one may", name)}
		result(stack, abi.ErrMalformed)
		return
	}
	call := capability.Call{Name: op.Name, Target: string(target), Body: body, TTL: capability.Milliseconds(int64(stack[6]))}
	id, err := (*runner)(c).Start(k, op, call)
	if result(stack, int32(id)); err != nil {
		result(stack, k.Known(err).Code)
	}
}

// callWait waits for the answer to a call, copies as much as fits, and returns its full size. The guest can ask again until
// it waits for another call.
func callWait(c *Call, mod api.Module, stack []uint64) {
	id, dst := uint32(stack[0]), c.slice(mod, "call_wait", stack[1], stack[2])
	if id == computeID && c.run.computing != nil {
		result(stack, c.run.computing.fill(dst))
		return
	}
	if id == noticeID {
		result(stack, 0)
		return
	}
	if x := c.openCall(id); x != nil && x.Op.Name != "" { // others have answers of their own form
		c.run.waited = (*runner)(c).Wait(x.Kind, id, c.run.waited)
	}
	if c.run.waited == nil || c.run.waited.ID != id {
		result(stack, abi.ErrAbsent)
		return
	}
	c.charge(len(dst))
	result(stack, c.run.waited.Fill(dst))
}

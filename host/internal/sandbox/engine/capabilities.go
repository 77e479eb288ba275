package engine

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Observer is told of each call that a run really makes.
type Observer interface {
	// Called may be called by several goroutines at once, but by none after Run has returned. It must not keep the
	// argument call, or read its Header and Body. That argument has an Answer unless err is set.
	Called(capability string, call *OutsideCall, began time.Time, err error)
}

// Seat is a message's lease on a resource that several handlers share, such as a connection to a database.
type Seat = capability.Seat

// StandIn answers a run's calls in place of real servers, as in a test. It does so even if the handler lacks the grant.
type StandIn interface {
	// Has reports whether the stand-in takes the calls of a capability.
	Has(capability string) bool
	// Answer may be called concurrently.
	Answer(capability string, call *OutsideCall) (Answer, error)
}

// Capabilities lists the capabilities whose calls a StandIn can answer in place of the outside world. For each name, it has
// the errors that the StandIn may return.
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
	keys, isGo := []string{}, script == nil && bytes.Contains(wasm, []byte("runtime.goexit"))
	for _, k := range builtin.All {
		named := func(text []byte, quote string) bool {
			return slices.ContainsFunc(k.Ops, func(op *capability.Op) bool {
				name := quote + op.Name + quote
				if op.Name == k.Name && (script != nil || isGo) { // many packages have a word such as sql
					name = "call(" + name
				}
				return op.Name != "" && bytes.Contains(text, []byte(name))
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
				c.run.calls.caller = mod
				c.run.calls.importName = im.Name
				result(stack, im.Func(c.run.calls.session(k), stack))
			}})
		}
	}
	return funcs
}

// callStart begins a call of any capability, and returns the call's id. It also handles the few calls that the engine
// answers itself.
func callStart(c *Call, mod api.Module, stack []uint64) {
	name := c.slice(mod, "call_start", stack[0], stack[1])
	target := c.slice(mod, "call_start", stack[2], stack[3])
	body := c.slice(mod, "call_start", stack[4], stack[5])
	switch string(name) {
	case "inner":
		result(stack, innerCall(c, mod, stack[6], uint32(stack[4]), uint32(stack[5])))
		return
	case "compute":
		result(stack, compute(c, target, body))
		return
	case "file":
		result(stack, controlFile(c, target, body, uint32(stack[6])))
		return
	case "run_strict":
		c.run.refusals.strict = !c.run.starting
		result(stack, noticeID)
		return
	case "run_keep_sends":
		c.run.output.keepSends = !c.run.starting
		result(stack, noticeID)
		return
	case "run_declare":
		result(stack, c.run.m.declared.add(target, body))
		return
	case "run_side":
		result(stack, setSide(c, target))
		return
	case "run_worn":
		result(stack, noteWorn(c, body))
		return
	case "run_progress":
		result(stack, reportProgress(c, target, body))
		return
	case "run_sync":
		result(stack, syncFile(c, uint32(stack[6])))
		return
	case "run_describe":
		result(stack, describeProgram(c, body))
		return
	case "run_refused":
		result(stack, c.run.refusals.noteFromGuest(target, body))
		return
	}
	if len(name) == 0 || len(name)+len(target) > capability.MaxHead {
		c.run.refusals.explain(malformed, "a call needs a name, which has at most "+sizeText(capability.MaxHead)+" with its target")
		result(stack, abi.ErrMalformed)
		return
	}
	c.run.watchdog.charge(len(name))
	k, op := builtin.Named(string(name))
	if op == nil {
		c.run.refusals.explain(malformed, fmt.Sprintf("this host has no call %.100q; a newer one may", name))
		result(stack, abi.ErrMalformed)
		return
	}
	call := capability.Call{Name: op.Name, Target: string(target), Body: body, TTL: capability.Milliseconds(int64(stack[6]))}
	id, err := (*capabilityRun)(c).Start(k, op, call)
	if err != nil {
		result(stack, k.Known(err).Code)
		return
	}
	result(stack, int32(id))
}

// noticeID is the id of every call whose name begins with "run_". Such a call only tells the host something, and has no
// answer. Like computeID, this id never appears in a journal.
const noticeID = 2

// sides are the targets of "run_side".
var sides = map[string]capability.Side{
	"":           capability.UnknownSide,
	"message":    capability.ForMessage,
	"background": capability.InBackground,
}

// setSide handles "run_side", with which a guest says for whom it makes its next calls. It returns the result of call_start.
func setSide(c *Call, target []byte) int32 {
	c.run.watchdog.charge(len(target))
	side, ok := sides[string(target)]
	if !ok || !c.run.scope.setSide(side) {
		c.run.refusals.explain(malformed, "run_side is for worker instances, and its target is message, background or empty")
		return abi.ErrMalformed
	}
	return noticeID
}

// callWait waits for the answer to a call, copies as much as fits, and returns its full size. The guest can
// read the same answer again, with a larger buffer, until it waits for another call.
func callWait(c *Call, mod api.Module, stack []uint64) {
	id := uint32(stack[0])
	dst := c.slice(mod, "call_wait", stack[1], stack[2])
	if id == computeID && c.run.calls.computing != nil {
		result(stack, c.run.calls.computing.fill(dst))
		return
	}
	if id == noticeID {
		result(stack, 0)
		return
	}
	// The answers of an Op without a name have another format, and are read through the capability's own imports.
	if x := c.run.calls.find(id); x != nil && x.Op.Name != "" {
		c.run.calls.lastWaited = (*capabilityRun)(c).Wait(x.Kind, id, c.run.calls.lastWaited)
	}
	if c.run.calls.lastWaited == nil || c.run.calls.lastWaited.ID != id {
		result(stack, abi.ErrAbsent)
		return
	}
	c.run.watchdog.charge(len(dst))
	result(stack, c.run.calls.lastWaited.Fill(dst))
}

// Package inner runs the WebAssembly modules that a guest carries. It is part of the sandbox: it trusts neither the
// guest nor these modules. abi/INNER.md has the protocol, and rewrite.CheckInner checks a module's form.
//
// An inner module runs as a sibling of the guest, and has no state. With each call the guest says where in its own
// memory the sibling's memory and globals are. So images, the memory limit and journals cover them by themselves.
package inner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/sys"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/peek"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// BackExport is the guest's function that serves the import of its inner modules.
const BackExport = "guesthand_inner_back"

// How a call has ended.
const (
	Returned = iota // the slots have the results
	Trapped         // the slots have a text
	Threw           // BackExport has asked to unwind the call
)

const (
	// MaxNesting is the number of calls of inner modules that can be within each other.
	MaxNesting = 200
	// Between calls, only keptLevels levels keep their stacks, and only those up to keptStack bytes.
	keptLevels = 4
	keptStack  = 256 << 10
	// yieldEvery is the number of crossings between two yields. A crossing costs the host more than the guest's
	// counters assume.
	yieldEvery = 256
	overflow   = "stack overflow"
)

// These unwind a sibling. wazero passes an ExitError through unchanged, and no guest can make these values.
var (
	errThrew = sys.NewExitError(1)
	errDeep  = sys.NewExitError(2)
)

// Run is the run in which a call is made. A method ends the run by a panic with an ExitError.
type Run interface {
	// Context is for the calls of functions.
	Context() context.Context
	// Yield ends the run if its time is over.
	Yield()
	// Hold says how many bytes the Set takes on the host's heap. It ends the run if that is too much.
	Hold(total uint64)
	// Fail ends the run. If it has been ended before, the first cause stands.
	Fail(err error)
}

// Set has the siblings of one guest. One goroutine uses it at a time.
type Set struct {
	guest     api.Module
	modules   []Module
	siblings  []*sibling // by number; each is nil before its first call
	levels    []*level
	depth     int    // the number of levels in use
	held      uint64 // bytes, for siblings and stacks
	crossings uint
}

// level is one of the nested calls. A function of wazero cannot be entered twice, so each level has its own.
type level struct {
	frame
	enter, back function
	slots       [rewrite.InnerSlots]uint64
	inBack      bool // the sibling waits for BackExport, after which the frame is loaded again
}

// function has a stack on the host's heap.
type function struct {
	api.Function
	stack uint64 // its part of Set.held
}

// NewSet returns the Set of a guest that has a memory.
func NewSet(guest api.Module, modules []Module) *Set {
	return &Set{guest: guest, modules: modules, siblings: make([]*sibling, len(modules))}
}

// Call runs a module with the frame at an address of the guest's memory, and returns how that ended.
func (s *Set) Call(r Run, module uint64, at uint32) int32 {
	// The profiler runs the guest at a sibling's yields. A call from there could leave that sibling a smaller memory.
	if s.depth > 0 && !s.levels[s.depth-1].inBack {
		r.Fail(errors.New("while an inner module runs, another call may come only from " + BackExport))
	}
	l := s.level(s.sibling(r, module), at)
	must(r, l.load(l.slots[:]))
	err := error(errDeep)
	if s.depth < MaxNesting {
		err = s.enter(r, l)
	}
	s.trim(r, l)
	if err == nil {
		must(r, l.store(l.slots[:rewrite.InnerResults]))
		return Returned
	}
	text, trapped := trapText(err)
	if !trapped && err != errThrew { // a deadline, a limit or a crash of the guest, which it must not catch
		r.Fail(err)
	}
	r.Yield() // unwinding is slow
	if !trapped {
		return Threw // the frame has had the globals since Back
	}
	must(r, l.storeText(text))
	return Trapped
}

func must(r Run, err error) {
	if err != nil {
		r.Fail(err)
	}
}

// trapText describes an error of the sibling's own code. wazero has no exported type for these.
func trapText(err error) (text string, trapped bool) {
	if err == errDeep {
		return overflow, true
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return strings.CutPrefix(line, "wasm error: ")
}

func (s *Set) sibling(r Run, n uint64) *sibling {
	if n >= uint64(len(s.modules)) {
		r.Fail(fmt.Errorf("there is no inner module %d", n))
	}
	if s.siblings[n] == nil {
		s.hold(r, s.held+s.modules[n].Cost)
		made, err := newSibling(r.Context(), s.modules[n])
		must(r, err)
		s.siblings[n] = made
		r.Yield()
	}
	return s.siblings[n]
}

// level prepares the first level that is not in use.
func (s *Set) level(to *sibling, at uint32) *level {
	if s.depth == len(s.levels) {
		s.levels = append(s.levels, &level{})
	}
	l := s.levels[s.depth]
	if l.sibling != to || l.enter.Function == nil {
		l.enter.Function = to.module.ExportedFunction(rewrite.InnerEnter)
	}
	l.frame = frame{guest: s.guest.Memory(), at: at, sibling: to}
	return l
}

func (s *Set) enter(r Run, l *level) error {
	s.cross(r)
	calls := l.sibling.calls.Get()
	s.depth++
	defer func() {
		s.depth--
		l.sibling.calls.Set(calls) // a call that was unwound has not done it
	}()
	err := l.enter.CallWithStack(r.Context(), l.slots[:])
	s.Measure(r)
	return err
}

// Back serves the import of a sibling. slots has its parameters, and gets its results.
func (s *Set) Back(r Run, caller api.Module, slots []uint64) {
	if !s.runs(caller) {
		r.Fail(errors.New("only inner modules may call " + rewrite.InnerImports))
	}
	l := s.levels[s.depth-1]
	if l.back.Function == nil {
		l.back.Function = s.backExport(r)
	}
	s.cross(r)
	must(r, l.store(slots[:rewrite.InnerSlots]))
	slots[0] = uint64(l.at)
	l.inBack = true
	err := l.back.CallWithStack(r.Context(), slots[:1])
	l.inBack = false
	must(r, err)
	if uint32(slots[0]) != Returned {
		panic(errThrew)
	}
	must(r, l.load(slots[:rewrite.InnerResults]))
}

func (s *Set) backExport(r Run) api.Function {
	f := s.guest.ExportedFunction(BackExport)
	i32 := []api.ValueType{api.ValueTypeI32}
	if f == nil || !slices.Equal(f.Definition().ParamTypes(), i32) || !slices.Equal(f.Definition().ResultTypes(), i32) {
		r.Fail(errors.New("the export " + BackExport + ": (i32) -> i32 is missing"))
	}
	return f
}

// TooDeep unwinds a caller that has exceeded the depth of calls, if it is a sibling. s may be nil.
func (s *Set) TooDeep(caller api.Module) {
	if s.runs(caller) {
		panic(errDeep)
	}
}

// runs reports whether a module is the sibling of the innermost call.
func (s *Set) runs(module api.Module) bool {
	return s != nil && s.depth > 0 && s.levels[s.depth-1].sibling.module == module
}

// cross comes before each call in either direction.
func (s *Set) cross(r Run) {
	s.Measure(r)
	s.crossings++
	if s.crossings%yieldEvery == 0 {
		r.Yield()
	}
}

// Measure counts the stacks of the innermost call, which are the only ones that can have grown. The host must call it
// at each yield. s may be nil.
func (s *Set) Measure(r Run) {
	if s != nil && s.depth > 0 {
		l := s.levels[s.depth-1]
		s.measure(r, &l.enter)
		s.measure(r, &l.back)
	}
}

func (s *Set) measure(r Run, f *function) {
	var size uint64
	if f.Function != nil {
		size = uint64(peek.StackSize(f.Function))
	}
	if size != f.stack {
		s.hold(r, s.held-f.stack+size)
		f.stack = size
	}
}

// trim gives up stacks after a call of the given level, so that they do not count against later messages.
func (s *Set) trim(r Run, l *level) {
	if l.enter.stack+l.back.stack > keptStack {
		s.dropStacks(r, l)
	}
	if s.depth == 0 && len(s.levels) > keptLevels {
		for _, deep := range s.levels[keptLevels:] {
			s.dropStacks(r, deep)
		}
		s.levels = slices.Delete(s.levels, keptLevels, len(s.levels))
	}
}

func (s *Set) dropStacks(r Run, l *level) {
	s.hold(r, s.held-l.enter.stack-l.back.stack)
	l.enter, l.back = function{}, function{}
}

func (s *Set) hold(r Run, total uint64) {
	r.Hold(total)
	s.held = total
}

// Close releases the siblings. No call may be running. s may be nil.
func (s *Set) Close() (err error) {
	if s == nil {
		return nil
	}
	for _, made := range s.siblings {
		if made != nil {
			err = errors.Join(err, made.module.Close(context.Background()))
		}
	}
	return err
}

package crash

import (
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Functions has what is needed to name the functions of a module.
type Functions struct {
	Outline *rewrite.Outline
	Names   []byte // the custom section "name"
	Shift   int    // the number of imports added before the module's own functions
}

// Trap describes a trap for the guest's author.
type Trap struct {
	// Text is one line with the kind of trap, and the guest's function in which it happened. If the module has names, the
	// line also names the caller, because the function itself often belongs to the language's library.
	Text string
	// Stack has the calls, innermost first. It is "" if the module has no names.
	Stack string
	// Unreachable is true if the guest has executed the instruction of that name.
	Unreachable bool

	calls  string // a line for each, innermost first
	caller string // see outsideCaller
	isZigs bool   // the stack is that of a module in Zig
}

// Describe turns wazero's error into a Trap. wazero exports no types for its traps, so Describe must parse the error's
// text. That text also contains two stack traces, which do not belong in an error text.
func (f Functions) Describe(err error) Trap {
	if err == nil {
		return Trap{Text: "trap"}
	}
	what, frames, _ := strings.Cut(err.Error(), "\nwasm stack trace:\n")
	what, _, _ = strings.Cut(what, "\n")
	what = strings.TrimSuffix(what, " (recovered by wazero)")
	if i := strings.Index(what, "wasm error: "); i >= 0 {
		what = what[i+len("wasm error: "):]
	}
	t := Trap{Text: "trap: " + what, Unreachable: what == "unreachable"}
	var calls []string
	for frame := range strings.Lines(frames) {
		name, added := f.frameName(frame)
		if !added && name != "" {
			calls = append(calls, name)
		}
	}
	t.calls = strings.Join(calls, "\n")
	all := len(calls)
	calls = withoutPanic(calls)
	own := ownCall(calls)
	t.caller = outsideCaller(calls)
	t.isZigs = own >= 0 && isZigs(calls[own], calls)
	if t.isZigs || (authorsCrate(calls) != "" && own >= 0) {
		t.caller = calls[own]
	}
	isPanic := len(calls) < all
	if len(calls) > 0 {
		t.Text += " in " + calls[0]
	}
	hasCaller := len(calls) > 1 && !isNumber(calls[0]) && !isNumber(calls[1])
	if hasCaller {
		t.Text += ", called by " + calls[1]
	}
	if hasCaller && own > 1 {
		t.Text += " at " + calls[own]
	}
	if isPanic || hasCaller {
		t.Stack = stackText(calls, own)
	}
	return t
}

// Site is for a trap in a function of the host. It returns the calls outside the language's library and the SDK, from the innermost to the author's. It is nil if the
// module has no names.
func (t Trap) Site() (site draws.Site) {
	calls := strings.Split(t.calls, "\n")[1:] // the first is the host's function
	own := -1
	if authorsCrate(calls) != "" || !strings.Contains(t.calls, "::") {
		own = ownCall(calls)
	}
	for i, name := range calls {
		switch crate := crateOf(name); {
		case i == own:
			return append(site, draws.Frame{Place: name})
		case crate != name && !strings.HasPrefix(crate, "wasi") && !ofRustsLibrary.MatchString(name) && !ofSDK.MatchString(name):
			site = append(site, draws.Frame{Package: crate, Place: name})
		}
	}
	return site
}

// Calls returns the module's own functions in the stack trace of wazero's error, innermost first and counted without imports.
func (f Functions) Calls(err error) (calls []int) {
	_, frames, _ := strings.Cut(err.Error(), "\nwasm stack trace:\n")
	for frame := range strings.Lines(frames) {
		number, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(frame), ".$"), "(")
		index, err := strconv.Atoi(number)
		index -= f.Outline.ImportedFunctions + f.Shift
		if err == nil && index >= 0 && index < f.Outline.Functions {
			calls = append(calls, index)
		}
	}
	return calls
}

// Locate returns the author's innermost function in the result of Calls as " at total", or "". It also returns Trap.Stack,
// without the functions that have no name.
func (f Functions) Locate(calls []int) (place, stack string) {
	var names []string
	for _, n := range calls {
		if name := rewrite.FunctionName(f.Names, uint32(n+f.Outline.ImportedFunctions)); name != "" {
			names = append(names, PlainName(name))
		}
	}
	own := ownCall(names)
	if own >= 0 {
		place = " at " + names[own]
	}
	return place, stackText(names, own)
}

// stackText shows maxFrames calls. If the author's call would not be among them, it leaves out calls of libraries.
func stackText(calls []string, own int) (stack string) {
	if own >= maxFrames {
		const inner = maxFrames / 2
		return stackText(calls[:inner], -1) + "  ...\n" + stackText(calls[own:min(len(calls), own+maxFrames-inner)], 0)
	}
	for _, name := range calls[:min(len(calls), maxFrames)] {
		stack += "  at " + name + "\n"
	}
	return stack
}

const numbered = "function "

// isNumber reports whether frameName found no name for a function.
func isNumber(name string) bool { return strings.HasPrefix(name, numbered) }

// frameName returns the function of a stack frame such as ".$12(i32)" or ".name()". The module was compiled
// without names, and the injected imports shifted the numbers. Functions that the rewriter added have no name.
func (f Functions) frameName(frame string) (name string, added bool) {
	frame = strings.TrimPrefix(strings.TrimSpace(frame), ".")
	if i := strings.IndexByte(frame, '('); i >= 0 {
		frame = frame[:i]
	}
	number, isNumber := strings.CutPrefix(frame, "$")
	if !isNumber {
		return frame, false
	}
	index, err := strconv.ParseUint(number, 10, 32)
	if err != nil {
		return "", false
	}
	// Imports that were added come after the module's own.
	imported := f.Outline.ImportedFunctions
	if index < uint64(imported+f.Shift) {
		return "", false
	}
	original := uint32(index) - uint32(f.Shift)
	if int(original) >= imported+f.Outline.Functions {
		return "", true
	}
	if name := rewrite.FunctionName(f.Names, original); name != "" {
		return PlainName(name), false
	}
	for _, ex := range f.Outline.Exports {
		if ex.Kind == rewrite.KindFunction && ex.Index == original {
			return ex.Name, false
		}
	}
	return numbered + strconv.FormatUint(uint64(original), 10), false
}

package profile

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/drivers"
)

// asyncStackExport is stackExport with the async functions that wait.
const asyncStackExport = "guesthand_async_stack"

// StackAfterEnd returns the calls in which the host has ended a script or a Go program, innermost first. It returns nil for
// other modules. calls are the functions that WebAssembly knew then, counted without imports. The search gives up at end.
// A script describes its stack itself, and call must enforce that end and the guest's other limits.
func StackAfterEnd(mod api.Module, guest api.Memory, calls []int, end time.Time, call func(api.Function) ([]uint64, error)) []Frame {
	if guest == nil || mod.IsClosed() {
		return nil
	}
	memory := func() data {
		all, _ := guest.Read(0, guest.Size()) // the range is right
		return all
	}
	if frames, ok := askScript(mod, guest, call); ok {
		return frames
	}
	globals, ok := mod.(experimental.InternalModule)
	if !ok || globals.NumGlobal() == 0 {
		return nil
	}
	t := findGoTable(memory()[:min(len(memory()), maxSearched)])
	if t == nil {
		return nil
	}
	running := t.running(memory(), globals.Global(0).Get(), calls)
	inScheduler := slices.ContainsFunc(running, func(f Frame) bool { return f.Function == "runtime.mcall" })
	if slices.ContainsFunc(running, isOwn) && !inScheduler {
		return running
	}
	if parked := t.parked(memory(), end); parked != nil {
		return parked
	}
	return running
}

// ScriptStack returns the calls of a script that waits for a host function, innermost first, without those of the platform.
// It returns nil for other modules. call is as in StackAfterEnd.
func ScriptStack(mod api.Module, guest api.Memory, call func(api.Function) ([]uint64, error)) []Frame {
	frames, _ := askScript(mod, guest, call)
	return slices.DeleteFunc(frames, ofPlatform)
}

func askScript(mod api.Module, guest api.Memory, call func(api.Function) ([]uint64, error)) (frames []Frame, ok bool) {
	for _, name := range []string{asyncStackExport, stackExport} {
		if describe := mod.ExportedFunction(name); describe != nil {
			// The interpreter may have been changing what the function reads. Then the simpler one may still work.
			if address, err := call(describe); err == nil && len(address) == 1 {
				memory, _ := guest.Read(0, guest.Size()) // the range is right
				return parseStack(data(memory).text(uint64(uint32(address[0])))), true
			}
		}
	}
	return nil, false
}

func isOwn(f Frame) bool { return f.Own }

// running returns the calls of the goroutine that was running. Optimized code stores the stack pointer only before a call. So
// in a loop, the pointer may still be that of a function which has returned, and only calls has the truth.
func (t *goTable) running(memory data, sp uint64, calls []int) (frames []Frame) {
	inMemory := t.stack(memory, sp, calls)
	for _, n := range calls {
		f := t.frame(t.function(uint64(firstGoFunction+n)<<placeBits), 0)
		if at := slices.IndexFunc(inMemory[1:], func(m Frame) bool { return m.Function == f.Function }); at >= 0 {
			return append(frames, inMemory[1+at:]...)
		}
		frames = append(frames, f)
	}
	return inMemory
}

// Offsets in runtime.g: the bounds of the goroutine's stack, and what the scheduler has saved of it.
const gStackLow, gStackHigh, gSavedSP, gSavedSelf = 0, 8, 56, 72

// maxSearched is how much of the beginning of a memory is searched for Go's table and for goroutines, in bytes.
const maxSearched = 256 << 20

// parked returns the calls of a goroutine that waits in the author's code, or nil. It prefers the one that serves the message.
// A stripped module does not say where its list of goroutines is. But each goroutine has a pointer to itself.
func (t *goTable) parked(memory data, end time.Time) (best []Frame) {
	for g := uint64(8); g+gSavedSelf+8 <= uint64(min(len(memory), maxSearched)); g += 8 {
		if binary.LittleEndian.Uint64(memory[g+gSavedSelf:]) != g {
			continue
		}
		if time.Now().After(end) {
			break
		}
		sp := memory.u64(g + gSavedSP)
		if sp <= memory.u64(g+gStackLow) || sp >= memory.u64(g+gStackHigh) {
			continue
		}
		frames := t.callers(memory, sp-returnAddress)
		if frames == nil { // it has not parked, but has changed to the runtime's own stack
			frames = t.callers(memory, sp)
		}
		if !slices.ContainsFunc(frames, isOwn) {
			continue
		}
		if servesMessage(frames) {
			return frames
		}
		if best == nil {
			best = frames
		}
	}
	return best
}

// servesMessage reports whether the host has begun a goroutine's calls, and not a go statement. The wrapper of an export has
// the export's name, without a package.
func servesMessage(frames []Frame) bool {
	return slices.ContainsFunc(frames, func(f Frame) bool { return f.Function == "handle" || f.Function == "runtime.main" })
}

const (
	// maxLibraryFrames is how many calls are shown before the first one in the author's code, and maxShownFrames how many in all.
	maxLibraryFrames = 4
	maxShownFrames   = 12
	// maxFrameText is how much of the description of a call is shown, in bytes.
	maxFrameText = 160
)

// Describe returns the innermost call in the author's code as " at total (job.js:47)", or "". It also returns the stack, with
// one call a line, and without the calls of the platform.
func Describe(frames []Frame) (place, stack string) {
	frames = slices.DeleteFunc(slices.Clone(frames), ofPlatform)
	if own := slices.IndexFunc(frames, isOwn); own >= 0 {
		place = " at " + frames[own].text()
		if own > maxLibraryFrames {
			frames = frames[own-maxLibraryFrames:]
			stack = "  ...\n"
		}
	}
	for i, f := range frames {
		if i == maxShownFrames {
			return place, stack + "  ...\n"
		}
		stack += "  at " + f.text() + "\n"
	}
	return place, stack
}

// ofPlatform reports whether a call says nothing to the handler's author. The platform's modules in Python begin with "_".
func ofPlatform(f Frame) bool {
	return f.File == "" || f.Package == "runtime" || f.Package == "guesthand" || strings.HasPrefix(f.Package, "_") ||
		f.File == "/asyncio/base_events.py"
}

// text returns "main.total (main.go:47)".
func (f Frame) text() string {
	function := f.Function
	file := f.File
	if strings.HasSuffix(file, ".go") { // as in the stack of a panic
		function = path.Base(function)
		file = path.Base(file)
	}
	return shown(fmt.Sprintf("%s (%s)", function, f.place(file)))
}

func (f Frame) place(file string) string { return fmt.Sprint(file, ":", cmp.Or(f.Line, f.First)) }

// shown cuts a text and removes its line ends, because a guest can choose any name.
func shown(text string) string {
	return strings.Join(strings.FieldsFunc(drivers.Abridge(text, maxFrameText), unicode.IsControl), " ")
}

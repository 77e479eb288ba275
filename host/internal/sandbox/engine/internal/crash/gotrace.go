package crash

import (
	"bytes"
	"path"
	"strings"
)

// GoStack returns the calls in the stack traces of a Go program, innermost first and one a line, or "".
func GoStack(trace string) (text string) {
	for i, f := range goFrames(trace) {
		if i == maxFrames {
			return text + "  ...\n"
		}
		text += "  at " + f.String() + "\n"
	}
	return text
}

// GoPlace returns where in its author's code a Go program crashed, as " at main.total (main.go:47)", or "".
func GoPlace(trace string) string {
	if f, ok := ownFrame(goFrames(trace)); ok {
		return " at " + f.String()
	}
	return ""
}

// frame is a call in a stack trace of Go.
type frame struct {
	function string // with its package: main.(*shop).total
	file     string // as the compiler recorded it, with the line: handler/main.go:47
}

// String returns "main.total (main.go:47)".
func (f frame) String() string {
	return f.function[strings.LastIndexByte(f.function, '/')+1:] + " (" + path.Base(f.file) + ")"
}

// goFrames reads the first goroutine of a trace that has any calls outside of Go's runtime and the SDK, and returns
// these calls, innermost first.
func goFrames(trace string) []frame {
	for goroutine := range strings.SplitSeq(trace, "\n\n") {
		var frames []frame
		lines := strings.Split(goroutine, "\n")
		for i, line := range lines[:len(lines)-1] {
			file, found := strings.CutPrefix(lines[i+1], "\t")
			if !found || strings.HasPrefix(line, "created by ") {
				continue
			}
			file, _, _ = strings.Cut(file, " ")
			f := frame{function: line[:max(0, strings.LastIndexByte(line, '('))], file: file}
			if !f.ofRuntime() {
				frames = append(frames, f)
			}
		}
		if len(frames) > 0 {
			return frames
		}
	}
	return nil
}

// ofRuntime reports whether the call says nothing to the handler's author.
func (f frame) ofRuntime() bool {
	name := f.function[strings.LastIndexByte(f.function, '/')+1:]
	return f.function == "" || f.function == "panic" || strings.HasPrefix(name, "runtime.") ||
		strings.HasPrefix(name, "guesthand.") || strings.HasPrefix(f.function, "runtime/")
}

// ownFrame returns the innermost call in the author's own code: in the directory of package main, or below it.
// Without package main it is the innermost call.
func ownFrame(frames []frame) (f frame, ok bool) {
	home := ""
	for _, f := range frames {
		if strings.HasPrefix(f.function, "main.") {
			home = path.Dir(f.file)
			break
		}
	}
	for _, f := range frames {
		dir := path.Dir(f.file)
		if home == "" || dir == home || strings.HasPrefix(dir, home+"/") && !strings.Contains(dir, "/vendor/") {
			return f, true
		}
	}
	return frame{}, false
}

// StartsTrace reports whether Go begins the trace of a stack with this line.
func StartsTrace(line []byte) bool {
	return bytes.HasPrefix(line, []byte("goroutine ")) && bytes.HasSuffix(line, []byte("]:")) ||
		bytes.Equal(line, []byte("runtime stack:"))
}

package engine

import (
	"bytes"
	"fmt"
	"log/slog"
	"path"
	"strings"
)

const (
	// recentSize is how much of a failed run's log is kept with it, in bytes.
	recentSize = 2 << 10
	// recentLine is how much of one line is kept, in bytes.
	recentLine = 400
	// recentStack is how much of a record with several lines is kept, in bytes. Scripts log their stacks like that.
	recentStack = 1400
	// traceSize is how much of Go's stack traces is read, in bytes. The goroutine that crashed comes first.
	traceSize = 16 << 10
	// maxFrames is how many calls of a stack are kept with a failed run.
	maxFrames = 12
)

// refusal is an error that the host returned to the guest. The guest gets only a number, and its SDK makes the text
// answer of it. why is the reason, with the key that changes it.
type refusal struct{ answer, why string }

// The answers that several host functions give.
const (
	notGranted = "not granted"
	tooLarge   = "too large"
)

// goLacks are errors of Go's library that read like a broken network or a wrong name, but mean that a handler has no
// sockets and no files. Only Go for WASI writes "Connection" with a capital.
var goLacks = []refusal{
	{":53: write: Connection reset by peer", noSockets},
	{": connect: Connection refused", noSockets},
	{"unknown time zone ", `Go needs import _ "time/tzdata" for time zones`},
}

const noSockets = "a handler has no sockets; for net/http, set http.DefaultTransport = guesthttp.Transport{}"

// explained adds the reason to the error text of a run that failed because of a refusal.
func (c *Call) explained(text string) string {
	for _, r := range append([]refusal{c.run.refusal}, goLacks...) {
		if r.why != "" && strings.Contains(text, r.answer) {
			return text + " (" + r.why + ")"
		}
	}
	return text
}

// recentLines is the end of a run's log, as text.
type recentLines struct{ text []byte }

// add appends a line with its level and attributes.
func (r *recentLines) add(level slog.Level, text []byte, attrs []slog.Attr) {
	if len(r.text) > 2*recentSize {
		r.text = append(r.text[:0], r.text[len(r.text)-recentSize:]...)
	}
	r.text = append(r.text, level.String()...)
	r.text = append(r.text, ' ')
	switch first := text[:min(len(text), recentLine)]; {
	case !bytes.ContainsRune(first, '\n'):
		r.text = append(r.text, first...)
	case len(text) <= recentStack:
		r.text = append(r.text, text...)
	default: // the innermost call is the first in JavaScript, and the last in Python
		r.text = fmt.Appendf(r.text, "%s ... %s", text[:recentStack/2], text[len(text)-recentStack/2:])
	}
	for _, a := range attrs {
		value := a.Value.String()
		r.text = append(append(append(r.text, ' '), a.Key...), '=')
		r.text = append(r.text, value[:min(len(value), recentLine)]...)
	}
	r.text = append(r.text, '\n')
}

// last returns whole lines of at most recentSize bytes.
func (r *recentLines) last() string {
	text := r.text
	if cut := len(text) - recentSize; cut > 0 {
		text = text[cut:]
		text = text[bytes.IndexByte(text, '\n')+1:]
	}
	return strings.ToValidUTF8(string(text), "\ufffd")
}

// story is what is kept with a failed run: the end of its log, and the stack of a crash.
func (c *Call) story() string {
	text := c.run.recent.last()
	frames := goFrames(c.run.stderr.crash())
	for i, f := range frames {
		if i == maxFrames {
			text += "  ...\n"
			break
		}
		text += "  at " + f.String() + "\n"
	}
	if len(frames) == 0 && c.run.trapStack != "" {
		text += c.run.trapStack
	}
	return strings.TrimSuffix(text, "\n")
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

// startsTrace reports whether Go begins the trace of a stack with this line.
func startsTrace(line []byte) bool {
	return bytes.HasPrefix(line, []byte("goroutine ")) && bytes.HasSuffix(line, []byte("]:")) ||
		bytes.Equal(line, []byte("runtime stack:"))
}

// traces reports whether a line belongs to the stack traces that follow a crash of a Go program, and keeps it.
func (w *lineWriter) traces(line []byte) bool {
	if w.mark == "" {
		return false
	}
	if len(line) == 0 {
		w.tracing = false
	} else if startsTrace(line) {
		w.tracing = true
	}
	if len(w.trace) < traceSize && (w.tracing || len(w.trace) > 0 && len(line) == 0) {
		w.trace = append(append(w.trace, line...), '\n')
	}
	return w.tracing
}

// wantsTrace reports whether lines are still searched for a stack trace when the log's budget is used up.
func (w *lineWriter) wantsTrace() bool { return w.mark != "" && w.past < traceSize }

// crash returns the stack traces that followed a crash. If the log's budget was used up before the crash, they are
// at the end of the stream.
func (w *lineWriter) crash() string {
	if len(w.trace) > 0 {
		return string(w.trace)
	}
	if i := bytes.Index(w.tail, []byte("\ngoroutine ")); i >= 0 {
		return string(w.tail[i+1:])
	}
	return ""
}

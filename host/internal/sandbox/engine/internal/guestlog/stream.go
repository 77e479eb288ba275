package guestlog

import (
	"bytes"
	"cmp"
	"log/slog"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
)

const (
	// maxLine is the longest line of stdout or stderr that becomes one record, in bytes. JSON has maxObject.
	maxLine = 8 << 10
	// tailSize is how much of the end of stderr is searched for the error text, in bytes.
	tailSize = 4 << 10
	// markSize is how many bytes may follow a line that names a crash. It is large, because a stack of many
	// goroutines may follow.
	markSize = 64 << 10
	// traceSize is how much of Go's stack traces is read, in bytes. The goroutine that crashed comes first.
	traceSize = 16 << 10
)

// lineWriter turns the lines of a stream into log records, and keeps the end of the stream.
type lineWriter struct {
	line []byte
	tail []byte
	mark string // the last line that names a crash
	past int    // the number of bytes after mark
	// trace is the beginning of the stack traces after mark. tracing is true within one.
	trace   []byte
	tracing bool
	// skipped is how many bytes came after the budget was used up, and skippedLines is how many line ends they had.
	skipped, skippedLines int
}

// write handles what the guest wrote to the named stream.
func (w *lineWriter) write(l *Log, stream string, p []byte) {
	w.keep(p)
	w.past += len(p)
	for len(p) > 0 {
		if l.left <= 0 && !w.wantsTrace() { // the budget is used up, so do not search for lines
			w.skipped += len(p)
			w.skippedLines += bytes.Count(p, []byte("\n"))
			return
		}
		longest := w.longest(p)
		end := bytes.IndexByte(p[:min(len(p), longest)], '\n') // a longer line is cut anyway
		if end < 0 {
			end = len(p)
		}
		take := min(end, longest-len(w.line))
		w.line = append(w.line, p[:take]...)
		p = p[take:]
		switch {
		case take == end && len(p) > 0: // p begins with the line's end
			p = p[1:]
			w.flush(l, stream)
		case len(w.line) == longest:
			w.split(l, stream)
		}
	}
}

// longest returns the size at which the current line is split. next is what follows it.
func (w *lineWriter) longest(next []byte) int {
	start := w.line
	if len(start) == 0 {
		start = next
	}
	if start[0] == '{' {
		return maxObject
	}
	return maxLine
}

// split logs a line that is too long. If there are secrets, it cuts before the last word, which may be the start of one.
func (w *lineWriter) split(l *Log, stream string) {
	var word []byte
	if i := bytes.LastIndexAny(w.line, ` "`); l.scrub != nil && i >= len(w.line)-maxLine/2 {
		w.line, word = w.line[:i+1], w.line[i+1:]
	}
	w.flush(l, stream)
	w.line = append(w.line, word...)
}

// flush logs the current line, at debug level if it belongs to a stack trace. Empty lines are not logged, but count as
// one byte, because a guest's memory has room for billions of them.
func (w *lineWriter) flush(l *Log, stream string) {
	line := l.scrub.Bytes(bytes.TrimRight(w.line, "\r"))
	source := slog.String(streamKey, stream)
	switch traced := w.traces(line); {
	case len(line) == 0:
		l.left--
	case traced:
		l.write(slog.LevelDebug, line, nil, source)
	default:
		fields := l.objectOf(line)
		level := fields.level(labelled(line))
		l.keep(record{level: level, text: line}, nil)
		l.write(level, line, fields, source)
		switch {
		case crash.Begins(string(line)):
			w.mark = string(line)
			w.past = 0
		case strings.HasSuffix(w.mark, ":"):
			w.mark += " " + string(line)
		}
	}
	w.line = w.line[:0]
}

// keepSkipped adds the end of the stream to the run's last lines, if that end came after the budget was used up.
func (w *lineWriter) keepSkipped(l *Log) {
	if w.skipped == 0 {
		return
	}
	end := w.tail[max(0, len(w.tail)-w.skipped):]
	if len(end) < w.skipped { // the first line has lost its start, which may be the start of a secret
		_, end, _ = bytes.Cut(end, []byte("\n"))
	}
	if lost := w.skippedLines - bytes.Count(end, []byte("\n")); lost > 0 {
		l.ownLines().skip(lost)
	}
	end, _, _ = bytes.Cut(end, []byte("\ngoroutine ")) // the stack of a crash is kept in another form
	for line := range bytes.Lines(l.scrub.Bytes(end)) {
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			l.keep(record{level: labelled(line), text: line}, nil)
		}
	}
	w.skipped = 0
	w.skippedLines = 0
}

// keep keeps at least the last tailSize bytes.
func (w *lineWriter) keep(p []byte) {
	if len(p) >= tailSize {
		w.tail = append(w.tail[:0], p[len(p)-tailSize:]...)
		return
	}
	if len(w.tail)+len(p) > 2*tailSize {
		n := copy(w.tail, w.tail[len(w.tail)-tailSize:])
		w.tail = w.tail[:n]
	}
	w.tail = append(w.tail, p...)
}

// summary returns the line that says what went wrong: the last line that names a crash, or else the last line
// that is neither empty nor part of a stack trace. Rust writes its message on the line after the crash line, so
// that is added.
func (w *lineWriter) summary() string {
	tail := w.tail[max(0, len(w.tail)-tailSize):]
	last, frame := "", ""
	lines := strings.Split(string(tail), "\n")
	if report := crash.Report(lines); report != "" {
		return report
	}
	for i := len(lines) - 1; i >= 0; i-- {
		line := strings.TrimSpace(lines[i])
		if crash.Begins(line) {
			if strings.HasSuffix(line, ":") && i+1 < len(lines) {
				line += " " + strings.TrimSpace(lines[i+1])
			}
			return line
		}
		switch {
		case last != "" || line == "" || crash.IsRustsNote(line):
		case crash.IsFrame(lines[i]):
			frame = cmp.Or(frame, line)
		default:
			last = line
		}
	}
	if w.mark != "" && w.past <= markSize {
		return w.mark
	}
	return cmp.Or(last, frame)
}

// traces reports whether a line belongs to the stack traces that follow a crash of a Go program, and keeps it.
func (w *lineWriter) traces(line []byte) bool {
	if w.mark == "" {
		return false
	}
	if len(line) == 0 {
		w.tracing = false
	} else if crash.StartsTrace(line) {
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

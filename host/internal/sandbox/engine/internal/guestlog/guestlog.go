// Package guestlog writes what a guest logs and prints to the host's log, within a budget. It keeps the last lines
// for the ledger and for dead letters.
package guestlog

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
)

const (
	// recordCost is the size of a log record without its text and attributes: time, level and names.
	recordCost = 96
	// logRuns sets the log budget of a handler: all its runs together may log this many times the budget of one
	// run per minute.
	logRuns = 16
)

// Meter limits what all runs of a handler log together. A message that is retried at once, again and again,
// gets a new budget for each run.
type Meter struct {
	bytes  *rate.Limiter
	hidden atomic.Int64 // lines dropped since the last written one
}

// NewMeter returns the meter of a handler whose runs may each log so many bytes.
func NewMeter(run int) *Meter {
	return &Meter{bytes: rate.NewLimiter(rate.Limit(float64(logRuns*run)/60), logRuns*run)}
}

// Source is the run that a log belongs to. It is asked only when there is a line, so other runs pay nothing.
type Source interface {
	Describe() Run
	// Publish is called before the first line is added to lines.
	Publish(lines *Lines)
}

// Run says where the lines of a run go, and what each says about the run.
type Run struct {
	Logger  *slog.Logger
	Job, ID string
	Attempt int
	Silent  bool // lines are kept, but not written
	Keep    int  // how many bytes of its log the ledger keeps
}

// Log is the log of one run. Only the goroutine of that run uses it.
type Log struct {
	source Source
	meter  *Meter
	scrub  *secrets.Scrubber
	left   int // of the run's budget, bytes

	stdout, stderr lineWriter
	recent         *Lines // nil until the first line
	reusable       *Lines // of a run that has ended; may be nil
}

// Begin gives the log to a run, which may log so many bytes.
func (l *Log) Begin(source Source, meter *Meter, scrub *secrets.Scrubber, budget int) {
	l.source, l.meter, l.scrub, l.left = source, meter, scrub, budget
}

// Reuse gives an empty log the buffers of one that has ended. No goroutine may still read the old lines.
func (l *Log) Reuse(old *Log) {
	l.reusable = cmp.Or(old.recent, old.reusable)
	if old.stdout.line != nil || old.stderr.tail != nil {
		l.stdout.line, l.stdout.tail = old.stdout.line[:0], old.stdout.tail[:0]
		l.stderr.line, l.stderr.tail = old.stderr.line[:0], old.stderr.tail[:0]
	}
}

// Left returns how many more bytes the run may log.
func (l *Log) Left() int { return l.left }

// Write writes a line, and keeps it.
func (l *Log) Write(level slog.Level, text []byte, attrs ...slog.Attr) {
	l.writeAndKeep(level, text, attrs, everyone)
}

// Remark is Write for a line of the host about the run. At debug level, it is kept only if the run fails.
func (l *Log) Remark(level slog.Level, text []byte, attrs ...slog.Attr) {
	if level < slog.LevelInfo {
		l.writeAndKeep(level, text, attrs, ofFailures)
	} else {
		l.writeAndKeep(level, text, attrs, everyone)
	}
}

func (l *Log) writeAndKeep(level slog.Level, text []byte, attrs []slog.Attr, a audience) {
	text, attrs = l.scrubbed(text), l.scrubbedAttrs(attrs)
	fields := l.objectOf(text)
	level = fields.level(level)
	l.keep(record{level: level, audience: a, text: text}, attrs)
	l.write(level, text, fields, attrs...)
}

// keep adds a record to the run's last lines.
func (l *Log) keep(r record, attrs []slog.Attr) {
	if l.source.Describe().Silent {
		r.audience = ofDeadLetters
	}
	l.ownLines().add(r, attrs)
}

// Lines returns the run's last lines, or nil if it has none yet.
func (l *Log) Lines() *Lines { return l.recent }

// ownLines returns the run's last lines, and prepares them if this is the first line.
func (l *Log) ownLines() *Lines {
	if l.recent != nil {
		return l.recent
	}
	l.recent = l.reusable
	if l.recent == nil {
		l.recent = new(Lines)
	}
	l.recent.clear(max(l.source.Describe().Keep, recentSize))
	l.source.Publish(l.recent)
	return l.recent
}

// scrubbed returns a record without secrets. Of a long one it reads only what can be shown: its start and its end.
func (l *Log) scrubbed(text []byte) []byte {
	head := max(l.left, recentStack)
	if l.scrub == nil || len(text) <= head+2*recentStack {
		return l.scrub.Bytes(text)
	}
	tail := l.scrub.Bytes(text[len(text)-2*recentStack:])
	return slices.Concat(l.scrub.Head(text, head), []byte(" ... "), tail[len(tail)/2:])
}

// scrubbedAttrs returns attributes without secrets. The host's own lines quote the guest and the servers that it calls.
func (l *Log) scrubbedAttrs(attrs []slog.Attr) []slog.Attr {
	if l.scrub == nil {
		return attrs
	}
	attrs = slices.Clone(attrs)
	for i, a := range attrs {
		text := a.Value.String()
		if clean := l.scrub.String(text); clean != text {
			attrs[i].Value = slog.StringValue(clean)
		}
	}
	return attrs
}

// Stdout logs the lines that the guest wrote to its standard output.
func (l *Log) Stdout(p []byte) { l.stdout.write(l, "stdout", p) }

// Stderr logs the lines that the guest wrote to its standard error.
func (l *Log) Stderr(p []byte) { l.stderr.write(l, "stderr", p) }

// Flush logs the last lines of the guest's streams, if they lack a line end.
func (l *Log) Flush() {
	if len(l.stderr.line) > 0 {
		l.stderr.flush(l, "stderr")
	}
	if len(l.stdout.line) > 0 {
		l.stdout.flush(l, "stdout")
	}
	if l.left <= 0 {
		l.stdout.keepSkipped(l)
		l.stderr.keepSkipped(l)
	}
}

// write writes a line of a run, within the budgets of the run and of the handler. fields repeat the text, and count
// with it.
func (l *Log) write(level slog.Level, text []byte, fields object, attrs ...slog.Attr) {
	run := l.source.Describe()
	if run.Silent {
		return
	}
	cost := recordCost + len(run.Job) + len(run.ID)
	for _, a := range attrs {
		cost += len(a.Value.String())
	}
	l.left = max(0, l.left-cost)
	if l.left == 0 {
		return
	}
	if len(text) > l.left {
		text = text[:l.left]
		fields = nil
	}
	l.left -= len(text)
	if !run.Logger.Enabled(context.Background(), level) {
		return
	}
	attrs = append([]slog.Attr{
		slog.String(logkey.Job, run.Job), slog.String(logkey.ID, run.ID), slog.Int(logkey.Attempt, run.Attempt),
	}, attrs...)
	if !l.meter.bytes.AllowN(time.Now(), cost+len(text)) {
		l.meter.hidden.Add(1)
		return
	}
	if hidden := l.meter.hidden.Swap(0); hidden > 0 {
		attrs = append(attrs, slog.Int64(logkey.Hidden, hidden))
	}
	if _, forMachines := run.Logger.Handler().(*slog.JSONHandler); forMachines && fields != nil {
		attrs = append(attrs, fields.attrs()...)
	}
	run.Logger.LogAttrs(context.Background(), level, strings.ToValidUTF8(string(text), "\ufffd"), attrs...)
}

// Summary returns the line of stderr that says what went wrong. crashed reports that it is a language's crash message.
// For a Go program, place then says where in the author's code it crashed.
func (l *Log) Summary() (text, place string, crashed bool) {
	text = l.stderr.summary()
	if !crash.Begins(text) {
		return text, "", false
	}
	return text, crash.GoPlace(l.stderr.crash()), true
}

// Tail returns the text for a dead letter: the end of the log, followed by the stack of a Go program's crash, or else by
// trapStack.
func (l *Log) Tail(trapStack string) string {
	return Join(l.recent.format(time.Time{}, recentSize, ofDeadLetters), l.stack(trapStack))
}

// Kept returns the ledger's text for a run that has begun at started, and has succeeded. It has about size bytes at most.
func (l *Log) Kept(started time.Time, size int) string {
	if size == 0 || l.recent == nil {
		return ""
	}
	return Join(l.recent.Text(started, size, false), "")
}

// KeptWithStack is Kept for a run that has not succeeded. It adds the same stack as Tail.
func (l *Log) KeptWithStack(started time.Time, size int, trapStack string) string {
	return Join(l.recent.Text(started, max(size, recentSize), true), l.stack(trapStack))
}

// stack returns the calls of a crash. Each line is indented, even if the name of a function has a line end.
func (l *Log) stack(trapStack string) (stack string) {
	for line := range strings.Lines(cmp.Or(crash.GoStack(l.stderr.crash()), trapStack)) {
		stack += "  " + strings.TrimPrefix(line, "  ")
	}
	return stack
}

// Join returns a log from its lines and its stack, without the last line end.
func Join(lines, stack string) string { return strings.TrimSuffix(lines+stack, "\n") }

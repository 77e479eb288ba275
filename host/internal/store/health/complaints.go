package health

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// maxComplaints is how many different complaints of one driver are kept. The oldest one makes room.
const maxComplaints = 256

// Complaints keeps the warnings and errors in a driver's log. A driver retries by itself, so its log may be the only place
// that has the cause of a stop.
//
// A line with the attribute "queue" is about that queue, and others are about the whole broker. A line at info level says
// that things work again: it ends the complaints about its queue, or all of them.
//
// The zero value is ready for use, and the methods may be called concurrently.
type Complaints struct {
	mu  sync.Mutex
	all map[subject]*complaint
}

// subject tells complaints apart. Its message has no digits, because they may count the tries.
type subject struct{ queue, message string }

type complaint struct {
	text string // of the latest line
	// failure: the line names an error or a reason, or has error level. Other warnings are remarks.
	failure     bool
	lines       int
	first, last time.Time
	gap         time.Duration // the longest between two lines
}

// Logger returns a logger that writes to log and to c. c gets its lines whatever level log has.
func (c *Complaints) Logger(log *slog.Logger) *slog.Logger {
	return slog.New(tap{Handler: log.Handler(), to: c})
}

type tap struct {
	slog.Handler
	to    *Complaints
	queue string
}

// Enabled implements slog.Handler.
func (t tap) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelInfo || t.Handler.Enabled(ctx, l)
}

// WithAttrs implements slog.Handler.
func (t tap) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == logkey.Queue {
			t.queue = a.Value.String()
		}
	}
	t.Handler = t.Handler.WithAttrs(attrs)
	return t
}

// WithGroup implements slog.Handler.
func (t tap) WithGroup(name string) slog.Handler {
	t.Handler = t.Handler.WithGroup(name)
	return t
}

// Handle implements slog.Handler.
func (t tap) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo {
		t.read(r)
	}
	if !t.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return t.Handler.Handle(ctx, r)
}

func (t tap) read(r slog.Record) {
	queue, text, failure := t.queue, r.Message, r.Level >= slog.LevelError
	for a := range r.Attrs {
		_, isError := a.Value.Any().(error)
		switch {
		case a.Key == logkey.Queue:
			queue = a.Value.String()
		case isError, (a.Key == logkey.Error || a.Key == logkey.Reason) && a.Value.Any() != nil:
			text += ": " + a.Value.String()
			failure = true
		}
	}
	if r.Level < slog.LevelWarn {
		t.to.withdraw(queue)
		return
	}
	t.to.add(subject{queue, strings.Map(noDigit, drivers.Abridge(r.Message, maxCause))}, drivers.Abridge(text, maxCause), failure)
}

func noDigit(r rune) rune {
	if unicode.IsDigit(r) {
		return -1
	}
	return r
}

func (c *Complaints) withdraw(queue string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.all, func(s subject, _ *complaint) bool { return queue == "" || s.queue == queue })
}

func (c *Complaints) add(s subject, text string, failure bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, one := time.Now(), c.all[s]
	if one == nil {
		c.makeRoom()
	}
	if one == nil || now.Sub(one.last) > quiet {
		one = &complaint{first: now, last: now}
		c.all[s] = one
	}
	one.gap = max(one.gap, now.Sub(one.last))
	one.text, one.failure, one.last = text, failure, now
	one.lines++
}

func (c *Complaints) makeRoom() {
	if c.all == nil {
		c.all = map[subject]*complaint{}
	}
	if len(c.all) >= maxComplaints {
		older := func(a, b subject) int { return c.all[a].last.Compare(c.all[b].last) }
		delete(c.all, slices.MinFunc(slices.Collect(maps.Keys(c.all)), older))
	}
}

// AppendStop appends a stop to all if the driver keeps reporting one error about a queue, or for "" about the whole broker.
// Of several, it names the oldest, because the others may follow from it.
func (c *Complaints) AppendStop(all []Stop, queue string) []Stop {
	c.mu.Lock()
	defer c.mu.Unlock()
	var stops []Stop
	for s, one := range c.all {
		goesOn := time.Since(one.last) <= min(max(2*one.gap, patience), quiet)
		if s.queue == queue && one.failure && goesOn && one.lines >= repeats && one.last.Sub(one.first) >= patience {
			stops = append(stops, Stop{What: "the driver keeps reporting an error", Cause: one.text, Since: one.first})
		}
	}
	if len(stops) == 0 {
		return all
	}
	return append(all, slices.MinFunc(stops, func(a, b Stop) int {
		return cmp.Or(a.Since.Compare(b.Since), strings.Compare(a.Cause, b.Cause))
	}))
}

// standing returns the complaint that best explains why a queue has received nothing since a time. Its text is "" if there
// is none.
func (c *Complaints) standing(queue string, since time.Time) (best complaint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for s, one := range c.all {
		if s.queue != queue && s.queue != "" || one.last.Before(since) {
			continue
		}
		if one.failure && !best.failure || one.failure == best.failure && one.last.After(best.last) {
			best = *one
		}
	}
	return best
}

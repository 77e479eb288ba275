package tape

import (
	"time"
)

// clock is the guest's time, in Unix nanoseconds.
type clock struct {
	still    bool // an instance starts, whose clock follows from the Origin alone
	now      int64
	zero     int64 // where the monotonic clock is 1
	deadline int64
	asked    int64 // when the latest call was made
	events   int   // answers and waits so far
	reads    int   // of the clock since the last event
}

const (
	// lag is how far the guest's clock may fall behind while the guest computes.
	lag = 100 * time.Millisecond
	// manyReads is how often a guest may read a clock that stands still. Then each reading moves it, so that a guest that
	// waits for a time in a loop gets there. No guest reads a clock that often within lag.
	manyReads = 20_000_000
)

// Now reads the guest's clock.
func (t *Tape) Now() int64 {
	t.reads++
	if t.still || t.replay != nil {
		for len(t.ticks) > 0 && t.ticks[0].due(t.events, t.reads) {
			t.tick(t.ticks[0].At)
			t.ticks = t.ticks[1:]
		}
		if t.reads > manyReads {
			t.now += int64(time.Millisecond)
		}
	} else if now := time.Now().UnixNano(); now-t.now > int64(lag) {
		t.tick(now)
	}
	return t.now
}

// Monotonic reads the guest's other clock.
func (t *Tape) Monotonic() int64 { return t.Now() - t.zero + 1 }

// Deadline returns the deadline as the guest knows it.
func (t *Tape) Deadline() int64 { return t.deadline }

func (t *Tape) tick(at int64) {
	t.now = max(t.now, at)
	tick := Tick{at, t.events, t.reads}
	t.note(Step{Tick: &tick})
	if t.grow(entrySize) {
		t.record.Ticks = append(t.record.Ticks, tick)
	}
}

func (k Tick) due(events, reads int) bool {
	return k.Events < events || k.Events == events && k.Reads <= reads
}

// passed sets the clock after the guest waited for something.
func (t *Tape) passed(at int64) int64 {
	at = max(t.now, at)
	t.now, t.reads = at, 0
	t.events++
	t.followResumes()
	return at
}

// resumeAt goes on as the next run did. While no run was at work, the guest's monotonic clock stood still. Otherwise its
// timers and deadlines would all end now. After a long sleep that was cut short, the other clock goes back.
func (t *Tape) resumeAt(r Resume) {
	t.zero += r.At - t.now
	t.now, t.deadline = r.At, r.Deadline
	t.run.Become(r.Tally, r.MaxAttempts)
	if t.grow(entrySize) {
		t.record.Resumes = append(t.record.Resumes, r)
	}
}

// followResumes repeats the recorded changes from one run to the next that are due.
func (t *Tape) followResumes() {
	for len(t.resumes) > 0 {
		r := t.resumes[0]
		if t.calls < r.Calls || t.calls == r.Calls && t.events < r.Events {
			return
		}
		t.resumes = t.resumes[1:]
		t.resumeAt(r)
	}
}

package tape

import (
	"time"
)

// clock is the guest's time, in Unix nanoseconds.
type clock struct {
	still    bool // true while an instance starts; its clock then depends only on the Origin
	now      int64
	zero     int64 // the time at which the monotonic clock reads 1
	deadline int64
	skipped  int64 // the length of the sleeps that Options.Hurried has skipped
	asked    int64 // when the latest call was made
	events   int   // how many answers and waits the guest has had so far
	reads    int   // how often the guest has read the clock since the last answer or wait
}

const (
	// lag is how far the guest's clock may fall behind the real time while the guest computes.
	lag = 100 * time.Millisecond
	// manyReads is how often a guest may read a clock that stands still. After that, each reading advances the clock,
	// so that a guest which waits for a time in a busy loop reaches that time. No guest can read a clock that often
	// within the duration lag.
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
	} else if now := t.realTime(); now-t.now > int64(lag) {
		t.tick(now)
	}
	return t.now
}

// realTime returns the time that the guest's clock follows.
func (t *Tape) realTime() int64 { return time.Now().UnixNano() + t.skipped }

// Monotonic reads the guest's monotonic clock.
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

// passed advances the guest's clock to the given time after an answer or a wait, and returns the new time. The clock
// never goes back here.
func (t *Tape) passed(at int64) int64 {
	at = max(t.now, at)
	t.now = at
	t.reads = 0
	t.events++
	t.followResumes()
	return at
}

// resumeAt switches to the clock, the deadline and the counts with which the next run began. The guest's monotonic
// clock does not count the time between two runs, or all its timers would expire at once. The wall clock can go back
// here, if a long sleep was cut short.
func (t *Tape) resumeAt(r Resume) {
	t.zero += r.At - t.now
	t.now = r.At
	t.deadline = r.Deadline
	t.run.Become(r.Tally, r.MaxAttempts)
	if t.grow(entrySize) {
		t.record.Resumes = append(t.record.Resumes, r)
	}
}

// followResumes lets a replay switch from one recorded run to the next, at the point where the next run began.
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

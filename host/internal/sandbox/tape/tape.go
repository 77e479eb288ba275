// Package tape makes a run repeatable. It records the run's calls and their answers, in a Record or in the Journal of a
// durable run, and gives a later run the same answers. Random numbers are derived from a seed. The guest's clock stands
// still between calls, so its readings need not be recorded.
//
// Only the run's goroutine uses a tape. A method may end the run, and then does not return.
package tape

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Run is what a tape needs of its run.
type Run interface {
	Context() context.Context
	// Left returns the time until the deadline.
	Left() time.Duration
	// Resume must be called after a wait. It ends the run if the run was stopped, or if its deadline has passed.
	Resume()
	Stopped() bool
	End(abi.End)
	TimeOut()
	// Become lets the guest see the attempt counts that an earlier run had.
	Become(t drivers.Tally, maxAttempts int)

	// MidStep and CommitStep call the methods of the capability.Stepper that has made the latest Tentative call.
	MidStep() bool
	CommitStep(name string)

	// Busy reports whether the guest has open calls.
	Busy() bool
	// Poll waits in real time. It returns true if the timer ended the wait.
	Poll(p *Poll) (due bool)
	// Finish waits until an open call is Done.
	Finish(x *Exchange)
}

// Options says what a tape is for.
type Options struct {
	Record  *Record // the record to fill; may be nil
	Replay  *Record // the record to repeat; may be nil
	Journal Journal // may be nil

	Durable bool // true if the handler is durable, even if this run is a replay
	// Hurried skips the sleeps for which a host would end the run. It is for a durable handler's run without a journal.
	Hurried bool
	Timeout time.Duration
	Reads   []string // see capability.Op.Changes
	Secrets *secrets.Scrubber
}

// Tape belongs to one run. Runs that are neither recorded, replayed nor durable have none.
type Tape struct {
	// These fields say why the tape has ended the run.
	Difference *Difference
	Asleep     bool   // true if the next run continues after a sleep or a wait
	Awaits     string // the target of the call that waits
	NoJournal  bool   // true if the store of the journal has failed

	run     Run
	o       Options
	record  *Record // what this run does
	replay  *Record // nil if this run is live; a durable run becomes live where the earlier runs were cut off
	random  *rand.ChaCha8
	reseeds bool
	calls   int // how many calls the guest has made
	checks  int // how often Check was called
	size    int // the size of the record, in bytes

	settings settingsRead

	// left has the calls in replay that the guest has not repeated yet. ticks, waits and resumes have the remaining
	// entries of their kinds.
	left    unrepeated
	ticks   []Tick
	waits   []Wait
	resumes []Resume
	// wasDue is true if a timer ended the last wait that was repeated, and no call has followed.
	wasDue bool

	rehearsal *Rehearsal // nil unless this is a warm-up run

	clock
	*durable // nil without a journal
}

// Exchange is a call, together with what the tape must remember about it.
type Exchange struct {
	capability.Exchange
	Done     bool // true if the guest can have the answer without a wait
	Replayed bool // true if the answer comes from an earlier run

	index      int
	write      bool
	at         int64 // when the earlier run got the answer
	due        int64 // when the answer is due in a warm-up run, which does not use the field at
	unanswered bool  // true if the recorded run never got an answer
	// expired is the earlier answer to a call that is made again for new credentials.
	expired *capability.Answer
}

// Starting returns the tape for the start of an instance whose memory image will serve all messages. It returns nil if
// o is nil.
func Starting(run Run, o *Origin) *Tape {
	if o == nil {
		return nil
	}
	return &Tape{run: run, random: chacha(o.Seed), clock: clock{still: true, now: o.Time, zero: o.Time}}
}

// New returns the tape of a run. given describes the message, the module and the memory's origin. For a durable run,
// New replaces State, Mark and EnqueuedAt in given with the values of the message's first run. The caller must pass
// these values to the guest.
func New(run Run, given *Record, o Options) *Tape {
	t := &Tape{run: run, o: o, record: o.Record, replay: o.Replay}
	t.o.Durable = o.Journal != nil || o.Replay != nil && (o.Durable || len(o.Replay.Resumes) > 0)
	if t.record == nil {
		t.record = new(Record)
	}
	*t.record = *given
	t.record.Payload = nil
	t.record.Reads = o.Reads
	if o.Record == nil && o.Replay == nil {
		t.giveUp("the run is only durable")
	}
	switch r := o.Replay; {
	case o.Journal != nil:
		first := t.resume(o.Journal)
		given.State = first.State
		given.EnqueuedAt = first.EnqueuedAt
		given.Mark = first.Mark
		given.Reseeded = first.Reseeded
	case r != nil:
		t.begin(r.Seed, r.Began)
		given.Reseeded = r.Reseeded
		t.deadline = r.Deadline
		t.ticks = r.Ticks
		t.waits = r.Waits
		t.resumes = r.Resumes
		if len(r.Resumes) > 0 {
			t.resumeAt(r.Resumes[0])
			t.resumes = r.Resumes[1:]
		}
		for i := range r.Calls {
			t.left = append(t.left, &r.Calls[i])
		}
	default:
		t.begin(newSeed(), time.Now().UnixNano())
	}
	t.reseeds = given.Reseeded
	t.record.Reseeded = given.Reseeded
	t.record.Mark = given.Mark
	if t.grow(len(given.Payload)) {
		t.record.Payload = bytes.Clone(given.Payload)
		t.record.State = bytes.Clone(given.State)
		t.record.EnqueuedAt = given.EnqueuedAt
	}
	return t
}

func (t *Tape) begin(seed []byte, at int64) {
	t.record.Seed = seed
	t.record.Began = at
	t.random = chacha(seed)
	t.now = at
	t.zero = at
}

func chacha(seed []byte) *rand.ChaCha8 {
	var s [32]byte
	copy(s[:], seed)
	return rand.NewChaCha8(s)
}

// Random returns the source of the guest's random numbers. t may be nil.
func (t *Tape) Random() io.Reader {
	if t == nil {
		return crand.Reader
	}
	if t.rehearsal != nil {
		return t.rehearsal
	}
	return t.random
}

// Reseeded returns RunStart.Reseeded of the first run. t may be nil.
func (t *Tape) Reseeded() bool { return t == nil || t.reseeds }

// Durable reports whether the run has a journal, or replays a run that had a journal. t may be nil.
func (t *Tape) Durable() bool { return t != nil && t.o.Durable }

// Image is what an instance had learned when the image of its memory was taken.
type Image struct {
	Clock    int64 // the reading of the monotonic clock
	Settings Settings
}

// Image returns what the instance has learned during its start. The tape must come from Starting.
func (t *Tape) Image() Image { return Image{t.now - t.zero + 1, t.settings.unstored} }

// Enter must be called just before the guest's handler is called. from describes the instance's memory image, and is
// nil if the instance was started for this run.
func (t *Tape) Enter(deadline time.Time, from *Image) {
	if t.durable == nil && t.replay == nil {
		t.deadline = deadline.UnixNano()
	}
	t.record.Deadline = t.deadline
	if from != nil {
		t.zero -= from.Clock - 1
		t.adopt(from.Settings)
	}
	if t.repeating() {
		t.takeOver()
	}
	t.followResumes()
}

// Ending is how a run has ended, and what it has produced.
type Ending struct {
	abi.End
	Output, State []byte
	StateWritten  bool
	Sends         []capability.Send
	ToldToStop    bool
}

// Finish completes the record, and returns how the run ended. The result differs from e.End if a durable run has
// diverged, or if the tape has advice to add.
func (t *Tape) Finish(e Ending) abi.End {
	if t.durable != nil {
		e.End = t.judge(e.End)
	}
	switch {
	case cutOff(e.End):
		t.giveUp("the run did not come to its own end: " + string(e.Cause))
	case e.ToldToStop:
		t.giveUp("the host was stopping")
	}
	t.grow(len(e.Output) + len(e.State))
	for _, s := range e.Sends {
		t.grow(len(s.Message.Payload))
	}
	r := t.record
	if r.Incomplete != "" {
		*r = Record{ID: r.ID, Job: r.Job, Incomplete: r.Incomplete}
		return e.End
	}
	r.End = e.End
	r.Output = e.Output
	r.Sends = slices.Clone(e.Sends)
	for i := range r.Sends { // Copy the headers, because the host changes the originals later.
		r.Sends[i].Message.Headers = maps.Clone(r.Sends[i].Message.Headers)
	}
	r.NewState = e.State
	r.StateWritten = e.StateWritten
	r.size = t.size
	return e.End
}

// cutOff reports whether the host ended a run for a reason that has nothing to do with the guest.
func cutOff(end abi.End) bool {
	switch end.Cause {
	case abi.Interrupted, abi.LeaseLost, abi.Cancelled, abi.Stalled, abi.Load:
		return true
	}
	return false
}

// giveUp marks the record as incomplete. The run continues with the tape's clock and random numbers.
func (t *Tape) giveUp(why string) {
	if t.record.Incomplete == "" {
		t.record.Incomplete = why
	}
}

// GiveUp marks the record as incomplete, because the run does something that no tape can repeat. t may be nil.
func (t *Tape) GiveUp(why string) {
	if t != nil {
		t.giveUp(why)
	}
}

// grow counts n more bytes and reports whether the record has room for them.
func (t *Tape) grow(n int) bool {
	t.size += n
	if t.size > MaxRecord && t.o.Replay == nil {
		t.giveUp("the record would be over " + bytesize.Text(MaxRecord))
	}
	return t.record.Incomplete == ""
}

const entrySize = 64 // about the size of a small entry of the record, in bytes

package schedule

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Bucket is the name of the bucket in which hosts agree.
const Bucket = "guesthand.schedules"

// The headers of a message from a schedule: its name, and the time that it was due, in RFC 3339.
const (
	HeaderName = "Schedule-Name"
	HeaderTime = "Schedule-Time"
)

// Missed says what to do with times that passed while no host was running.
type Missed string

const (
	MissedNone Missed = "none"
	MissedLast Missed = "last" // send one message, for the last of them
	MissedAll  Missed = "all"  // send a message for each, up to maxMissed
)

const (
	// lateness is the age from which a time counts as missed. A busy host may be a little late.
	lateness = time.Minute
	// maxMissed is the most messages for missed times of a schedule.
	maxMissed = 1000
	// claimLife is how long the other hosts wait for one that began to send a message. Then they take it for dead.
	claimLife = 30 * time.Second
	// sendBudget is how long the brokers may take for one message.
	sendBudget = 10 * time.Second
	// retryAfter is the time until the next try if another host is sending.
	retryAfter = time.Second
	// restAfter is the time from a failure to the next try. It is longer, so that another host gets its turn.
	restAfter = 2 * retryAfter
)

// Schedule says when to send which message.
type Schedule struct {
	Name    string
	Times   Times
	Queue   string
	Job     string
	Payload []byte
	Missed  Missed
	// Skip leaves out a time if the last message has not ended. SkipFor is for how long it does so in a row; 0 means no limit.
	Skip    bool
	SkipFor time.Duration
}

// Message returns the message for one of the schedule's times.
func (s *Schedule) Message(due time.Time) drivers.Message {
	return drivers.Message{Job: s.Job, Payload: s.Payload, Headers: drivers.Header{
		HeaderName: {s.Name}, HeaderTime: {due.UTC().Format(time.RFC3339)}}}
}

// digest tells different definitions of a schedule apart.
func (s *Schedule) digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", s.Times, s.Queue, s.Job, s.Payload))
	return hex.EncodeToString(sum[:8])
}

// format is that of the notes, and of most stored States. The state of Bounded times has boundedFormat, so that a host which knows no
// start and no end does not send beside the others.
const format, boundedFormat = 1, 2

// State is what the hosts know about a schedule. A host changes it only if no other one has done so since it was read.
type State struct {
	Last    time.Time `json:"last"`              // the last time that is done
	Sent    time.Time `json:"sent,omitzero"`     // the last time that had a message
	Message string    `json:"message,omitempty"` // its id, if the broker has told it
	Times   string    `json:"times"`             // of the host that wrote this
	Digest  string    `json:"digest"`            // of that host's definition
	Claim   *Claim    `json:"claim,omitempty"`   // nil unless a host is sending a message
	// Clock is that of the host which has last claimed or skipped a time. It is nil in UTC, and after a write of an older host.
	Clock *Clock `json:"clock,omitempty"`
	// Began is when the hosts of this broker began the schedule. It is zero if that is unknown.
	Began time.Time `json:"began,omitzero"`
	// Imported is the last time that is done of those before Began. It is zero unless the schedule has run on another
	// broker before: see Merge.
	Imported time.Time `json:"imported,omitzero"`
	// Awaited is true if the end of the last message will be noted: see NoteEnd.
	Awaited bool `json:"awaited,omitempty"`
	// Skipped is how many times were left out since the last message, and SkippedSince the first of them.
	Skipped      int       `json:"skipped,omitempty"`
	SkippedSince time.Time `json:"skipped_since,omitzero"`

	text []byte // as it was read; nil if there was none
}

// Claim says that a host is sending the message for a time.
type Claim struct {
	Due   time.Time `json:"due"`
	By    string    `json:"by"`
	Until time.Time `json:"until"`
}

// Options configures a Scheduler.
type Options struct {
	// Bucket is where the hosts agree.
	Bucket interface {
		drivers.Bucket
		drivers.Replacer
	}
	// Send sends one message. With a key, a broker that supports keys drops a second one.
	Send func(ctx context.Context, queue string, m drivers.Message, key string) (id string, err error)
	// Gone reports whether a message is known to have ended, although no host has noted that. It may be nil. The id is ""
	// if the broker has not told it.
	Gone   func(ctx context.Context, queue, id string) bool
	Logger *slog.Logger
	// CohortsEnded reports whether all of these cohorts have ended. It may be nil.
	CohortsEnded func(ctx context.Context, ids []string) (bool, error)
}

// Scheduler sends the messages of schedules. Use it from one goroutine.
type Scheduler struct {
	o      Options
	clocks Clocks
	id     string    // in claims
	began  time.Time // the current Step, which can take long if many times were missed
	known  map[string]*known
}

// known is what this host remembers, so that it only asks the broker when a time has come.
type known struct {
	digest string
	warned bool // about another definition
	last   time.Time
	again  time.Time // the next try, after a failure or while another host is sending
	ill    bool      // a failure was logged, and no success since
	look   time.Time // when to read the state although no time has come; zero for never
	read   time.Time // the wall time of the last reading
	ahead  time.Time // see AheadNote
}

// New returns a scheduler.
func New(o Options) *Scheduler { return NewAmong(o, ownClock) }

// NewAmong returns the scheduler of a host that can ask for the clocks of the others.
func NewAmong(o Options, clocks Clocks) *Scheduler {
	return &Scheduler{o: o, clocks: clocks, id: rand.Text(), known: map[string]*known{}}
}

// Step sends all messages that are due, and returns when to call it again.
func (s *Scheduler) Step(ctx context.Context, now time.Time, all []Schedule) (next time.Time) {
	s.began = time.Now()
	next = now.Add(lateness)
	for i := range all {
		if t := s.step(ctx, now, &all[i]); t.Before(next) {
			next = t
		}
	}
	return next
}

func (s *Scheduler) step(ctx context.Context, now time.Time, c *Schedule) (next time.Time) {
	k := s.known[c.Name]
	digest := c.digest()
	if k == nil || k.digest != digest {
		k = &known{digest: digest}
		s.known[c.Name] = k
	}
	if clock.InFuture(k.read, now) { // what this host remembers is from before its clock was set back
		k.again, k.look = time.Time{}, now
	}
	if now.Before(k.again) {
		return k.again
	}
	if !k.last.IsZero() && k.again.IsZero() && (k.look.IsZero() || now.Before(k.look)) {
		if next := c.Times.Next(k.last); next.IsZero() || next.After(now) {
			return later(next, now)
		}
	}
	switch err := s.catchUp(ctx, now, c, k); {
	case errors.Is(err, errBusy):
		k.again = now.Add(retryAfter)
		return k.again
	case err != nil:
		if ctx.Err() == nil && !k.ill {
			k.ill = true
			s.o.Logger.Warn("could not send a scheduled message, trying again", "schedule", c.Name, logkey.Queue, c.Queue, logkey.Error, err)
		}
		k.again = now.Add(time.Since(s.began) + restAfter)
		return k.again
	}
	k.again, k.ill = time.Time{}, false
	return later(c.Times.Next(k.last), now)
}

// later replaces the zero time, which stands for never.
func later(next, now time.Time) time.Time {
	if next.IsZero() {
		return now.Add(lateness)
	}
	return next
}

// catchUp sends a message for each time since the last one that any host has done.
func (s *Scheduler) catchUp(ctx context.Context, now time.Time, c *Schedule, k *known) error {
	k.read = now
	state, err := Read(ctx, s.o.Bucket, c.Name)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	if err := s.adopt(ctx, now, c, k, &state); err != nil {
		return err
	}
	k.last = state.Last
	if waits, err := s.followClock(ctx, now, c, k, &state); waits || err != nil {
		return err
	}
	if err := s.readAhead(ctx, now, c, k, &state); err != nil {
		return err
	}
	if claim := state.Claim; claim != nil {
		if claim.By != s.id && now.Before(claim.Until) {
			return errBusy
		}
		if now.Sub(claim.Due) <= lateness || c.Missed == MissedAll { // else the time was missed, and c.due decides
			if err := s.send(ctx, now, c, &state, claim.Due); err != nil {
				return err
			}
		}
	}
	k.look = c.nextLook(state, now)
	for _, due := range append(c.dueBefore(state), c.due(c.Times.DoneUntil(state), now)...) {
		due = due.UTC() // JSON would drop the seconds of an offset
		state.Clock = c.Times.clockAt(due)
		if err := s.sendOrSkip(ctx, now, c, &state, due); err != nil {
			return err
		}
	}
	k.last = state.Last
	if k.last.Before(now) { // nothing is left before now, also where missed times were dropped
		k.last = now
	}
	return nil
}

// adopt notes this host's definition if the schedule is new, or was changed. With new times it begins now. If the
// definition changes again later, another host has a different one.
func (s *Scheduler) adopt(ctx context.Context, now time.Time, c *Schedule, k *known, state *State) error {
	switch {
	case state.Digest == k.digest:
	case k.last.IsZero() || state.text == nil:
		if state.Times != c.Times.String() && state.Last.Before(now) {
			state.Last = cmp.Or(k.last, now) // this host knows better if the broker has lost the state
		}
		switch {
		case state.text == nil && k.last.IsZero():
			state.Began = now
		case state.Times != c.Times.String():
			state.Began, state.Imported = time.Time{}, time.Time{}
		}
		return s.write(ctx, c, state)
	case !k.warned:
		k.warned = true
		s.o.Logger.Warn("another host has a different schedule of this name; give all hosts the same one",
			"schedule", c.Name, "here", c.Times.String(), "there", state.Times)
	}
	return nil
}

// due returns the times after last for which a message is to be sent now.
func (c *Schedule) due(last, now time.Time) (due []time.Time) {
	first, late := c.Times.Next(last), now.Add(-lateness)
	if first.IsZero() {
		return nil
	}
	missed := first.Before(late)
	if c.Missed == MissedNone && missed {
		last = late
	}
	longest := min(c.Times.every, math.MaxInt64/maxMissed) // a time.Duration cannot hold a thousand long intervals
	until := slices.MinFunc([]time.Time{now, cmp.Or(c.Times.end, now)}, time.Time.Compare)
	if far := until.Add(-maxMissed * longest); longest > 0 && last.Before(far) {
		last = far
	}
	for t := c.Times.Next(last); !t.IsZero() && !t.After(now); t = c.Times.Next(t) {
		if due = append(due, t); len(due) > maxMissed {
			due = due[1:]
		}
	}
	if missed && c.Missed != MissedAll { // not even the times of the last minute come in a burst
		return due[max(0, len(due)-1):]
	}
	return due
}

// errBusy: another host is sending the message at this moment.
var errBusy = errors.New("another host is sending the message")

// send claims a time, sends its message, and notes that. If the host dies in between, another one sends the message
// again after claimLife. The key lets the broker drop it then.
func (s *Scheduler) send(ctx context.Context, now time.Time, c *Schedule, state *State, due time.Time) error {
	state.Claim = &Claim{Due: due, By: s.id, Until: now.Add(time.Since(s.began) + claimLife)}
	if err := ctx.Err(); err != nil {
		return err
	}
	// A host that stops finishes what it has claimed, or the schedule would stand still for claimLife.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sendBudget)
	defer cancel()
	if err := s.write(ctx, c, state); err != nil {
		return err
	}
	m := c.Message(due)
	if c.Skip {
		m.Headers[HeaderOverlap] = []string{"skip"}
	}
	id, err := s.o.Send(ctx, c.Queue, m, s.known[c.Name].keyOf(c.Name, due))
	if err != nil {
		return errors.Join(err, s.giveUp(ctx, c, state))
	}
	s.o.Logger.Debug("sent a scheduled message", "schedule", c.Name, logkey.Queue, c.Queue, logkey.Job, c.Job, logkey.ID, id)
	state.done(due)
	if !state.Sent.After(due) {
		state.Sent, state.Message, state.Awaited = due, id, c.Skip
		state.Skipped, state.SkippedSince = 0, time.Time{}
	}
	return s.write(ctx, c, state)
}

// done notes that a time has had its message, or was left out.
func (s *State) done(due time.Time) {
	s.Claim = nil
	if !s.Imported.IsZero() && !due.After(s.Began) {
		s.Imported = due
	}
	if s.Last.Before(due) {
		s.Last = due
	}
}

// giveUp ends this host's claim after a failed send, because another host may be able to reach the queue.
func (s *Scheduler) giveUp(ctx context.Context, c *Schedule, state *State) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), retryAfter) // the send may have used up its time
	defer cancel()
	state.Claim.Until = time.Time{}
	return s.write(ctx, c, state)
}

// Read returns the state of a schedule, or drivers.ErrNotFound if no host has run it yet.
func Read(ctx context.Context, b drivers.Bucket, name string) (s State, err error) {
	text, err := b.Get(ctx, []byte(name))
	if err != nil {
		return s, err
	}
	if err := stored.Check("key "+name+" of bucket "+Bucket, text, boundedFormat); err != nil {
		return s, err
	}
	if err := json.Unmarshal(text, &s); err != nil {
		return s, fmt.Errorf("key %s of bucket %s: %w", name, Bucket, err)
	}
	s.text = text
	return s.FromStored(), nil
}

// write stores a state with this host's definition. It returns errBusy if another host has changed it meanwhile.
func (s *Scheduler) write(ctx context.Context, c *Schedule, state *State) error {
	state.Times, state.Digest = c.Times.String(), c.digest()
	value := struct {
		Format int `json:"format,omitempty"`
		State
	}{State: state.ToStored()}
	if c.Times.Bounded() {
		value.Format = boundedFormat
	}
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	err = cas.Swap(ctx, s.o.Bucket, []byte(c.Name), state.text, text, 0)
	if errors.Is(err, cas.ErrConflict) {
		return errBusy
	}
	state.text = text
	return err
}

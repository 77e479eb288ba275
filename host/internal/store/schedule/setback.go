package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// After the clocks were set back, the last time of a schedule lies in the future. After a small step, the schedule waits for it, and
// so repeats nothing. After a large one, the hosts rewind the state, unless the clock of one of them still agrees with it.

const (
	// A schedule always waits for a smallStep. Up to a largeStep, it waits if that costs it at most maxWaited times, because a rare
	// job should not run twice. Unix cron makes the same difference.
	smallStep, largeStep = 10 * time.Minute, 3 * time.Hour
	maxWaited            = 3
	// AheadNote is the name of the note about the last rewinding.
	AheadNote = "ahead"
)

// ahead is the note about how far a schedule had come before it was rewound. It is not in the state, which older hosts rewrite.
type ahead struct {
	Last time.Time `json:"last"`
}

func aheadKey(name string) []byte { return []byte(name + "/" + AheadNote) }

// Clocks returns the time of the host whose clock is furthest ahead, and when to ask again. The time is zero while it is not known.
type Clocks func(ctx context.Context, now time.Time) (latest, again time.Time)

// ownClock is the Clocks of a host that knows no others.
func ownClock(_ context.Context, now time.Time) (latest, again time.Time) { return now, now }

// Stranded reports whether a state lies so far in the future that the schedule must not wait for it.
func Stranded(t Times, s State, now time.Time) bool {
	if s.Claim != nil && s.Claim.Until.Sub(now) > smallStep {
		return true
	}
	step := s.Last.Sub(now)
	if step <= smallStep {
		return false
	}
	waited := 0
	for at := t.Next(now); !at.IsZero() && !at.After(s.Last) && waited <= maxWaited; at = t.Next(at) {
		waited++
	}
	repeatsNothing := !s.Sent.After(now)
	return waited > maxWaited || (waited > 0 && (step > largeStep || repeatsNothing))
}

// Rewound returns a Stranded state that goes on from now, and the value for AheadNote.
func Rewound(s State, now time.Time) (State, []byte, error) {
	note, err := json.Marshal(ahead{s.Last})
	now = now.UTC()
	if s.Claim != nil && s.Claim.Due.After(now) {
		s.Claim = nil
	} else if s.Claim != nil {
		s.Claim = &Claim{Due: s.Claim.Due}
	}
	if s.Last.After(now) {
		s.Last, s.Clock, s.Skipped, s.SkippedSince = now, nil, 0, time.Time{}
	}
	if s.Sent.After(now) {
		s.Sent, s.Message, s.Awaited = time.Time{}, "", false
	}
	if s.Began.After(now) {
		s.Began, s.Imported = time.Time{}, time.Time{}
	}
	return s, note, err
}

// followClock rewinds a Stranded state. It reports whether the schedule must wait instead.
func (s *Scheduler) followClock(ctx context.Context, now time.Time, c *Schedule, k *known, state *State) (waits bool, err error) {
	if !Stranded(c.Times, *state, now) {
		return false, nil
	}
	latest, again := s.clocks(ctx, now)
	if latest.IsZero() || !Stranded(c.Times, *state, latest) {
		k.look = again
		return true, nil
	}
	last := state.Last
	var note []byte
	if *state, note, err = Rewound(*state, latest); err == nil {
		err = s.o.Bucket.Put(ctx, aheadKey(c.Name), note, 0)
	}
	if err == nil {
		err = s.write(ctx, c, state)
	}
	if err == nil {
		s.o.Logger.Warn("the clock was set back, so a schedule goes on from the present time", "schedule", c.Name, "last", last)
	}
	return false, err
}

// readAhead reads how far a schedule had come before it was rewound. If the clock is there again, the state goes on from that time. So
// a clock that was wrongly in the past makes no missed times when it is corrected.
func (s *Scheduler) readAhead(ctx context.Context, now time.Time, c *Schedule, k *known, state *State) error {
	var before ahead
	if err := s.readNote(ctx, aheadKey(c.Name), &before); err != nil {
		return fmt.Errorf("read whether it was rewound: %w", err)
	}
	if k.ahead = before.Last; !now.Before(k.ahead) {
		state.Last = clock.Later(state.Last, k.ahead)
	}
	return nil
}

// keyOf returns the idempotency key for a time. A broker may still have the key from before a rewinding, and would drop the message.
func (k *known) keyOf(name string, due time.Time) string {
	key := fmt.Sprintf("schedule/%s@%d", name, due.Unix())
	if due.Before(k.ahead) {
		return fmt.Sprintf("%s<%d", key, k.ahead.Unix())
	}
	return key
}

package schedule

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// HeaderOverlap marks the message of a schedule with Skip, which sends no other while that one is unfinished. The host
// on which the message ends notes the end in the bucket, even if it does not have the schedule. The note has a key of its own,
// because the message may end before its sender has written the state.
const HeaderOverlap = "Schedule-Overlap"

// end is the note about the last message of a schedule that has ended.
type end struct {
	Due time.Time `json:"due"`
}

func endKey(name string) []byte { return []byte(name + "/end") }

// opened is the note about the cohorts that the last message has opened. Its work goes on until they have ended.
type opened struct {
	Due     time.Time `json:"due"`
	Cohorts []string  `json:"cohorts"`
}

func openedKey(name string) []byte { return []byte(name + "/cohorts") }

// Awaited reports whether a schedule waits for the end of the message with these headers.
func Awaited(h drivers.Header) bool {
	_, ok := h.Get(HeaderOverlap)
	return ok
}

// NoteEnd tells all hosts that an Awaited message has ended, in whatever way.
func NoteEnd(ctx context.Context, b drivers.Bucket, h drivers.Header) error {
	return note(ctx, b, h, endKey, func(due time.Time) any { return end{due} })
}

// NoteCohorts tells all hosts which cohorts an Awaited message has opened. It precedes NoteEnd.
func NoteCohorts(ctx context.Context, b drivers.Bucket, h drivers.Header, ids []string) error {
	return note(ctx, b, h, openedKey, func(due time.Time) any { return opened{due, ids} })
}

// note stores a value about a message, if that is the last one of its schedule.
func note(ctx context.Context, b drivers.Bucket, h drivers.Header, key func(name string) []byte, value func(due time.Time) any) error {
	name, _ := h.Get(HeaderName)
	text, _ := h.Get(HeaderTime)
	due, err := time.Parse(time.RFC3339, text)
	if err != nil || name == "" {
		return fmt.Errorf("%w: it lacks a valid %s or %s", drivers.ErrInvalid, HeaderName, HeaderTime)
	}
	state, err := Read(ctx, b, name)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	if !sameSecond(state.Sent, due) && (state.Claim == nil || !sameSecond(state.Claim.Due, due)) {
		return nil // an earlier message, such as a replayed dead letter
	}
	encoded, err := json.Marshal(value(due))
	if err != nil {
		return err
	}
	return b.Put(ctx, key(name), encoded, 0)
}

// sameSecond compares times as exactly as HeaderTime has them.
func sameSecond(a, b time.Time) bool { return a.Unix() == b.Unix() }

// sendOrSkip sends the message for a time, unless the last one is in the way.
func (s *Scheduler) sendOrSkip(ctx context.Context, now time.Time, c *Schedule, state *State, due time.Time) error {
	if !c.Skip || !state.Awaited || !due.After(state.Sent) {
		return s.send(ctx, now, c, state, due)
	}
	asking, cancel := context.WithTimeout(ctx, sendBudget)
	defer cancel()
	ended, err := s.lastEnded(asking, now, c, state)
	if err != nil {
		return err
	}
	if ended {
		return s.send(ctx, now, c, state, due)
	}
	log := s.o.Logger.With("schedule", c.Name, logkey.Queue, c.Queue, logkey.ID, state.Message)
	if state.Skipped > 0 && c.SkipFor > 0 && due.Sub(state.SkippedSince) >= c.SkipFor {
		if err := s.send(ctx, now, c, state, due); err != nil {
			return err
		}
		log.Warn("sent a scheduled message although the last one has not ended, because skip_for is over")
		return nil
	}
	level := slog.LevelDebug
	if state.Skipped == 0 {
		level, state.SkippedSince = slog.LevelInfo, due
	}
	state.Skipped++
	state.done(due)
	if err := s.write(asking, c, state); err != nil {
		return err
	}
	log.Log(ctx, level, "skipping scheduled times until the last message has ended", "time", due)
	return nil
}

// lastEnded reports whether the schedule's last message has ended, and also the cohorts that it has opened.
func (s *Scheduler) lastEnded(ctx context.Context, now time.Time, c *Schedule, state *State) (bool, error) {
	var last end
	if err := s.readNote(ctx, endKey(c.Name), &last); err != nil {
		return false, fmt.Errorf("read the end of its last message: %w", err)
	}
	// A note is later than the state if a host died before it could write that it had sent a message. One in the future is from
	// before a rewinding.
	noted := last.Due.Unix() >= state.Sent.Unix() && !last.Due.After(now)
	if !noted && (s.o.Gone == nil || !s.o.Gone(ctx, c.Queue, state.Message)) {
		return false, nil
	}
	var work opened
	if err := s.readNote(ctx, openedKey(c.Name), &work); err != nil {
		return false, fmt.Errorf("read the cohorts of its last message: %w", err)
	}
	if work.Due.Unix() < state.Sent.Unix() || s.o.CohortsEnded == nil {
		return true, nil
	}
	return s.o.CohortsEnded(ctx, work.Cohorts)
}

// readNote decodes the note with a key into v. If the bucket has no such note, v stays unchanged.
func (s *Scheduler) readNote(ctx context.Context, key []byte, v any) error {
	text, err := s.o.Bucket.Get(ctx, key)
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	if err == nil {
		err = stored.Check(fmt.Sprintf("key %s of bucket %s", key, Bucket), text, format)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

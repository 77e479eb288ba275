package schedules

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// format is that of the values in Bucket. Only an entry that hosts of that format would send wrongly, or not end, has laterFormat.
const format, laterFormat = 1, 2

// entry is a stored schedule. Its definition and its state are one value. So a host can claim a time only for the definition that
// holds at that moment, however late it learns of a change.
type entry struct {
	Format int `json:"format,omitempty"`
	Definition
	// Revision is the time of the last change by a user, in Unix microseconds.
	Revision int64 `json:"revision"`
	// Created is zero if an older host has written the entry.
	Created time.Time `json:"created,omitzero"`
	// OfPlan is true if the job has belonged to a plan at that change.
	OfPlan   bool          `json:"of_plan,omitempty"`
	Shortest time.Duration `json:"shortest_ns"`
	Paused   time.Time     `json:"paused,omitzero"`
	// Since is when the present times began. Owed are earlier times that did not have their messages then.
	Since time.Time   `json:"since"`
	Owed  []time.Time `json:"owed,omitempty"`
	// Claimed is when a host has last begun to send a time that was not missed, unless that send has failed.
	Claimed time.Time `json:"claimed,omitzero"`

	State schedule.State `json:"state"`
	// Notes has what package schedule would keep under the keys NAME/NOTE.
	Notes map[string]json.RawMessage `json:"notes,omitempty"`

	parsed schedule.Schedule
	text   []byte // as it was read; nil for a new schedule
}

const entryPrefix = "schedule/"

func keyOf(name string) []byte { return []byte(entryPrefix + name) }

// errUnreadable means that this host cannot use a value of the store.
var errUnreadable = errors.New("this host cannot read it")

// readEntry returns nil if there is no such schedule.
func readEntry(ctx context.Context, b drivers.Bucket, name string) (*entry, error) {
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	text, err := cas.Read(ctx, b, keyOf(name))
	if text == nil || err != nil {
		return nil, err
	}
	return decodeEntry(name, text)
}

func decodeEntry(name string, text []byte) (_ *entry, err error) {
	e := &entry{text: text}
	if err = stored.Check("the schedule", text, laterFormat); err == nil {
		err = json.Unmarshal(text, e)
	}
	if err == nil {
		e.State = e.State.FromStored()
		e.parsed, err = e.parse(name)
	}
	if err != nil {
		return nil, fmt.Errorf("the store has the schedule %s, but %w: %v", name, errUnreadable, err)
	}
	return e, nil
}

func (e entry) encode() ([]byte, error) {
	e.State = e.State.ToStored()
	return json.Marshal(e)
}

// done returns the last moment whose time needs no message.
func (e *entry) done() time.Time { return latest(e.parsed.Times.DoneUntil(e.State), e.Since) }

// write stores the entry, if the store still has it as it was read.
func (e *entry) write(ctx context.Context, b cas.Bucket) error {
	text, err := e.encode()
	if err == nil {
		err = cas.Swap(ctx, b, keyOf(e.parsed.Name), e.text, text, 0)
	}
	if err == nil {
		e.text = text
	}
	return err
}

// lateness is how long package schedule sends a time that was claimed. An older time is missed.
const lateness = time.Minute

// missedUntil returns the last moment whose time is missed if it has no message yet. A time that has only waited for the claims of
// hosts that died is not missed, however many died in a row.
func (e *entry) missedUntil(now time.Time) time.Time {
	late := now.Add(-lateness)
	switch claim := e.State.Claim; {
	case e.Claimed.Before(late) || e.parsed.Skip:
		return late
	case claim == nil:
		return e.State.Last
	case claim.Due.After(late):
		return late
	default:
		return claim.Due.Add(-1)
	}
}

// owed returns the times before Since that can still get their messages.
func (e *entry) owed(now time.Time) []time.Time {
	return slices.DeleteFunc(slices.Clone(e.Owed), func(t time.Time) bool { return !t.After(latest(e.State.Last, e.missedUntil(now))) })
}

// restart ends the present times, so that others can begin now. Their last ones are owed, unless the schedule was not sending, or
// may skip them.
func (e *entry) restart(now time.Time, held bool) {
	e.Owed = e.owed(now)
	from, owes := latest(e.done(), e.missedUntil(now)), !held && e.Paused.IsZero() && !e.parsed.Skip
	for t := e.parsed.Times.Next(from); owes && !t.IsZero() && !t.After(now); t = e.parsed.Times.Next(t) {
		e.Owed = append(e.Owed, t)
	}
	e.Since = now
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// view gives package schedule one entry as a bucket.
type view struct {
	bucket cas.ReadBucket
	entry  *entry
	shown  schedule.State
	// failure is the last error of the store.
	failure error
}

// Get implements drivers.Bucket.
func (v *view) Get(_ context.Context, key []byte) ([]byte, error) {
	_, note, isNote := strings.Cut(string(key), "/")
	if !isNote {
		return json.Marshal(v.shown)
	}
	if v.entry.Notes[note] == nil {
		return nil, drivers.ErrNotFound
	}
	return v.entry.Notes[note], nil
}

// Put implements drivers.Bucket for the notes.
func (v *view) Put(ctx context.Context, key, value []byte, _ time.Duration) error {
	_, note, _ := strings.Cut(string(key), "/")
	err := v.update(ctx, func(e *entry) bool {
		notes := map[string]json.RawMessage{}
		maps.Copy(notes, e.Notes)
		notes[note] = value
		e.Notes = notes
		return true
	})
	if errors.Is(err, drivers.ErrNotFound) { // no schedule waits for the note any more
		return nil
	}
	return err
}

// Replace implements drivers.Replacer for the state. A change of the definition prevents a claim, but not the end of one.
func (v *view) Replace(ctx context.Context, _, _, value []byte, _ time.Duration) error {
	var state schedule.State
	if err := json.Unmarshal(value, &state); err != nil {
		return err
	}
	state = state.FromStored()
	revision, before := v.entry.Revision, v.entry.State
	claims := state.Claim != nil && !state.Claim.Until.IsZero()
	var changed bool
	err := v.update(ctx, func(e *entry) bool {
		changed = e.Revision != revision
		allowed := sameState(e.State, before) && !(claims && changed)
		switch now := time.Now().UTC(); {
		case claims && !sameClaim(state.Claim, before.Claim) && state.Claim.Due.After(e.missedUntil(now)):
			e.Claimed = now
		case !claims && state.Claim != nil && before.Claim != nil: // the send has failed
			e.Claimed = time.Time{}
		}
		e.State = state
		return allowed
	})
	if err == nil && changed { // the scheduler still has the old definition, and must not go on
		return drivers.ErrNotFound
	}
	return err
}

func sameClaim(a, b *schedule.Claim) bool { return b != nil && a.Until.Equal(b.Until) }

func sameState(a, b schedule.State) bool {
	x, _ := json.Marshal(a) // both have been JSON
	y, _ := json.Marshal(b)
	return bytes.Equal(x, y)
}

// update edits the newest entry. The error is drivers.ErrNotFound if the entry is gone, or if edit returns false.
func (v *view) update(ctx context.Context, edit func(*entry) bool) error {
	next := new(*v.entry)
	err := cas.Retry(func(int) (err error) {
		next, err = readEntry(ctx, v.bucket, v.entry.parsed.Name)
		return err
	}, func() error {
		if next == nil || !edit(next) {
			return drivers.ErrNotFound
		}
		return next.write(ctx, v.bucket)
	})
	if err == nil {
		v.entry = next
	} else if !errors.Is(err, drivers.ErrNotFound) {
		v.failure = err
	}
	return err
}

// Create implements drivers.Bucket. An entry always has a state.
func (v *view) Create(context.Context, []byte, []byte, time.Duration) error { return drivers.ErrExists }

// Delete implements drivers.Bucket. Package schedule deletes nothing.
func (v *view) Delete(context.Context, []byte) error { return drivers.ErrUnsupported }

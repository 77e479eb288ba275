package peers

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// State is the state that all hosts at a broker share.
type State struct {
	Pauses    []worker.Pause `json:"pauses,omitempty"`
	Resumed   []resumed      `json:"resumed,omitempty"`
	Cancelled []mark         `json:"cancelled,omitempty"`
}

// resumed records that an operator has resumed a queue or a job. Each host then ends its local pauses, and the pauses
// that its handlers have asked for.
type resumed struct {
	ID    string    `json:"id"`
	Queue string    `json:"queue"`
	Job   string    `json:"job,omitempty"`
	At    time.Time `json:"at"`

	ByCustomer bool `json:"by_customer,omitempty"`
}

// maxResumed is how many resumptions the state keeps. A few are enough, because hosts read them within seconds.
const maxResumed = 20

// Decode parses a shared state. Empty input gives the zero State, which holds before the first change.
func Decode(state json.RawMessage) (s State, err error) {
	if len(state) > 0 {
		err = json.Unmarshal(state, &s)
	}
	return s, err
}

// Board is the list that has the State.
var Board = sharedlist.Kind[State]{Name: "pauses and cancellations", Key: "board", Merge: func(s *State, own State, until time.Time) {
	s.Pauses = sharedlist.Entries(s.Pauses, own.Pauses, until, func(p worker.Pause) time.Time { return p.Since })
	s.Resumed = sharedlist.Entries(s.Resumed, own.Resumed, until, func(r resumed) time.Time { return r.At })
	s.Resumed = s.Resumed[max(0, len(s.Resumed)-maxResumed):]
	// A mark that has ended with its message stays, because the backup has that message too.
	s.Cancelled = sharedlist.Entries(s.Cancelled, own.Cancelled, time.Time{}, func(m mark) time.Time { return m.Until })
}}

// Place is the sharedlist.Place of the State. The hosts read it with the rest of their board.
type Place struct {
	Fleet *membership.Fleet
	state atomic.Pointer[json.RawMessage]
}

// NewPlace returns the place with a new fleet.
func NewPlace(o membership.Options) *Place {
	p, changed := &Place{}, o.Changed
	o.Changed = func(state json.RawMessage) error {
		p.state.Store(&state)
		if changed == nil {
			return nil
		}
		return changed(state)
	}
	p.Fleet = membership.New(o)
	return p
}

// Read implements sharedlist.Place. The state is its own version.
func (p *Place) Read(ctx context.Context, known []byte) (text, version []byte, err error) {
	if err := p.Fleet.Sync(ctx); err != nil {
		return nil, nil, err
	}
	if state := p.state.Load(); state != nil {
		text = *state
	}
	if known != nil && bytes.Equal(known, text) {
		return nil, nil, sharedlist.ErrSame
	}
	return text, append([]byte{}, text...), nil
}

// Change implements sharedlist.Place.
func (p *Place) Change(ctx context.Context, edit func([]byte) ([]byte, error)) error {
	return p.Fleet.Share(ctx, func(state json.RawMessage) (json.RawMessage, error) { return edit(state) })
}

// Resume ends the pauses of a queue, or of one job of it, on all hosts.
func (s *State) Resume(p worker.Pause) {
	s.Pauses = worker.WithoutPauses(s.Pauses, p)
	s.Resumed = append(s.Resumed[max(0, len(s.Resumed)-maxResumed+1):], resumed{rand.Text(), p.Queue, p.Job, time.Now().UTC(), p.ByCustomer})
}

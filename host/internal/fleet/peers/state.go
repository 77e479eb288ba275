package peers

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"time"

	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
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

// Change applies edit to the state that all hosts share.
func Change(ctx context.Context, f *fleet.Fleet, edit func(*State) error) error {
	return f.Share(ctx, func(state json.RawMessage) (json.RawMessage, error) {
		s, err := Decode(state)
		if err == nil {
			err = edit(&s)
		}
		if err != nil {
			return nil, err
		}
		return json.Marshal(s)
	})
}

// Resume ends the pauses of a queue, or of one job of it, on all hosts.
func (s *State) Resume(queue, job string) {
	s.Pauses = worker.WithoutPauses(s.Pauses, queue, job)
	s.Resumed = append(s.Resumed[max(0, len(s.Resumed)-maxResumed+1):], resumed{rand.Text(), queue, job, time.Now().UTC()})
}

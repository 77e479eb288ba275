package journal

import (
	"bytes"
	"crypto/sha256"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// from1 brings steps of format 1 to format 2, in memory. In format 1, each run has a hash of its state, and no time of the
// message, because every run found those of its own delivery. It returns the last run that started from the beginning with
// a state that the message no longer has, or nil. That run cannot be repeated.
func from1(steps []engine.Step, m *Message) (outdated *engine.RunStart) {
	for _, s := range steps {
		if s.Run == nil {
			continue
		}
		same := bytes.Equal(s.Run.State, hashOfState(m.Carry.State))
		s.Run.State = nil
		switch {
		case len(s.Run.Seed) == 0:
		case same:
			s.Run.State, s.Run.EnqueuedAt = m.Carry.State, m.EnqueuedAt
		default:
			outdated = s.Run
		}
	}
	return outdated
}

func hashOfState(state []byte) []byte {
	if len(state) == 0 {
		return nil
	}
	sum := sha256.Sum256(state)
	return sum[:8]
}

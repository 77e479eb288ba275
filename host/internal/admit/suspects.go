package admit

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// suspects runs messages that have stalled twice or more one at a time, beside healthy ones. If one of them kills the
// worker again, it is known which.
//
// Many brokers count every delivery, also of a message that was only held when its worker died. There a suspect runs
// only while no other suspect is held. From its arrival until a moment after its run began the queues receive nothing:
// a broker may give messages to the open request of a dead worker, and those would count as stalled, too.
type suspects struct {
	turn    chan struct{} // holds one while a suspect runs
	waiting atomic.Int64  // suspects that are held and do not run
	fewer   chan struct{} // signals that waiting went down
	resume  atomic.Int64  // when queues may receive again, in ticks; 0: now
}

const (
	// arrivalTime is how long messages that were already requested may take to arrive.
	arrivalTime = 100 * time.Millisecond
	// firstMoments is when most poison messages kill their process.
	firstMoments = time.Second
)

func newSuspects() suspects {
	return suspects{turn: make(chan struct{}, 1), fewer: make(chan struct{}, 1)}
}

// enter waits for the turn of a suspect that may be held meanwhile.
func (s *suspects) enter(ctx context.Context) (leave Place, ok bool) {
	select {
	case s.turn <- struct{}{}:
		return s.leave, true
	case <-ctx.Done():
		return nil, false
	}
}

// enterAlone takes the turn if it is free, and waits until no other suspect is held. If the turn is taken it does not
// wait, because the broker would blame m for a crash, too.
func (s *suspects) enterAlone(ctx context.Context, m *Message) (leave Place, ok bool) {
	select {
	case s.turn <- struct{}{}:
	default:
		return nil, false
	}
	s.pause(time.Minute) // longer than this can take; leave ends it
	s.remove(m)
	if !clock.Sleep(ctx, arrivalTime) || !s.waitAlone(ctx) {
		s.add(m)
		s.leave(false)
		return nil, false
	}
	s.pause(firstMoments)
	return s.leave, true
}

func (s *suspects) leave(bool) {
	s.resume.Store(0)
	<-s.turn
}

func (s *suspects) pause(d time.Duration) { s.resume.Store(clock.Ticks(time.Now().Add(d))) }

// AwaitsSuspect reports whether queues must not receive now, because a suspect must be alone.
func (h *Host) AwaitsSuspect() bool {
	s := &h.suspects
	if s.waiting.Load() > 0 {
		return true
	}
	t := s.resume.Load()
	return t != 0 && clock.Ticks(time.Now()) < t
}

// waitAlone waits until no suspect waits.
func (s *suspects) waitAlone(ctx context.Context) bool {
	for s.waiting.Load() > 0 {
		select {
		case <-s.fewer:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// add counts a suspect that is held.
func (s *suspects) add(m *Message) {
	m.counted = true
	s.waiting.Add(1)
}

// remove stops counting a message that is about to run or no longer held. It does nothing if m is not counted.
func (s *suspects) remove(m *Message) {
	if !m.counted {
		return
	}
	m.counted = false
	s.waiting.Add(-1)
	select {
	case s.fewer <- struct{}{}:
	default:
	}
}

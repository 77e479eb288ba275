package admit

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// suspects lets only one suspect run at a time, beside healthy messages. A suspect is a message that has stalled at
// least twice, and so may be crashing its workers. If the worker crashes again, it is clear which suspect was the
// cause.
//
// Many brokers count every delivery, even of a message that was only held when its worker died. With these brokers, a
// suspect runs only while no other suspect is held. Also, no queue receives from the suspect's arrival until shortly
// after its run has begun: a broker may give messages to the open request of a dead worker, and those messages would
// count as stalled too.
type suspects struct {
	turn    chan struct{} // a semaphore of size one, taken while a suspect runs
	waiting atomic.Int64  // how many suspects are held and do not run
	fewer   chan struct{} // signals that the count in waiting has decreased
	resume  atomic.Int64  // when queues may receive again, in ticks; 0 if they may receive now
}

const (
	// arrivalTime is how long messages that were already requested may take to arrive.
	arrivalTime = 100 * time.Millisecond
	// crashWindow is the time after the start of a run within which most poison messages crash their process.
	crashWindow = time.Second
)

func newSuspects() suspects {
	return suspects{turn: make(chan struct{}, 1), fewer: make(chan struct{}, 1)}
}

// enter waits until no other suspect runs. It is for a suspect that the broker does not blame for merely being held.
func (s *suspects) enter(ctx context.Context) (leave Place, ok bool) {
	select {
	case s.turn <- struct{}{}:
		return s.leave, true
	case <-ctx.Done():
		return nil, false
	}
}

// enterAlone lets m become the running suspect, and then waits until no other suspect is held. If another suspect
// already runs, enterAlone fails at once, because the broker would blame the waiting m for a crash too.
func (s *suspects) enterAlone(ctx context.Context, m *Message) (leave Place, ok bool) {
	select {
	case s.turn <- struct{}{}:
	default:
		return nil, false
	}
	s.pause(time.Minute) // stop receiving for longer than the waits below can take; leave ends this pause
	s.remove(m)
	if !clock.Sleep(ctx, arrivalTime) || !s.waitAlone(ctx) {
		s.add(m)
		s.leave(false)
		return nil, false
	}
	s.pause(crashWindow)
	return s.leave, true
}

func (s *suspects) leave(bool) {
	s.resume.Store(0)
	<-s.turn
}

func (s *suspects) pause(d time.Duration) { s.resume.Store(clock.Ticks(time.Now().Add(d))) }

// AwaitsSuspect reports whether the host's queues must not receive now, because a suspected poison message has to start
// with no other message arriving.
func (h *Host) AwaitsSuspect() bool {
	s := &h.suspects
	if s.waiting.Load() > 0 {
		return true
	}
	t := s.resume.Load()
	return t != 0 && clock.Ticks(time.Now()) < t
}

// waitAlone waits until no other suspect is held. It returns false if ctx ends first.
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
	chans.Ring(s.fewer)
}

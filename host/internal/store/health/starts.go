package health

import (
	"fmt"
	"sync"
	"time"
)

const (
	// SlowStart is the time from which it matters that a start is repeated.
	SlowStart = time.Millisecond
	// oftenLost is the number of lost instances that is no longer an accident.
	oftenLost = 3
	// startsPeriod is how long runs are added up. The current period counts, and the one before it.
	startsPeriod = 30 * time.Minute
)

// Starts compares the time that a job spends on starting instances with that of its runs. A start counts only when its
// instance is lost, because it is no fault that each slot starts once. The zero value is ready for use, and the methods
// may be called concurrently.
type Starts struct {
	mu              sync.Mutex
	current, before startSums
}

type startSums struct {
	since             time.Time
	lost              int
	starting, running time.Duration
}

// Ran notes a run on an instance that took the time start to start. kept says whether it serves another message.
func (s *Starts) Ran(start, run time.Duration, kept bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	if s.current.since.IsZero() {
		s.current.since = time.Now()
	}
	s.current.running += run
	if !kept {
		s.current.lost++
		s.current.starting += start
	}
}

func (s *Starts) expire() {
	if !s.current.since.IsZero() && time.Since(s.current.since) > startsPeriod {
		s.before, s.current = s.current, startSums{}
	}
	if !s.before.since.IsZero() && time.Since(s.before.since) > 2*startsPeriod {
		s.before = startSums{}
	}
}

// Trouble reports whether the starts take most of the time. why says what causes them, and what helps.
func (s *Starts) Trouble(why string) (Trouble, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	lost := s.before.lost + s.current.lost
	starting := s.before.starting + s.current.starting
	running := s.before.running + s.current.running
	if lost < oftenLost || starting <= running {
		return Trouble{}, false
	}
	each := starting / time.Duration(lost)
	share := 100 * float64(starting) / float64(starting+running)
	cause := fmt.Sprintf("%d %%, %s for each start, because %s", int(share), each.Round(time.Millisecond), why)
	return Trouble{Starting: true, What: "it spends most of its time starting", Cause: cause, Count: lost}, each >= SlowStart
}

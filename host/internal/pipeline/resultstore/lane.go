package resultstore

import "sync"

// lane makes one write at a time, for all callers that have come since the previous write began.
type lane struct {
	writing chan struct{} // holds a token during a write
	mu      sync.Mutex
	next    *group // collects the entries for the next write
}

// group is the entries of concurrent callers, which are written together.
type group struct {
	entries []entry
	done    chan struct{}
}

// put stores entries. It logs a failure, because no message may wait or run again for the sake of its result.
func (s *Store) put(l *lane, entries []entry) { s.putUntil(nil, l, entries) }

// putUntil is put, but returns when giveUp is closed, and leaves the write running. giveUp may be nil.
func (s *Store) putUntil(giveUp <-chan struct{}, l *lane, entries []entry) {
	if len(entries) == 0 {
		return
	}
	l.mu.Lock()
	first := l.next == nil
	if first {
		l.next = &group{done: make(chan struct{})}
	}
	g := l.next
	g.entries = append(g.entries, entries...)
	l.mu.Unlock()
	switch {
	case first && giveUp == nil:
		s.writeGroup(l, g)
	case first:
		go s.writeGroup(l, g)
	}
	select {
	case <-g.done:
	case <-giveUp:
	}
}

func (s *Store) writeGroup(l *lane, g *group) {
	defer close(g.done)
	l.writing <- struct{}{}
	defer func() { <-l.writing }()
	l.mu.Lock()
	l.next = nil
	l.mu.Unlock()
	if err := s.write(lastOfEach(g.entries)); err != nil {
		s.warn("could not keep the results of messages; their senders may wait in vain", err)
	}
}

// lastOfEach leaves only the last entry of each key.
func lastOfEach(entries []entry) []entry {
	last := make(map[key]int, len(entries))
	for i, e := range entries {
		last[e.key] = i
	}
	all := entries[:0]
	for i, e := range entries {
		if last[e.key] == i {
			all = append(all, e)
		}
	}
	return all
}

// stopWrites waits for the writes in both lanes. No other write begins until the caller calls resume.
func (s *Store) stopWrites() (resume func()) {
	s.bulky.writing <- struct{}{}
	s.usual.writing <- struct{}{}
	return func() {
		<-s.usual.writing
		<-s.bulky.writing
	}
}

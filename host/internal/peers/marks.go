package peers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/ledger"
)

// If a broker cannot find a cancelled message by its id, the message is marked for all hosts. The host that has the
// message, or gets it next, ends it and removes the mark.
const (
	// markLife is how long a mark lasts, and maxMarks how many there may be at one broker.
	markLife = 30 * 24 * time.Hour
	maxMarks = 1000
	// marksTick is how soon a host removes the marks of messages that ended there.
	marksTick = time.Second
)

// mark names a cancelled message.
type mark struct {
	Queue string    `json:"queue"`
	ID    string    `json:"id"`
	Until time.Time `json:"until"`
}

// Cancel cancels a message at its next delivery.
func (s *State) Cancel(queue, id string) error {
	now := time.Now()
	s.Cancelled = slices.DeleteFunc(s.Cancelled, func(m mark) bool {
		return m.Queue == queue && m.ID == id || now.After(m.Until)
	})
	if n := len(s.Cancelled); n >= maxMarks {
		return fmt.Errorf("%d cancelled messages are still waiting for their next delivery: %w", n, drivers.ErrQuota)
	}
	s.Cancelled = append(s.Cancelled, mark{queue, id, now.Add(markLife).UTC()})
	return nil
}

// markedMessage is a mark without its time.
type markedMessage struct{ queue, id string }

// Marks is a host's copy of the marks at one broker. It implements worker.Marks.
type Marks struct {
	// all has the marks as they were last read. It is nil while there are none, so that a delivery costs one atomic load.
	all atomic.Pointer[map[markedMessage]bool]

	mu    sync.Mutex
	fresh []mark                 // new, not looked at yet
	done  map[markedMessage]bool // ended here; their marks must be removed
}

// Has implements worker.Marks.
func (l *Marks) Has(queue, id string) bool {
	all := l.all.Load()
	return all != nil && (*all)[markedMessage{queue, id}]
}

// Done implements worker.Marks.
func (l *Marks) Done(queue, id string) {
	if l.Has(queue, id) {
		l.mu.Lock()
		l.done[markedMessage{queue, id}] = true
		l.mu.Unlock()
	}
}

// set replaces the marks.
func (l *Marks) set(list []mark) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	all := map[markedMessage]bool{}
	for _, m := range list {
		if now.After(m.Until) {
			continue
		}
		all[markedMessage{m.Queue, m.ID}] = true
		if !l.Has(m.Queue, m.ID) {
			l.fresh = append(l.fresh, m)
		}
	}
	if len(all) == 0 {
		l.all.Store(nil)
		return
	}
	l.all.Store(&all)
}

// removeDone removes the marks of messages that ended here.
func (f *Follower) removeDone(ctx context.Context) error {
	l := &f.marks
	l.mu.Lock()
	gone := maps.Clone(l.done)
	l.mu.Unlock()
	if len(gone) == 0 {
		return nil
	}
	err := Change(ctx, f.fleet, func(s *State) error {
		s.Cancelled = slices.DeleteFunc(s.Cancelled, func(m mark) bool { return gone[markedMessage{m.Queue, m.ID}] })
		return nil
	})
	if err != nil {
		return fmt.Errorf("remove the marks of cancelled messages: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.done, func(m markedMessage, _ bool) bool { return gone[m] })
	return nil
}

// cancelMarked cancels the newly marked messages that this host holds.
func (f *Follower) cancelMarked(ctx context.Context, h Host) {
	f.marks.mu.Lock()
	fresh := f.marks.fresh
	f.marks.fresh = nil
	f.marks.mu.Unlock()
	for _, m := range fresh {
		if h.Peers.Applies(f.broker, m.Queue) && len(h.Worker.Cancel(m.Queue, m.ID)) == 0 && h.endedSince(ctx, m) {
			f.marks.Done(m.Queue, m.ID)
		}
	}
}

// endedSince reports whether a message ended here after it was marked, but before this host had read the mark.
// Such a mark must go: a replay of the message's dead letter has the same id and would be cancelled.
func (h Host) endedSince(ctx context.Context, m mark) bool {
	marked := m.Until.Add(-markLife)
	if time.Since(marked) > time.Minute { // a starting host reads all marks, and asking the ledger for each is slow
		return false
	}
	rows, err := h.Runs(ctx, ledger.Filter{Queue: m.Queue, ID: m.ID, Limit: 1, MaxResult: 1})
	return err == nil && len(rows) > 0 && rows[0].Final() && rows[0].Finished.After(marked)
}

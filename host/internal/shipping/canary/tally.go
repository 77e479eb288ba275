package canary

import (
	"container/list"
	"sync"

	"github.com/guesthand/guesthand/host/internal/shipping/record"
)

// Tally counts the messages of a canary on this host. Its methods may be called concurrently.
//
// A success counts only when all messages that began before it have ended. Otherwise a canary that hangs on half of its
// messages would collect enough successes before its first timeout.
type Tally struct {
	mu      sync.Mutex
	running list.List     // for each message in flight, oldest first: the successes that wait for it, as an int
	pending record.Counts // not stored yet
	stored  int           // the failures of all hosts, including the failures that Store is passing on
	closed  bool
}

func (t *Tally) begin() *list.Element {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running.PushBack(0)
}

func (t *Tally) end(turn *list.Element, counts record.Counts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	counts.Succeeded += turn.Value.(int)
	if earlier := turn.Prev(); earlier != nil {
		earlier.Value = earlier.Value.(int) + counts.Succeeded
		counts.Succeeded = 0
	}
	t.running.Remove(turn)
	t.pending.Add(counts)
}

// isOpen reports whether the canary gets new messages. After enough failures it gets none, even if the store is out of reach.
func (t *Tally) isOpen(r record.Rules) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.closed && r.Judge(record.Counts{Failed: t.stored + t.pending.Failed}) == record.Running
}

// Close stops giving new messages to the canary. Durable messages that have begun on it still get there.
func (t *Tally) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

// Store passes the counts that are not stored yet to add, which returns the sum of all hosts.
//
// After an error the counts may or may not be stored. Failures are then passed again and successes are not, so that an error never
// helps a canary.
func (t *Tally) Store(add func(record.Counts) (record.Counts, error)) (record.Counts, error) {
	t.mu.Lock()
	taken := t.pending
	t.pending = record.Counts{}
	t.stored += taken.Failed
	t.mu.Unlock()
	sum, err := add(taken)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.stored = sum.Failed
		return sum, nil
	}
	t.stored -= taken.Failed
	taken.Succeeded = 0
	taken.Add(t.pending)
	t.pending = taken
	return sum, err
}

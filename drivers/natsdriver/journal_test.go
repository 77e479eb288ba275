package natsdriver_test

import (
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// journal is a journal in memory that counts its slots.
type journal struct {
	mu    sync.Mutex
	next  int
	slots map[int]natsdriver.Started
}

func (j *journal) Epoch() uint64                         { return 1 }
func (j *journal) Unclean() (bool, []natsdriver.Started) { return false, nil }
func (j *journal) Recovered() error                      { return nil }
func (j *journal) Close() error                          { return nil }

func (j *journal) Start(s natsdriver.Started) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.next++
	j.slots[j.next] = s
	return j.next
}

func (j *journal) Clear(slot int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.slots, slot)
}

func (j *journal) used() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.slots)
}

// TestLostStartsAreForgotten: a run lost its lease and is never settled. Its slot in the journal, which has a
// limited number, is freed.
func TestLostStartsAreForgotten(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	j := &journal{slots: map[int]natsdriver.Started{}}
	o := natsdriver.Options{Journal: func(string, string) (natsdriver.Journal, error) { return j, nil }}
	q := opened(t, s, o, drivers.QueueOptions{Lease: 300 * time.Millisecond})
	send(t, q, drivers.Message{Job: "job"})
	q.(drivers.StartRecorder).RecordStart(receive(t, q, 1)[0])
	if j.next != 1 {
		t.Fatalf("%d starts noted", j.next)
	}
	eventually(t, "it is forgotten", func() bool { return j.used() == 0 })
}

package natsdriver_test

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// disk has the journals of a host, and outlives the drivers that use it.
type disk struct{ journals sync.Map }

func (d *disk) open(stream, consumer string) (natsdriver.Journal, error) {
	stored, _ := d.journals.LoadOrStore(stream+"."+consumer, &lastingJournal{slots: map[int]natsdriver.Started{}})
	j := stored.(*lastingJournal)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.epoch++
	j.unclean = j.inUse
	j.inUse = true
	j.cutOff = slices.Collect(maps.Values(j.slots))
	clear(j.slots)
	return j, nil
}

type lastingJournal struct {
	mu             sync.Mutex
	epoch          uint64
	inUse, unclean bool
	slots          map[int]natsdriver.Started
	next           int
	cutOff         []natsdriver.Started
}

func (j *lastingJournal) Epoch() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.epoch
}

func (j *lastingJournal) Start(s natsdriver.Started) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.next++
	s.Epoch = j.epoch
	j.slots[j.next] = s
	return j.next
}

func (j *lastingJournal) Clear(slot int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.slots, slot)
}

func (j *lastingJournal) Unclean() (bool, []natsdriver.Started) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.unclean, j.cutOff
}

func (j *lastingJournal) Recovered() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unclean = false
	return nil
}

func (j *lastingJournal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.inUse = false
	return nil
}

// With a journal, a crash counts as a stall only for the message whose run had started, at any priority.
func TestOnlyStartedMessagesStall(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	o := natsdriver.Options{Journal: new(disk).open}
	qo := drivers.QueueOptions{Lease: 2 * time.Second}
	crashing := open(t, s, o)
	q := openQueue(t, crashing, qo)
	send(t, q, drivers.Message{ID: "started", Job: "job"}, drivers.Message{ID: "held", Job: "job"},
		drivers.Message{ID: "urgent", Job: "job", Priority: "high"})
	for _, d := range receive(t, q, 3) {
		if d.ID != "held" {
			q.(drivers.StartRecorder).RecordStart(d)
		}
	}
	crashing.Abandon()

	qo.Lease = 6 * time.Second // the driver must also move the delays to the new lease
	q = opened(t, s, o, qo)
	want := map[string]int{"started": 1, "urgent": 1, "held": 0}
	for _, d := range receive(t, q, 3) {
		if d.Carry.Stalls != want[d.ID] || d.Stalled != want[d.ID] {
			t.Errorf("after a crash, %s has %d stalls and reports %d, want %d", d.ID, d.Carry.Stalls, d.Stalled, want[d.ID])
		}
		settle(t, q, requeue(d, d.Carry.Tally))
	}
	for _, d := range receive(t, q, 3) {
		if d.Stalled != 0 {
			t.Errorf("after a retry, %s reports %d stalls, want 0", d.ID, d.Stalled)
		}
		settle(t, q, ack(d))
	}
	queuetest.HasCounts(t, q, drivers.Counts{})
}

// Move takes along stalls of a crash, failures, delays and dead letters. A second Move stores nothing twice.
func TestMoveKeepsCounts(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	o := natsdriver.Options{URL: s.URL, Journal: new(disk).open}
	crashing := open(t, s, o)
	q := openQueue(t, crashing, drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "started", "failed", "dead")
	ds := receive(t, q, 3)
	q.(drivers.StartRecorder).RecordStart(ds[0])
	failed := requeue(ds[1], drivers.Tally{Failures: 2})
	failed.Delay = time.Hour
	settle(t, q, failed, bury(ds[2]))
	crashing.Abandon()
	publish(t, s, &nats.Msg{Subject: "guesthand.q.bare"})

	from := openURL(t, o)
	to := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL, Moved: true})
	for _, want := range []map[string]natsdriver.Moved{
		{"guesthand_q": {Stream: "guesthand_q", Messages: 3, Counted: 2}, "guesthand-dead_q": {Stream: "guesthand-dead_q", Messages: 1}},
		{"guesthand_q": {Stream: "guesthand_q"}, "guesthand-dead_q": {Stream: "guesthand-dead_q", Known: 1}},
	} {
		got := map[string]natsdriver.Moved{}
		if err := from.Move(t.Context(), to, func(m natsdriver.Moved) { got[m.Stream] = m }); err != nil || !maps.Equal(got, want) {
			t.Fatalf("Move() = %v after %+v, want %+v", err, got, want)
		}
	}
	q = openQueue(t, to, drivers.QueueOptions{})
	want := map[string]drivers.Tally{"started": {Stalls: 1}, "guesthand_q:4": {}}
	for _, d := range receive(t, q, 2) {
		if tally, ok := want[d.ID]; !ok || d.Carry.Tally != tally {
			t.Errorf("Receive() = %s with %+v, want one of %+v", d.ID, d.Carry.Tally, want)
		}
		settle(t, q, ack(d))
	}
	queuetest.HasCounts(t, q, drivers.Counts{Depth: 1, Delayed: 1, Dead: 1})
	waiting, err := q.(drivers.Finder).FindWaiting(t.Context(), "failed")
	if err != nil || len(waiting) != 1 || waiting[0].Carry.Failures != 2 || time.Until(waiting[0].NotBefore) < 50*time.Minute {
		t.Errorf("FindWaiting() = %+v, %v, want one message with two failures that is due in an hour", waiting, err)
	}
}

// keys is a natsdriver.Keys that shows its keys only after restart.
type keys struct{ noted, earlier []natsdriver.SentKey }

func (k *keys) Remember(sent []natsdriver.SentKey) { k.noted = append(k.noted, sent...) }

func (k *keys) Earlier(sum [16]byte) (natsdriver.SentKey, bool) {
	i := slices.IndexFunc(k.earlier, func(s natsdriver.SentKey) bool { return s.Sum == sum })
	if i < 0 {
		return natsdriver.SentKey{}, false
	}
	return k.earlier[i], true
}

func (k *keys) restart() { k.earlier = k.noted }

// A key from before the server's restart makes a duplicate without a request to the server.
func TestRememberedKeys(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	k := &keys{}
	q := opened(t, s, natsdriver.Options{Keys: k}, drivers.QueueOptions{SendOnly: true})
	send(t, q, drivers.Message{Job: "job"}, drivers.Message{ID: "first", Job: "job", Key: "a"})
	if len(k.noted) != 1 || k.noted[0].Seq != 2 || time.Until(k.noted[0].Until) < time.Minute {
		t.Fatalf("Send() noted the keys %+v, want only that of message 2, for two minutes", k.noted)
	}
	k.restart()
	nc, _ := client(t, s)
	published, err := nc.SubscribeSync("guesthand.q.>")
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	sent := q.Send(t.Context(), []drivers.Message{{Job: "job", Key: "a"}, {ID: "other", Job: "job", Key: "b", Payload: []byte("b")}})
	if want := []drivers.Sent{{ID: "first", Duplicate: true}, {ID: "other"}}; !slices.Equal(sent, want) {
		t.Errorf("Send() = %+v, want %+v", sent, want)
	}
	if m, err := published.NextMsg(queuetest.Patience); err != nil || string(m.Data) != "b" {
		t.Errorf("the first published message is %+v, %v, want the one with the new key", m, err)
	}
}

package pgdriver_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// TestKilledServerKeepsWhatItConfirmed: a killed server may forget claims, because they do not wait for the disk. It
// keeps everything else that it confirmed: sent messages exist until they are finished, finished ones do not come
// again, and failures stay counted.
func TestKilledServerKeepsWhatItConfirmed(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t, "wal_writer_delay=10s") // only a commit that waits for the disk gets there
	q := worker(t, s, quick, drivers.QueueOptions{Lease: 2 * time.Second})
	const kills, each = 4, 150
	type state struct {
		failures         int
		finished, buried bool
		doubt            bool // a request about it got no answer
	}
	var mu sync.Mutex
	all := map[string]*state{}
	handle := func(d *drivers.Delivery, verdict drivers.Verdict) {
		mu.Lock()
		st := all[d.ID]
		mu.Unlock()
		if st == nil {
			st = &state{doubt: true} // its Send got no answer
			mu.Lock()
			all[d.ID] = st
			mu.Unlock()
		}
		if (st.finished || st.buried) && !st.doubt {
			t.Errorf("%s comes again, after it was finished", d.ID)
		}
		if got := d.Carry.Failures; got < st.failures || got > st.failures && !st.doubt {
			t.Errorf("%s has %d failures, want %d", d.ID, got, st.failures)
		}
		st.failures = d.Carry.Failures
		settlement := drivers.Settlement{Delivery: d, Verdict: verdict, Carry: d.Carry, Death: &drivers.Death{Reason: "r"}}
		if verdict == drivers.Requeue {
			settlement.Carry.Failures++
		}
		switch err := q.Settle(t.Context(), []drivers.Settlement{settlement})[0]; {
		case err == nil && verdict == drivers.Requeue:
			st.failures++
		case err == nil:
			st.finished, st.buried = verdict == drivers.Ack, verdict == drivers.Dead
		case !errors.Is(err, drivers.ErrLeaseLost):
			st.doubt = true
		}
	}
	for kill := range kills {
		var ids []string
		var ms []drivers.Message
		for i := range each {
			id := fmt.Sprintf("%d-%03d", kill, i)
			ids, ms = append(ids, id), append(ms, drivers.Message{ID: id, Job: "job"})
		}
		eventually(t, "sent", func() bool { return errors.Join(queuetest.SendResults(t, q, ms...)...) == nil })
		mu.Lock()
		for _, id := range ids {
			if all[id] == nil {
				all[id] = &state{}
			}
		}
		mu.Unlock()
		at, killed := rand.IntN(each), make(chan struct{})
		for n := range each {
			if n == at {
				go func() {
					defer close(killed)
					s.Kill()
					s.Restart()
				}()
			}
			d := receive(t, q, 1)[0]
			handle(d, []drivers.Verdict{drivers.Ack, drivers.Requeue, drivers.Dead, drivers.Ack}[n%4])
		}
		<-killed
	}
	c := client(t, s.URL)
	eventually(t, "all that waits is finished", func() bool {
		if left := value[int](t, c, "SELECT count(*) FROM guesthand.messages"); left == 0 {
			return true
		}
		handle(receive(t, q, 1)[0], drivers.Ack)
		return false
	})
	for id, st := range all {
		dead := value[int](t, c, "SELECT count(*) FROM guesthand.dead_letters WHERE id = $1", id)
		if !st.doubt && (dead == 1) != st.buried || !st.doubt && !st.finished && !st.buried || dead > 1 && !st.doubt {
			t.Errorf("%s: %+v, %d dead letters", id, *st, dead)
		}
	}
}

// TestNotifyIsDebounced: the driver sends few notifications, however many messages it sends. The server commits
// transactions with a notification one at a time.
func TestNotifyIsDebounced(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	sql(t, c, "LISTEN guesthand")
	begun := time.Now()
	for i := range 200 {
		send(t, q, drivers.Message{ID: fmt.Sprint(i)})
	}
	if _, err := c.WaitForNotification(t.Context()); err != nil { // a goroutine sends it, maybe after the last message
		t.Fatal(err)
	}
	maximum := int(time.Since(begun)/(100*time.Millisecond)) + 2
	closeAll(t, q)
	sql(t, client(t, s.URL), "SELECT pg_notify('guesthand', 'end')")
	for n := 1; ; n++ {
		word, err := c.WaitForNotification(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if word.Payload == "end" {
			if n > maximum {
				t.Errorf("%d notifications of 200 messages, want 1 to %d", n, maximum)
			}
			return
		}
	}
}

package capabilities_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const chainConfig = `
drain = "300ms"
[brokers.b]
driver = "embedded"
dir = "data/broker"
[queues.q]
broker = "b"
concurrency = 8
lease = "5s"
retry = { max_attempts = 2, base = "10ms", max_stalls = 100000 }
[queues.done]
broker = "b"
handler = "nobody"
retry = {}
[handlers.first]
send = ["q"]
[handlers.second]
send = ["q"]
[handlers.third]
send = ["done"]
[admin]
listen = "none"
`

// A chain of three jobs, on a host that is killed again and again. For every first message that succeeds, the
// last one arrives. For a first message that fails, none does.
func TestChainUnderKill(t *testing.T) {
	t.Parallel()
	n, kills := 900, 6
	if sitetest.Soak() {
		n, kills = 10_000, 50
	}
	s := sitetest.New(t, chainConfig)
	s.Effects("first", "second", "third")
	p := s.Start()
	op := hosttest.Op
	failing := func(i int) bool { return i%10 == 3 }
	ms := make([]drivers.Message, n)
	for i := range ms {
		third := op('s', "done end", 0, strconv.Itoa(i))
		second := op('s', "q third", 0, third)
		first := op('s', "q second", 0, second)
		if failing(i) {
			first += op('r', "", int64(1+11*(i/10%2)), "") // retry, or permanent
		}
		ms[i] = drivers.Message{Job: "first", Payload: []byte(first)}
	}
	done, unfinished := 0, 0
	for batch := range slices.Chunk(ms, n/kills) {
		s.SendAll("q", batch)
		ended := done + len(batch)/10
		hosttest.Eventually(t, sitetest.Patience, "some of them to end", func() bool { done = s.Depth("done"); return done >= ended })
		unfinished += s.Depth("q")
		p.Kill()
		p = s.Start()
	}
	hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
	p.Stop()

	ends := received(s, "done")
	repeats := 0
	for i := range n {
		count := ends[strconv.Itoa(i)]
		switch {
		case failing(i) && count > 0:
			t.Errorf("message %d failed, and its last job ran %d times", i, count)
		case !failing(i) && count == 0:
			t.Errorf("message %d succeeded, and its last job never ran", i)
		case count > 1:
			repeats += count - 1
		}
	}
	t.Logf("%d messages were unfinished at the %d kills, %d of %d ends were repeated", unfinished, kills, repeats, n)
}

// received counts the messages in a queue by payload. No host may be running.
func received(s *sitetest.Site, queue string) map[string]int {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), sitetest.Patience)
	defer cancel()
	d, err := embeddeddriver.Open(ctx, embeddeddriver.Options{Dir: filepath.Join(s.Dir, "data", "broker"), LockWait: sitetest.Patience})
	if err != nil {
		s.T.Fatal(err)
	}
	defer d.Close(context.WithoutCancel(ctx))
	q, err := d.OpenQueue(ctx, drivers.QueueOptions{Name: queue, Lease: 10 * time.Minute})
	if err != nil {
		s.T.Fatal(err)
	}
	c, err := q.Counts(ctx)
	if err != nil {
		s.T.Fatal(err)
	}
	payloads := map[string]int{}
	for got := 0; got < c.Depth; {
		ds, err := q.Receive(ctx, c.Depth-got)
		if err != nil {
			s.T.Fatal(fmt.Errorf("%w after %d of %d", err, got, c.Depth))
		}
		for _, m := range ds {
			payloads[string(m.Payload)]++
		}
		got += len(ds)
	}
	return payloads
}

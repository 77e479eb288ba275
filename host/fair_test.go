package host_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

const fairByTenant = "fair = \"header:Tenant\"\n"

// produce sends n messages as another producer would, which knows nothing of subqueues. Their tenants alternate.
func (r *rig) produce(n, tenants int, job, payload string) drivers.Queue {
	r.t.Helper()
	q, err := r.driver.OpenQueue(r.t.Context(), drivers.QueueOptions{Name: "q", Create: true, SendOnly: true})
	if err != nil {
		r.t.Fatal(err)
	}
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = drivers.Message{ID: fmt.Sprintf("m%05d", i), Job: job, Payload: []byte(payload),
			Headers: drivers.Header{"Tenant": {fmt.Sprint(i % tenants)}}}
	}
	if err := drivers.FirstError(q.Send(r.t.Context(), ms)); err != nil {
		r.t.Fatal(err)
	}
	return q
}

func (r *rig) awaitEmpty(q drivers.Queue) {
	r.t.Helper()
	hosttest.Eventually(r.t, 4*patience, "an empty queue", func() bool {
		c, err := q.Counts(r.t.Context())
		return err == nil && c.Depth == 0
	})
}

// countingFetches counts the messages that come from subqueues.
type countingFetches struct {
	drivers.Queue
	drivers.Subqueues
	fetched *atomic.Int64
}

func (c countingFetches) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	got, err := c.Subqueues.ReceiveFrom(ctx, want)
	for _, ds := range got {
		c.fetched.Add(int64(len(ds)))
	}
	return got, err
}

// A backlog that would take many minutes does not delay another customer, and does not circle between host and broker.
func TestFairQueueReachesOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		tenants int
		handler string
	}{
		"one customer":       {1, ""},
		"forty customers":    {40, ""},
		"full handler":       {1, "concurrency = 1"},
		"limit per customer": {1, `limits = [{ running = 1, key = "header:Tenant" }]`},
		"rate per customer":  {40, `limits = [{ rate = "1/h", key = "header:Tenant" }]`},
		"limit of the job":   {3, `limits = [{ running = 1 }]`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, quick+fairByTenant+"[handlers.puppet]\n"+tt.handler+"\n")
			r.restless("the backlog stays")
			var fetched atomic.Int64
			r.wrap = func(q drivers.Queue) drivers.Queue { return countingFetches{q, q.(drivers.Subqueues), &fetched} }
			r.install("puppet")
			r.produce(20_000, tt.tenants, "puppet", "sleep 50")
			h := r.start()
			h.end(h.send("puppet", "0", "Tenant", "small"))
			h.end(h.send("puppet", "0")) // without the header
			n := int(fetched.Load())
			if runs, err := h.Runs(t.Context(), ledger.Filter{Limit: 1000}); err != nil || n > 2*len(runs)+500 {
				t.Errorf("%d messages were fetched for %d runs, %v", n, len(runs), err)
			}
		})
	}
}

// Free slots do not help a customer whose handler has a rate, so its backlog is set aside.
func TestWideFairQueueReachesOthers(t *testing.T) {
	t.Parallel()
	r := newRig(t, wide+fairByTenant+"handler = \"puppet\"\n[handlers.puppet]\nrate = \"150/s\"\n")
	r.restless("the backlog stays")
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "0")) // now all slots are free
	r.produce(20_000, 1, "puppet", "0")
	h.end(h.send("puppet", "0", "Tenant", "small"))
}

// The messages of a customer start in order, and waiting costs no attempt.
func TestFairQueueKeepsOrder(t *testing.T) {
	t.Parallel()
	const n = 600
	r := newRig(t, quick+fairByTenant+"[handlers.puppet]\nlimits = [{ running = 1, key = \"header:Tenant\" }]\n")
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "0"))
	r.awaitEmpty(r.produce(n, 1, "puppet", "sleep 2"))
	h.end(fmt.Sprintf("m%05d", n-1))
	rows, err := h.Runs(t.Context(), ledger.Filter{Limit: 2 * n})
	if err != nil {
		t.Fatal(err)
	}
	rows = slices.DeleteFunc(rows, func(r ledger.Row) bool { return !strings.HasPrefix(r.ID, "m") })
	slices.SortFunc(rows, func(a, b ledger.Row) int { return a.Started.Compare(b.Started) })
	for i := 1; i < len(rows); i++ {
		if rows[i].ID <= rows[i-1].ID || rows[i].Attempt != 1 {
			t.Fatalf("attempt %d of %s ran after %s", rows[i].Attempt, rows[i].ID, rows[i-1].ID)
		}
	}
}

// Messages over a limit are shown as such. They still run after the operator has removed fair.
func TestFairQueueLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+fairByTenant+"[handlers.puppet]\nlimits = [{ rate = \"1/h\", key = \"header:Tenant\" }]\n")
	r.install("puppet")
	h := r.start()
	q := r.produce(300, 1, "puppet", "0")
	hosttest.Eventually(t, patience, "a message that waits for the limit, with its customer", func() bool {
		all, err := h.Waiting(t.Context(), ledger.Filter{})
		return err == nil && slices.ContainsFunc(all, func(w worker.Waiting) bool {
			return w.Why == worker.WhyLimit && w.Customer != "" && !w.WhySince.IsZero()
		})
	})
	h.end(h.send("puppet", "0", "Tenant", "small"))
	h.stop()
	if names, err := q.(drivers.Subqueues).ListSubqueues(t.Context()); len(names) != 1 {
		t.Fatalf("subqueues %q, %v", names, err)
	}
	r.config = baseConfig + quick
	r.start()
	r.awaitEmpty(q)
}

// While a queue that is no longer fair empties its subqueues, a job over its limit does not hold up the other jobs.
func TestFormerlyFairQueueReachesOthers(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.limited]\nlimits = [{ rate = \"1/h\" }]\n")
	r.restless("the backlog stays")
	r.install("limited")
	r.install("puppet")
	left := []drivers.Message{{ID: "left", Job: "puppet", Payload: []byte("0"), Subqueue: "old"}}
	if err := drivers.FirstError(r.produce(1000, 1, "limited", "0").Send(t.Context(), left)); err != nil {
		t.Fatal(err)
	}
	h := r.start()
	h.end(h.send("puppet", "0"))
	h.end("left")
}

// During a rolling restart, a host that still has fair can fill a subqueue after the last host without it has started.
func TestSubqueuesThatAppearAfterTheStart(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "0"))
	left := make([]drivers.Message, 200)
	for i := range left {
		left[i] = drivers.Message{ID: fmt.Sprint(i), Job: "puppet", Payload: []byte("0"), Subqueue: fmt.Sprint("old", i%3)}
	}
	q := r.reader("q")
	if err := drivers.FirstError(q.Send(t.Context(), left)); err != nil {
		t.Fatal(err)
	}
	r.awaitEmpty(q)
	if got := outcomes(h.end("199")); got != "success/acked" {
		t.Errorf("the last message ended in %s, want one success", got)
	}
}

// There can be far more customers than subqueues.
func TestFairQueueWithManyCustomers(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+fairByTenant+"[handlers.puppet]\nlimits = [{ running = 1, key = \"header:Tenant\" }]\n")
	r.install("puppet")
	r.start()
	r.awaitEmpty(r.produce(4000, 900, "puppet", "0"))
}

// Customers get the starts of a job's rate in turn, although the last ones wait for over a minute.
func TestFairShareOfARate(t *testing.T) {
	if os.Getenv("GUESTHAND_FLEET_SOAK") == "" {
		t.Skip("takes two minutes: make soak-fleet")
	}
	const tenants = 300
	r := newRig(t, quick+fairByTenant+"[handlers.puppet]\nlimits = [{ rate = \"3/s\" }]\n")
	r.install("puppet")
	r.produce(5*tenants, tenants, "puppet", "0")
	h := r.start()
	hosttest.Eventually(t, 10*patience, "a turn for each, and a few more", func() bool { return h.Settled() >= tenants*5/4 })
	for i := range tenants {
		if len(h.history(fmt.Sprintf("m%05d", i))) == 0 {
			t.Fatalf("tenant %d has had no run", i)
		}
	}
}

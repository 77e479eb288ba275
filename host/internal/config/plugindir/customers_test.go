package plugindir_test

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// greedy has many handlers, whose loads never end while hangs is true.
type greedy struct {
	hangs   atomic.Bool
	hanging atomic.Int64
	jobs    []string
}

func (g *greedy) assign(c *crowd, n int) {
	module := version(c.t, 'E')
	for i := range n {
		a := &plugindir.Assignment{Read: func(ctx context.Context) (_, _ []byte, _ error) {
			if g.hangs.Load() {
				g.hanging.Add(1)
				<-ctx.Done()
			}
			return module, nil, ctx.Err()
		}}
		a.Customer = "eve"
		g.jobs = append(g.jobs, fmt.Sprint("eve-", i))
		c.Assign(g.jobs[i], a)
	}
}

func TestCustomerGetsOneLoad(t *testing.T) {
	t.Parallel()
	for _, n := range []int{4, 30} { // the larger number goes to the backlog
		c := &crowd{fixture: setUp(t)}
		c.configureWith(2, "")
		c.open(c.options())
		var eve greedy
		eve.hangs.Store(true)
		eve.assign(c, n)
		hosttest.Eventually(t, patience, "a load", func() bool { return eve.hanging.Load() > 0 })
		c.Assign("quiet", assignment(version(t, 'Q'), ""))
		c.answers("quiet", 'Q')
		if got := eve.hanging.Load(); got != 1 {
			t.Errorf("a customer with %d handlers has begun %d loads, want 1", n, got)
		}
	}
}

func TestCustomerGetsHalfOfTheWakes(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.open(c.options())
	half := runtime.GOMAXPROCS(0)
	var eve greedy
	eve.assign(c, 2*half+10)
	c.Wait(t.Context())
	hosttest.Eventually(t, patience, "no module in memory", func() bool { return c.inMemory() == "" })
	eve.hangs.Store(true)
	for _, job := range eve.jobs {
		if demand, err := c.Demand(job); demand == nil {
			t.Fatalf("Demand(%s) = nil, %v, want a demand", job, err)
		}
	}
	hosttest.Eventually(t, patience, "the wakes", func() bool { return eve.hanging.Load() >= int64(half) })
	c.answers("a", 'a')
	if got := eve.hanging.Load(); got != int64(half) {
		t.Errorf("the customer has %d wakes, want %d", got, half)
	}
}

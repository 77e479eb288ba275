package limit_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func ofTenant(name string) *drivers.Delivery {
	return &drivers.Delivery{Headers: drivers.Header{"Tenant": {name}}}
}

// expectOpens checks when a tenant's message may run. A zero time means now.
func expectOpens(t *testing.T, when string, l *limit.Limiter, budgets []limit.Limit, tenant string, want time.Time) {
	t.Helper()
	if _, got := l.OverBudget(t.Context(), "job", budgets, ofTenant(tenant)); !got.Equal(want) {
		t.Errorf("%s, OverBudget() for %s = %v, want %v", when, tenant, got, want)
	}
}

func TestHostsKeepABudgetTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the bubble begins at midnight, and so with a period
		f := newFleet(t)
		a := f.host("a")
		b := f.host("b")
		a.start()
		stopB := b.start()
		began := time.Now()
		var now time.Time
		budgets := []limit.Limit{{CPU: time.Second, Per: time.Minute, Key: "header:Tenant"}, {CPU: time.Minute, Per: time.Hour}}

		a.Charge("job", budgets, ofTenant("acme"), 600*time.Millisecond)
		time.Sleep(2 * time.Second)
		expectOpens(t, "within the budget", b.Limiter, budgets, "acme", now)
		b.Charge("job", budgets, ofTenant("acme"), 1900*time.Millisecond)
		expectOpens(t, "at once after an overdraft", b.Limiter, budgets, "acme", began.Add(2*time.Minute))
		stopB()
		expectOpens(t, "on the other host", a.Limiter, budgets, "acme", began.Add(2*time.Minute))
		expectOpens(t, "for another tenant", a.Limiter, budgets, "globex", now)

		time.Sleep(2 * time.Minute)
		expectOpens(t, "with half of the third period's budget", a.Limiter, budgets, "acme", now)
		a.Charge("job", budgets, ofTenant("acme"), 500*time.Millisecond)
		expectOpens(t, "when that is used", a.Limiter, budgets, "acme", began.Add(3*time.Minute))

		a.Charge("job", budgets, nil, time.Minute)
		expectOpens(t, "after a long start", a.Limiter, budgets, "globex", began.Add(time.Hour))
		budgets[1].CPU *= 2
		expectOpens(t, "with a higher budget", a.Limiter, budgets, "globex", now)
	})
}

func TestChargesWaitForTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a := f.host("a")
		a.start()
		began := time.Now()
		budgets := []limit.Limit{{CPU: time.Second, Per: time.Hour}}
		a.away.Store(true)
		if _, until := a.OverBudget(t.Context(), "job", budgets, ofTenant("")); until.IsZero() {
			t.Error("without the bucket, OverBudget() lets a message run, want a wait")
		}
		a.Charge("job", budgets, nil, time.Second)
		time.Sleep(time.Minute)
		a.away.Store(false)
		time.Sleep(time.Minute)
		expectOpens(t, "when the bucket is back", f.host("b").Limiter, budgets, "", began.Add(time.Hour))
	})
}

func TestBudgetOutlivesALoneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "rates.json")
		log := slog.New(slog.DiscardHandler)
		open := func() *limit.Limiter {
			return limit.New(limit.Options{Bucket: limit.AloneWithFile(file, log), Lease: lease, Logger: log})
		}
		began := time.Now()
		budgets := []limit.Limit{{CPU: time.Second, Per: time.Hour}}
		time.Sleep(50 * time.Minute)
		first := open()
		first.Charge("job", budgets, nil, 500*time.Millisecond)
		stopped, stop := context.WithCancel(t.Context())
		stop()
		first.Run(stopped)
		second := open()
		second.Charge("job", budgets, nil, 500*time.Millisecond)
		expectOpens(t, "after a restart", second, budgets, "", began.Add(time.Hour))
	})
}

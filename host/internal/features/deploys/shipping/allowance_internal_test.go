package shipping

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

type pausedCustomer struct{ noCustomers }

func (pausedCustomer) PausedAnywhere(customer, _, _ string) bool { return customer == "paused" }

// withoutBudgets fails each reading of a budget, but still gives out slots.
type withoutBudgets struct{ limit.Bucket }

func (b withoutBudgets) Get(ctx context.Context, key []byte) ([]byte, error) {
	if strings.Contains(string(key), "cpu") {
		return nil, errors.New("the store is away")
	}
	return b.Bucket.Get(ctx, key)
}

func TestAFailingStoreIsNoSpentAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plan := config.Plan{Customer: config.CustomerLimits{Limits: []limit.Limit{{CPU: time.Hour, Per: time.Hour}}}}
		c := &config.Config{Plans: map[string]config.Plan{"basic": plan}}
		l := limit.New(limit.Options{Bucket: withoutBudgets{limit.Alone()}, Lease: time.Minute, Logger: slog.New(slog.DiscardHandler)})
		var running sync.WaitGroup
		running.Go(func() { l.Run(t.Context()) })
		t.Cleanup(running.Wait)
		a := &allowance{config: func() *config.Config { return c }, limiter: func() *limit.Limiter { return l }, customers: pausedCustomer{}}
		for _, customer := range []string{"free", "paused"} {
			if _, err := a.enter(t.Context(), "job", ownership.Owner{ID: "id", Plan: "basic", Customer: customer}); !errors.Is(err, limit.ErrUnknown) {
				t.Errorf("the trial of the customer %s = %v, want %v", customer, err, limit.ErrUnknown)
			}
		}
	})
}

func TestAllowanceBoundsStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plan := config.Plan{Customer: config.CustomerLimits{Limits: []limit.Limit{{CPU: time.Minute, Per: 24 * time.Hour}}}}
		c := &config.Config{Plans: map[string]config.Plan{"basic": plan}}
		l := limit.New(limit.Options{Bucket: limit.Alone(), Lease: time.Minute, Logger: slog.New(slog.DiscardHandler)})
		var running sync.WaitGroup
		running.Go(func() { l.Run(t.Context()) })
		t.Cleanup(running.Wait)
		a := &allowance{config: func() *config.Config { return c }, limiter: func() *limit.Limiter { return l }, customers: pausedCustomer{},
			hosts: func() int { return 2 }}
		l.Charge("", config.LimitsOfCustomer(plan, "spent"), nil, time.Minute)
		admitted := func(customer string, started bool) int {
			var n atomic.Int32
			var trying sync.WaitGroup
			for i := range 10 {
				trying.Go(func() {
					job := fmt.Sprint("job", i)
					charge, err := a.enter(t.Context(), job, ownership.Owner{ID: "id", Plan: "basic", Customer: customer})
					if err == nil {
						n.Add(1)
						time.Sleep(time.Second)
						a.count(job, 100*time.Millisecond)
						charge(started)
					} else if !errors.Is(err, ErrLater) {
						t.Error(err)
					}
				})
			}
			trying.Wait()
			return int(n.Load())
		}
		got := []int{admitted("free", true), admitted("paused", true), admitted("spent", false), admitted("spent", true)}
		time.Sleep(time.Hour)
		if got, want := append(got, admitted("spent", true)), []int{10, 2, 5, 0, 2}; !slices.Equal(got, want) {
			t.Errorf("of ten trials each, %v have started; want %v", got, want)
		}
	})
}

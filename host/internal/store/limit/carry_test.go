package limit_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func TestSpentBudgetsAreCarried(t *testing.T) {
	hourly := func(cpu time.Duration) limit.Limit { return limit.Limit{CPU: cpu, Per: time.Hour} }
	daily := limit.Limit{CPU: time.Hour, Per: 24 * time.Hour}
	for name, tc := range map[string]struct {
		from        []limit.Limit
		spent       time.Duration
		to          limit.Limit
		left, waits time.Duration // after the move; and when that is spent too
	}{
		"an upgrade":              {[]limit.Limit{hourly(time.Minute)}, 90 * time.Second, hourly(10 * time.Minute), 510 * time.Second, time.Hour},
		"a downgrade has no debt": {[]limit.Limit{hourly(time.Hour)}, 30 * time.Minute, hourly(time.Minute), 0, time.Hour},
		"but keeps an old one":    {[]limit.Limit{hourly(2 * time.Minute)}, 3 * time.Minute, hourly(time.Minute), 0, 2 * time.Hour},
		"another period":          {[]limit.Limit{hourly(time.Minute)}, time.Minute, daily, 59 * time.Minute, 24 * time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, began, to := newFleet(t), time.Now(), []limit.Limit{tc.to}
			a, b := f.host("a"), f.host("b")
			a.Charge("job", tc.from, nil, tc.spent)
			for range 2 {
				if err := a.Limiter.Carry(t.Context(), "job", tc.from, to); err != nil {
					t.Fatal(err)
				}
			}
			if tc.left > 0 {
				b.Charge("job", to, nil, tc.left-time.Millisecond)
				expectOpens(t, name, b.Limiter, to, "", time.Time{})
				b.Charge("job", to, nil, time.Millisecond)
			}
			expectOpens(t, name, b.Limiter, to, "", began.Add(tc.waits))
			if a.away.Store(true); a.Limiter.Carry(t.Context(), "job", tc.from, to) == nil {
				t.Error("without the bucket, Carry() succeeds")
			}
		})
	}
}

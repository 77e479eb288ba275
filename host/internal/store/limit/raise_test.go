package limit_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func TestNextStartFollowsARaisedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFleet(t).host("a")
		h.start()
		perHour := func(n int) []limit.Limit { return []limit.Limit{{Starts: n, Per: time.Hour}} }
		began := time.Now()
		h.run(perHour(1), "", 0)
		time.Sleep(10 * time.Second)
		refused := h.Claim("job", perHour(1), message(""), func() {})
		if _, ok := refused.Enter(h.ctx); ok {
			t.Fatal("a second start within the hour")
		}
		refused.Quit()
		for _, want := range []time.Duration{time.Minute, 2 * time.Minute} {
			h.run(perHour(60), "", 0)
			checktest.Between(t, "the next start", time.Since(began), want, want+time.Second)
		}
	})
}

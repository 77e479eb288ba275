package worker

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
)

// The burst of one customer goes to a subqueue only if the free slots cannot take it.
func TestBurstInAFairQueue(t *testing.T) {
	const burst = 2 * maxStandby
	for idle, wantAside := range map[int]bool{burst: false, burst - 1: true} {
		synctest.Test(t, func(t *testing.T) {
			d := newDesk(func(context.Context, drivers.Settlement) error { return nil })
			defer d.close()
			c := &config.Config{}
			q := &queue{worker: New(Options{Config: func() *config.Config { return c }}), leases: d.l, settle: d.settler, idle: idle}
			q.fair = newFair(q, "header:Tenant", nil)
			received := make([]*drivers.Delivery, burst)
			for i := range received {
				received[i] = &drivers.Delivery{ID: fmt.Sprint(i), Job: "job", Received: time.Now()}
			}
			q.fair.sort(d.l.add(received))
			if aside := q.fair.leaving > 0; aside != wantAside {
				t.Errorf("with %d free slots, %d of %d messages are set aside", idle, q.fair.leaving, burst)
			}
		})
	}
}

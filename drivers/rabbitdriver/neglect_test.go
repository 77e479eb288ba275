package rabbitdriver_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// A message that is neither renewed nor settled comes again after its lease, although its channel stays open for
// others that are renewed.
func TestNeglectedComesBack(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	for _, kind := range []string{"quorum", "classic"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			const lease = queuetest.ShortLease
			q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}),
				drivers.QueueOptions{Name: queueName(t), Create: true, Lease: lease,
					Names: map[string]string{"type": kind}})
			send(t, q, drivers.Message{ID: "kept", Job: "job"}, drivers.Message{ID: "neglected", Job: "job"})
			ds := take(t, q, 2)
			kept, neglected := ds[0], ds[1]
			if kept.ID != "kept" {
				kept, neglected = neglected, kept
			}
			again := make(chan *drivers.Delivery, 1)
			go func() {
				ds, err := q.Receive(t.Context(), 1)
				if err != nil {
					t.Error(err)
					ds = []*drivers.Delivery{{}}
				}
				again <- ds[0]
			}()
			for renewing := true; renewing; {
				if err := q.Renew(t.Context(), []*drivers.Delivery{kept})[0]; err != nil {
					t.Fatal(err)
				}
				select {
				case d := <-again:
					if d.ID != "neglected" || d.Carry.Stalls != 1 || d.Stalled != 1 ||
						time.Since(neglected.Received) < lease {
						t.Errorf("%s after %s, stalls %d, stalled %d",
							d.ID, time.Since(neglected.Received), d.Carry.Stalls, d.Stalled)
					}
					ack(t, q, d)
					renewing = false
				case <-time.After(lease / 4):
				}
			}
			until(t, func() error { // the copy comes a moment before the original is acknowledged
				renewed := q.Renew(t.Context(), []*drivers.Delivery{neglected})[0]
				settled := q.Settle(t.Context(), []drivers.Settlement{retry(neglected, 0)})[0]
				if !errors.Is(renewed, drivers.ErrLeaseLost) || !errors.Is(settled, drivers.ErrLeaseLost) {
					return fmt.Errorf("late: renewed %v, settled %v", renewed, settled)
				}
				return nil
			})
			ack(t, q, kept)
			queuetest.HasDepth(t, q, 0)
		})
	}
}

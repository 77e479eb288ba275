package host_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/hosttest"
)

// A message that leaves the queue without a host noting it does not stop its schedule, whatever the ledger has.
func TestScheduleGoesOnAfterItsMessageVanished(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ledger string
		other  string // the payload of another message that stays in the queue, or ""
	}{
		"the queue is empty":      {},
		"another message waits":   {other: "11 3600000"},
		"the ledger is off":       {ledger: "[ledger]\ndriver = 'none'\n", other: "11 3600000"},
		"another message is held": {ledger: "[ledger]\ndriver = 'none'\n", other: "sleep 60000"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, "[queues.q]\nbroker = 'b'\nlease = '2s'\n[handlers.job]\ntimeout = '5m'\n"+c.ledger+
				"[schedules.s]\nevery = '1s'\nqueue = 'q'\njob = 'job'\npayload = '11 3600000'\noverlap = 'skip'\n")
			r.install("job")
			h := r.start()
			if c.other != "" {
				defer cancelSoon(h, h.send("job", c.other))
			}
			status := func() host.ScheduleStatus {
				all, err := h.Schedules(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				return all[0]
			}
			hosttest.Eventually(t, patience, "skipped times", func() bool { return status().Skipped > 1 })
			first, q := status().Message, r.reader("q").(drivers.Finder)
			hosttest.Eventually(t, patience, "the message to wait after its run", func() bool {
				found, err := q.FindWaiting(t.Context(), first)
				return err == nil && found[0].Carry.Delays > 0
			})
			if _, err := q.DropWaiting(t.Context(), first); err != nil {
				t.Fatal(err)
			}
			hosttest.Eventually(t, patience, "the next message", func() bool { return status().Message != first })
		})
	}
}

package host_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/hosttest"
)

// A message that leaves the queue without a host noting it does not stop its schedule.
func TestScheduleGoesOnAfterItsMessageVanished(t *testing.T) {
	t.Parallel()
	r := newRig(t, "[queues.q]\nbroker = 'b'\n[schedules.s]\nevery = '1s'\nqueue = 'q'\njob = 'job'\npayload = '11 3600000'\noverlap = 'skip'\n")
	r.install("job")
	h := r.start()
	status := func() host.ScheduleStatus {
		all, err := h.Schedules(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return all[0]
	}
	hosttest.Eventually(t, patience, "a skipped time after the first run", func() bool { s := status(); return s.Skipped > 0 && s.Outcome != "" })
	first := status().Message
	q, err := r.driver.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", SendOnly: true})
	if err == nil {
		_, err = q.(drivers.Finder).DropWaiting(t.Context(), first)
	}
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, patience, "the next message", func() bool { return status().Message != first })
}

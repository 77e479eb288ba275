package admit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// Slow customers of two plans have far more messages than the queue has slots. The third plan's first message must not wait for them.
func TestSlowPlansDoNotHoldUpAnother(t *testing.T) {
	for _, tc := range []struct {
		fair                       bool
		slots, customers, messages int
	}{
		{false, 16, 20, 4}, {true, 16, 20, 4}, {false, 3, 6, 3}, {true, 3, 6, 3}, {false, 4, 2, 5},
		{false, 16, 40, 20}, // more than the host holds
		{true, 16, 300, 2},  // more customers than get a subqueue
	} {
		settings := fmt.Sprintf("queues.q.concurrency = %d\n", tc.slots)
		if tc.fair {
			settings += "queues.q.fair = 'header:Customer'\n"
		}
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			featuretest.Run(t, settings+"plans = { free = {}, trial = {}, paid = {} }", func(t *testing.T, s *featuretest.Site) {
				a := s.Start("a")
				message := func(customer, id, payload string) drivers.Message {
					return drivers.Message{ID: id, Job: customer, Payload: []byte(payload), Headers: drivers.Header{"Customer": {customer}}}
				}
				a.DeployFor("paid", "acme", "acme", hosttest.Puppet(t))
				for i := range tc.customers {
					name := fmt.Sprint("c", i)
					a.DeployFor([]string{"free", "trial"}[i%2], name, name, hosttest.Puppet(t))
				}
				for n := range tc.messages {
					for i := range tc.customers {
						a.Put(message(fmt.Sprint("c", i), fmt.Sprint(i, "-", n), "sleep 10000"))
					}
				}
				s.Pass(50 * time.Millisecond) // the slow runs begin
				for _, id := range []string{"first", "second", "third"} {
					began := time.Now()
					a.Put(message("acme", id, "sleep 1500"))
					if waited := a.Ended(id).Started.Sub(began); waited > 500*time.Millisecond {
						t.Errorf("the %s message of the paying customer has waited for %s", id, waited)
					}
				}
				if tc.customers*tc.messages > 20 { // in the other cases, the check for rest wants all messages done
					s.Restless("the slow messages would take minutes")
				} else {
					s.Pass(2 * time.Minute)
				}
			})
		})
	}
}

func TestAQueueWithOnePlanKeepsNoSlots(t *testing.T) {
	for settings, want := range map[string]int{
		"plans.free = {}":                  4,
		"plans = { free = {}, paid = {} }": 3,
		"plans = { free = {}, paid = {} }\nqueues.q.serves = ['job', 'c0', 'c1', 'c2', 'c3']": 4,
	} {
		featuretest.Run(t, "queues.q.concurrency = 4\n"+settings, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			jobs := []string{"c0", "c1", "c2", "c3"}
			for _, job := range jobs {
				a.DeployFor("free", job, job, hosttest.Puppet(t))
			}
			began, atOnce := time.Now(), 0
			for _, job := range jobs {
				a.Put(drivers.Message{ID: job, Job: job, Payload: []byte("sleep 3000")})
			}
			for _, job := range jobs {
				if a.Ended(job).Started.Sub(began) < time.Second {
					atOnce++
				}
			}
			if atOnce != want {
				t.Errorf("with %s, %d messages run at once, want %d", settings, atOnce, want)
			}
		})
	}
}

package schedules_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// skipping runs a test twice: for a schedule of the configuration, and for a stored one. Its name is "s", and it is due every 10 seconds.
func skipping(t *testing.T, text, job, payload string, test func(*testing.T, *featuretest.Site, *featuretest.Host)) {
	t.Run("configured", func(t *testing.T) {
		featuretest.Run(t, text, func(t *testing.T, s *featuretest.Site) {
			const keys = "[schedules.s]\nevery = '10s'\nqueue = 'q'\njob = %q\npayload = %q\noverlap = 'skip'\n"
			test(t, s, s.Start("a", fmt.Sprintf(keys, job, payload)))
		})
	})
	t.Run("stored", func(t *testing.T) {
		featuretest.Run(t, text, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			put(a.Client, "s", fmt.Sprintf(`"every":"10s","job":%q,"payload":%q,"overlap":"skip"`, job, payload)).OK()
			test(t, s, a)
		})
	})
}

// stands checks the second of the schedule's last message and its skipped times at a second, and returns that message's id.
func stands(s *featuretest.Site, h *featuretest.Host, second, last, skipped int) string {
	s.T.Helper()
	until(s, second)
	got := page(h.Client, "").Items[0]
	checktest.Equal(s.T, fmt.Sprint("the last time and the skipped ones at second ", second), []any{got.Last, got.Skipped},
		[]any{at(last), skipped})
	return got.Message
}

func TestScheduleSkipsUntilItsMessageHasEnded(t *testing.T) {
	skipping(t, "handlers.job.timeout = '1h'", "job", "11 12000|sleep 13000", func(_ *testing.T, s *featuretest.Site, a *featuretest.Host) {
		stands(s, a, 31, 10, 2)
		stands(s, a, 41, 40, 0)
	})
}

// A message that leaves the queue without a host noting it does not stop its schedule, whatever the ledger has.
func TestScheduleGoesOnAfterItsMessageVanished(t *testing.T) {
	for name, tc := range map[string]struct {
		ledger string
		other  string // the payload of another message that stays in the queue, or ""
		next   int
	}{
		"the queue is empty":    {next: 40},
		"another message waits": {other: "11 3600000", next: 40},
		"the ledger is off":     {ledger: "ledger.driver = 'none'", other: "11 3600000", next: 40},
		// While a message is in flight, a dead host may have the schedule's message for a lease.
		"another message is held": {ledger: "ledger.driver = 'none'", other: "sleep 600000", next: 60},
	} {
		t.Run(name, func(t *testing.T) {
			text := "queues.q.lease = '15s'\nhandlers.job.timeout = '1h'\n" + tc.ledger
			skipping(t, text, "job", "11 3600000", func(t *testing.T, s *featuretest.Site, a *featuretest.Host) {
				s.Restless("the schedule's next message stays delayed")
				if tc.other != "" {
					a.Put(featuretest.Message("other", "", tc.other))
				}
				first := stands(s, a, 31, 10, 2)
				q := checktest.Must(s.Broker.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", SendOnly: true}))(t)
				checktest.Must(q.(drivers.Finder).DropWaiting(t.Context(), first))(t)
				stands(s, a, tc.next+1, tc.next, 0)
			})
		})
	}
}

func TestMessageOnAnotherHostHasNotVanished(t *testing.T) {
	const text = "queues.q.lease = '5s'\nhandlers.job.timeout = '1h'"
	skipping(t, text, "job", "sleep 45000", func(t *testing.T, s *featuretest.Site, a *featuretest.Host) {
		checktest.OK(t, "the pause", a.Pause(t.Context(), worker.Pause{Queue: "q", Here: true}))
		s.Start("b")
		stands(s, a, 53, 10, 4)
		stands(s, a, 63, 60, 0)
	})
}

// openCohorts does what the host does if the run of the schedule's first message has opened cohorts. Each has one delayed member.
func openCohorts(t *testing.T, h *featuretest.Host, ids ...string) {
	a := &stage.Attempt{Queue: &stage.Queue{Name: "q"}, Job: "job", Deduplicated: true, Delivery: &drivers.Delivery{ID: "m", Job: "job",
		Headers: drivers.Header{"Schedule-Name": {"s"}, "Schedule-Time": {"2000-01-01T00:00:10Z"}, "Schedule-Overlap": {"skip"}}}}
	for _, id := range ids {
		closing := drivers.Message{Job: "effects"}
		checktest.OK(t, "MarkClosing()", cohort.MarkClosing(&closing, id, cohort.Settings{}))
		member := drivers.Message{ID: id, Job: "effects", NotBefore: time.Now().Add(time.Hour),
			Headers: drivers.Header{abi.HeaderCohort: {id}}}
		a.FollowUps = append(a.FollowUps, stage.FollowUp{Queue: "q", Message: closing}, stage.FollowUp{Queue: "q", Message: member})
	}
	for _, part := range h.Features() {
		if _, ok := part.Value.(*cohorts.Cohorts); ok {
			checktest.OK(t, "Publish()", part.Stages[0].Publish(t.Context(), a))
		}
	}
}

func TestScheduleWaitsForItsCohorts(t *testing.T) {
	skipping(t, "", "job", "sleep 5000", func(t *testing.T, s *featuretest.Site, a *featuretest.Host) {
		s.Restless("the cancelled cohort's delayed member stays at the broker")
		first, second := cohort.ID("first"), cohort.ID("second")
		stands(s, a, 11, 10, 0)
		openCohorts(t, a, first, second)
		stands(s, a, 31, 10, 2)
		checktest.OK(t, "ending the delay", a.Promote(t.Context(), "q", second))
		s.Pass(2 * time.Second)
		checktest.Must(a.DeleteCohort(t.Context(), second))(t)
		stands(s, a, 41, 10, 3)
		checktest.Must(a.CancelCohort(t.Context(), first))(t)
		s.FailBucket(cohort.BucketName, errDown)
		stands(s, a, 51, 10, 3)
		s.Fail(nil)
		s.Until("the next message", func() bool { return page(a.Client, "").Items[0].Last.After(at(10)) })
		checktest.Equal(t, "the state of the cohort", checktest.Must(a.Cohort(t.Context(), first))(t).State, "cancelled")
	})
}

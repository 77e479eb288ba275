package worker_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

func TestHeldMessages(t *testing.T) {
	r := start(t, setup{top: "drain = \"1ms\"\n[handlers.job]\ntimeout = \"10m\"", stages: stage.List{holdsBack()}})
	failedAt := time.Now().Add(-time.Minute).UTC()
	carry := drivers.Carry{Tally: drivers.Tally{Failures: 1, Delays: 2}, Errors: []drivers.RunError{{}, {At: failedAt, Text: "last"}}}
	r.hang(drivers.Delivery{ID: "runs"})
	waits := drivers.Delivery{ID: "waits", Job: "job", Payload: []byte("p"), Headers: drivers.Header{abi.HeaderTicket: {"t"}},
		EnqueuedAt: failedAt.Add(-time.Hour), Carry: carry}
	r.deliver(waits)
	r.holds(2)
	ids, all := r.Held(ledger.Filter{})
	checktest.Equal(t, "the ids", ids, map[string]bool{"runs": true, "waits": true})
	checktest.Between(t, "the age of the run", time.Since(all[0].Since), 0, 50*time.Second)
	checktest.Equal(t, "the messages", all, []worker.Waiting{
		{ID: "runs", Queue: "q", Job: "job", Attempt: 1, Why: worker.WhyRunning, Here: true, Worker: "tester", Since: all[0].Since},
		{ID: "waits", Queue: "q", Job: "job", Attempt: 3, Failures: 1, Delays: 2, Why: worker.WhyTurn, Here: true, Worker: "tester", Since: failedAt,
			WhySince: all[1].WhySince, Ticket: "t"}})
	checktest.Equal(t, "RunningFirst()", []int{worker.RunningFirst(all[0], all[1]), worker.RunningFirst(all[1], all[0]), worker.RunningFirst(all[1], all[1])}, []int{-1, 1, 0})
	for want, filters := range [][]ledger.Filter{{{Queue: "other"}, {Job: "other"}, {ID: "other"}}, {{Queue: "q", Job: "job", ID: "waits"}}} {
		for _, f := range filters {
			_, some := r.Held(f)
			checktest.Equal(t, fmt.Sprintf("the number of messages for %+v", f), len(some), want)
		}
	}
	checktest.Equal(t, "Holds()", r.Holds("q", "waits"), &waits)
	checktest.Equal(t, "Holds() of other messages", cmp.Or(r.Holds("q", "other"), r.Holds("other", "waits")), nil)
	checktest.Equal(t, "InFlight() of another queue", r.InFlight("other"), 0)
	demand := r.Demand("q")
	checktest.Equal(t, "received, held and miscounted", fmt.Sprint(demand.Received, demand.Held, demand.Miscounted), "2 true true")
	checktest.OK(t, "Alive", r.Alive())

	waits.NotBefore = failedAt.Add(time.Hour)
	checktest.Equal(t, "AtBroker()", worker.AtBroker(r.Site.Config.Queues["q"], &waits), worker.Waiting{ID: "waits", Queue: "q", Job: "job", Attempt: 3,
		Failures: 1, Delays: 2, Why: worker.WhyDelayed, Since: failedAt, Until: waits.NotBefore, Error: "last", Ticket: "t"})
	checktest.Equal(t, "AtBroker() of a ready message", worker.AtBroker(config.Queue{}, &drivers.Delivery{Received: failedAt}),
		worker.Waiting{Why: worker.WhyTurn, Since: failedAt})
}

func TestPausedQueueReceivesNothing(t *testing.T) {
	r := start(t, setup{queue: `handler = "job"`})
	hosttest.Eventually(t, patience, "a queue that asks for messages", func() bool { return r.Demand("q").Asks })
	checktest.OK(t, "Set", r.Pauses.Set(worker.Pause{Queue: "q"}))
	checktest.Equal(t, "the paused queue asks for messages", r.Demand("q").Asks, false)
	r.deliver(drivers.Delivery{}) // to the call of Receive that is still open
	checktest.Equal(t, "the verdict", take(t, "a settlement", r.broker.settlements).Verdict, drivers.Requeue)
	checktest.OK(t, "Resume", r.Pauses.Resume("q", "", time.Now()))
	checktest.Equal(t, "the settlement after the pause", brief(r.handle(drivers.Delivery{})), acked)
}

func TestBrokerFails(t *testing.T) {
	r := start(t, setup{top: "drain = \"1ms\"\n[handlers.job]\ntimeout = \"10m\"",
		info: &drivers.Info{Lease: 30 * time.Millisecond, Caps: drivers.Caps{Renewable: true, Fenced: true}}})
	logs := func(text string) {
		t.Helper()
		hosttest.Eventually(t, patience, "the line "+text, func() bool { return strings.Contains(r.Log.String(), text) })
	}
	r.broker.failWith("receive", errDown)
	r.broker.deliveries <- nil
	logs(`level=ERROR msg="receive failed, trying again"`)
	r.hang(drivers.Delivery{})
	hosttest.Eventually(t, patience, "counted renewals", func() bool { return !strings.Contains(r.metrics(), `renewals_total{queue="q"} 0`) })
	r.broker.failWith("renew", errDown)
	logs(`level=WARN msg="could not renew leases" queue=q count=1`)
	checktest.Equal(t, "no failed renewal is counted", strings.Contains(r.metrics(), `renewal_errors_total{queue="q"} 0`), false)
	checktest.Equal(t, "QueueInfo()", r.QueueInfo("q"), r.broker.info)
}

func TestMetered(t *testing.T) {
	r := start(t, setup{})
	checktest.OK(t, "Send", r.Metered("q").Send(t.Context(), []drivers.Message{{ID: "sent", Job: "job"}})[0].Err)
	checktest.Equal(t, "the message at the broker", r.Receive("q", 1)[0].ID, "sent")
	checktest.Equal(t, "the queues with a meter", fmt.Sprint(r.Sends("q") != nil, r.Sends("other") != nil), "true false")
	checktest.Equal(t, "Stops()", r.Stops("q"), nil)
}

func TestLinesAboutRunsAreLimited(t *testing.T) {
	r := start(t, setup{})
	hosttest.Eventually(t, patience, "a line at the level debug", func() bool {
		r.handle(script("1"))
		return strings.Contains(r.Log.String(), "level=DEBUG msg=failed")
	})
	hosttest.Eventually(t, patience, "a line that counts the suppressed ones", func() bool {
		r.handle(script("1"))
		return strings.Contains(r.Log.String(), "level=INFO msg=failed queue=q hidden=")
	})
}

func TestPauses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pauses.json")
	p := checktest.Must(worker.OpenPauses(file))(t)
	at := time.Now().UTC().Truncate(time.Second)
	whole, one, other := worker.Pause{Queue: "q", Since: at}, worker.Pause{Queue: "q", Job: "a", Since: at}, worker.Pause{Queue: "other", Since: at}
	for _, pause := range []worker.Pause{{Queue: "q", Job: "a"}, whole, one, other, {Queue: "q", Job: "over", Until: at}} {
		checktest.OK(t, "Set", p.Set(pause))
	}
	shared := worker.Pause{Queue: "q", Job: "shared"}
	p.Share("b", []worker.Pause{other})
	p.Share("b", []worker.Pause{shared})
	checktest.Equal(t, "Of()", p.Of("q"), []worker.Pause{whole, one, shared})
	checktest.OK(t, "Resume", p.Resume("q", "", at))
	checktest.OK(t, "Resume", p.Resume("q", "a", at.Add(1)))
	again := checktest.Must(worker.OpenPauses(file))(t)
	checktest.Equal(t, "the pauses in the file", append(again.Of("q"), again.Of("other")...), []worker.Pause{whole, other})
	checktest.Equal(t, "WithoutPauses() for a job", worker.WithoutPauses([]worker.Pause{whole, one, other}, worker.Pause{Queue: "q", Job: "a"}), []worker.Pause{whole, other})
	checktest.Equal(t, "WithoutPauses() for a queue", worker.WithoutPauses([]worker.Pause{whole, one, other}, worker.Pause{Queue: "q"}), []worker.Pause{other})

	checktest.OK(t, "damaging the file", os.WriteFile(file, []byte("{"), 0o600))
	_, damaged := worker.OpenPauses(file)
	_, folder := worker.OpenPauses(t.TempDir())
	unwritable := checktest.Must(worker.OpenPauses(filepath.Join(t.TempDir(), "gone", "pauses.json")))(t)
	for want, err := range map[string]error{"does not say which queues are paused": damaged, "read pauses": folder, "keep pauses": unwritable.Set(whole)} {
		checktest.Equal(t, fmt.Sprintf("the error %q contains %q", err, want), strings.Contains(fmt.Sprint(err), want), true)
	}
	checktest.Equal(t, "the pauses that could not be written", unwritable.Of("q"), nil)
}

// A host must not take messages from a paused queue that other programs read too.
func TestPauseEndsTheReceiveOfASharedQueue(t *testing.T) {
	r := start(t, setup{change: func(c *config.Config) {
		q := c.Queues["q"]
		q.Format = "celery"
		c.Queues["q"] = q
	}})
	receives := func(want int32) {
		t.Helper()
		hosttest.Eventually(t, patience, fmt.Sprint(want, " open calls of Receive"), func() bool { return r.broker.receiving.Load() == want })
	}
	checktest.Equal(t, "the first settlement", brief(r.handle(drivers.Delivery{})), acked)
	checktest.Equal(t, "the second settlement", brief(r.handle(drivers.Delivery{})), acked)
	receives(1)
	checktest.OK(t, "Set", r.Pauses.Set(worker.Pause{Queue: "q"}))
	receives(0)
	checktest.OK(t, "Resume", r.Pauses.Resume("q", "", time.Now()))
	receives(1)
	checktest.Equal(t, "the log has an error", strings.Contains(r.Log.String(), "level=ERROR"), false)
}

// A stopping host puts back what it has received ahead, and does not run it.
func TestStopPutsBackWaitingMessages(t *testing.T) {
	r := start(t, setup{top: "drain = \"1ms\"\n[handlers.job]\ntimeout = \"10m\"", stages: stage.List{holdsBack()}})
	r.hang(drivers.Delivery{ID: "runs"})
	r.deliver(drivers.Delivery{ID: "waits"})
	r.holds(2)
	r.stop()
	interruptions := map[string]int{}
	for range 2 {
		s := r.settlement(0)
		interruptions[s.Delivery.ID+" "+s.Verdict.String()] = s.Carry.Interruptions
	}
	checktest.Equal(t, "the interruptions of each settlement", interruptions, map[string]int{"runs requeue": 1, "waits requeue": 0})
	checktest.Equal(t, "the number of runs", r.broker.started.Load(), 1)
}

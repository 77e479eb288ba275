package quota

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A unit is a message that counts 10 KiB, and each customer may have ten.
const unit = 10 << 10

var payload = make([]byte, unit-overhead)

// fleet is hosts that share a broker. "job" belongs to eve, "other" to acme, and each further job to the operator.
type fleet struct {
	*stagetest.Site
	bucket *stagetest.Bucket
}

func newFleet(t *testing.T) fleet {
	s := stagetest.New(t, "", "")
	s.Config.Plans = map[string]config.Plan{"basic": {Customer: config.CustomerLimits{Waiting: 10 * unit}}}
	return fleet{s, s.Bucket("waiting")}
}

func (f fleet) host(id string) *Quota {
	site := &feature.Site{Config: f.Host.Config, Log: f.Log.Logger(), Host: &feature.Host{ID: id},
		Queue: func(_ context.Context, name string) (drivers.Queue, error) { return f.Queues[name], nil }}
	site.Owners = func(job string) ownership.Owner {
		if customer := map[string]string{"job": "eve", "other": "acme"}[job]; customer != "" {
			return ownership.Owner{ID: job, Plan: "basic", Customer: customer}
		}
		return ownership.Owner{}
	}
	q := newQuota(site)
	q.counts["q"] = newCount("q", f.bucket)
	return q
}

// send sends n messages through a host, and returns how many were accepted, with the last error.
func (f fleet) send(q *Quota, n int, m drivers.Message) (accepted int, last error) {
	ms := make([]drivers.Message, n)
	for i := range ms {
		ms[i] = m
		ms[i].Payload = payload
	}
	for _, s := range checktest.Must(q.Send(f.T.Context(), "q", ms, func(ctx context.Context, name string, ms []drivers.Message) ([]drivers.Sent, error) {
		return f.Queues[name].Send(ctx, ms), nil
	}))(f.T) {
		if last = s.Err; last == nil {
			accepted++
		}
	}
	return accepted, last
}

func (f fleet) share(hosts ...*Quota) {
	for _, q := range append(hosts, hosts...) {
		checktest.OK(f.T, "the exchange", q.exchangeAll(f.T.Context()))
	}
}

func (f fleet) counts(what string, q *Quota, want string) {
	f.T.Helper()
	units := map[string]int64{}
	for customer, n := range q.Waiting() {
		units[customer] = n / unit
	}
	checktest.Equal(f.T, what, fmt.Sprint(units), want)
}

// ran returns a run of eve's handler that has succeeded, with a follow-up message for each job.
func (f fleet) ran(d drivers.Delivery, jobs ...string) *stage.Attempt {
	d.Payload = payload
	a := stagetest.Ran(f.Attempt(d), engine.Result{End: stagetest.Returned(abi.Success)})
	a.Handler.Plan, a.Handler.Customer, a.Handler.Send = "basic", "eve", []string{"q"}
	for _, job := range jobs {
		m := drivers.Message{Job: job, Payload: payload, Headers: drivers.Header{abi.HeaderParent: {"m"}}}
		a.FollowUps = append(a.FollowUps, stage.FollowUp{Queue: "q", Message: m})
	}
	return a
}

func TestSendsAreRefusedOverAllHosts(t *testing.T) {
	f := newFleet(t)
	a, b := f.host("a"), f.host("b")
	f.send(a, 6, drivers.Message{Job: "job"})
	f.send(a, 3, drivers.Message{Job: "other", Key: "one for all three"})
	f.share(a, b)
	accepted, err := f.send(b, 6, drivers.Message{Job: "job"})
	if accepted != 4 || !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "raise waiting under [plans.basic.customer]") {
		t.Errorf("the second host accepts %d messages, and says: %v", accepted, err)
	}
	accepted, _ = f.send(b, 20, drivers.Message{Job: "own", Headers: drivers.Header{"Customer": {"eve"}, header: {"eve 1"}}})
	checktest.Equal(t, "the operator's messages", accepted, 20)
	f.counts("the counts", b, "map[acme:1 eve:10]")
	checktest.Equal(t, "the problems", len(b.problems(nil)), 1)

	ended := f.ran(drivers.Delivery{})
	a.settled(ended)
	ended.Finished = true
	a.settled(ended)
	f.share(a, b)
	checktest.Equal(t, "the problems after an end", len(b.problems(nil)), 0)
	accepted, _ = f.send(b, 2, drivers.Message{Job: "job"})
	checktest.Equal(t, "the messages after an end", accepted, 1)
}

func TestChangesOutlastAnOutageOfTheStore(t *testing.T) {
	f := newFleet(t)
	a, b := f.host("a"), f.host("b")
	f.send(a, 2, drivers.Message{Job: "job"})
	f.bucket.Fail(drivers.ErrFull)
	checktest.Equal(t, "the error", errors.Is(a.exchangeAll(t.Context()), drivers.ErrFull), true)
	f.counts("its own count", a, "map[eve:2]")
	f.bucket.Fail(nil)
	f.share(a, b)
	f.counts("the other host's count", b, "map[eve:2]")
}

func TestCensusHealsTheCount(t *testing.T) {
	f := newFleet(t)
	killed, a, b := f.host("killed"), f.host("a"), f.host("b")
	f.send(killed, 2, drivers.Message{Job: "job"})
	f.send(killed, 3, drivers.Message{Job: "job", NotBefore: time.Now().Add(time.Hour)})
	f.send(killed, 1, drivers.Message{Job: "own", Headers: drivers.Header{abi.HeaderParent: {"m"}, header: {"eve 1"}}})
	a.add("q", "acme", 7*unit, unit)
	checktest.OK(t, "the census", a.census(t.Context(), a.counts["q"]))
	f.counts("after the census", a, "map[eve:6]")

	f.send(killed, 1, drivers.Message{Job: "other"})
	checktest.OK(t, "the census that is not due", b.census(t.Context(), b.counts["q"]))
	f.counts("before the next is due", b, "map[eve:6]")
	checktest.OK(t, "damaging the entry", f.bucket.Put(t.Context(), []byte("q"), []byte("{"), 0))
	checktest.OK(t, "the census after damage", b.census(t.Context(), b.counts["q"]))
	f.counts("after damage", b, "map[acme:1 eve:6]")
}

func TestRunsThatSendWait(t *testing.T) {
	f := newFleet(t)
	q := f.host("a")
	waits := func(d drivers.Delivery) bool { _, w := q.rule(t.Context(), f.ran(d)); return w != nil }
	passes := func(a *stage.Attempt) bool { q.afterRun(a); return stage.Succeeded(a.End().End) }
	f.send(q, 10, drivers.Message{Job: "job"})
	first := f.ran(drivers.Delivery{}, "job", "own")
	checktest.Equal(t, "a run at the bound passes, so that the backlog can shrink", passes(first), true)
	f.counts("with a message for the operator's job", q, "map[eve:12]")
	checktest.Equal(t, "a message that is not known to send waits", waits(drivers.Delivery{}), false)

	held := f.ran(drivers.Delivery{}, "job", "job")
	if passes(held) || len(held.FollowUps) > 0 || held.Decision().Verdict != drivers.Requeue || held.Decision().Failure {
		t.Errorf("a run without room ends with %+v", held.Decision())
	}
	checktest.Equal(t, "the next message of that job waits", waits(drivers.Delivery{}), true)
	besideCanary := f.ran(drivers.Delivery{})
	besideCanary.Handler.Send = nil
	_, w := q.rule(t.Context(), besideCanary)
	checktest.Equal(t, "it waits although only a canary may send", w != nil, true)
	clear(q.senders)
	again := stagetest.Again(held.Decision().Tally)
	checktest.Equal(t, "the interrupted message waits", waits(again), true)

	child := drivers.Delivery{Headers: first.FollowUps[0].Headers}
	checktest.Equal(t, "a later generation passes", passes(f.ran(child, "job", "job")), true)
	checktest.Equal(t, "a run that sends no more than it frees passes", passes(f.ran(drivers.Delivery{}, "job")), true)
	own := f.ran(child, "job", "job")
	own.Handler.Plan, own.Handler.Customer = "", ""
	checktest.Equal(t, "the operator's run passes", passes(own), true)
	f.counts("after these runs", q, "map[eve:17]")
	q.add("q", "eve", -8*unit, unit)
	checktest.Equal(t, "the interrupted message waits although there is room", waits(again), false)
}

func TestMessagesAtOnceAreRefused(t *testing.T) {
	f := newFleet(t)
	q := f.host("a")
	f.send(q, 10, drivers.Message{Job: "job"})
	a := f.ran(drivers.Delivery{}, "job", "job")
	a.Batch = "first"
	for range 2 {
		checktest.OK(t, "the first batch", q.flush(t.Context(), a))
	}
	f.counts("after a repeated batch", q, "map[eve:12]")
	a.Batch = "second"
	if err := q.flush(t.Context(), a); !errors.Is(err, ErrFull) || !stage.Permanent(err) {
		t.Errorf("the second batch: %v", err)
	}
	a.FollowUps = nil
	q.afterRun(stagetest.Ran(a, engine.Result{End: stagetest.Returned(abi.Permanent)}))
	checktest.Equal(t, "the cause of the run that has failed for it", a.End().Cause, abi.Interrupted)
}

func TestHeadersWithTheHostsPrefixCount(t *testing.T) {
	padding := strings.Repeat("0", 5*unit)
	for _, name := range []string{"Guesthand-Padding", abi.HeaderMaxAttempts} {
		f := newFleet(t)
		accepted, _ := f.send(f.host("a"), 10, drivers.Message{Job: "job", Headers: drivers.Header{name: {padding}}})
		checktest.Equal(t, "the accepted messages with a large "+name, accepted, 2)
	}
	usual := drivers.Header{abi.HeaderID: {strings.Repeat("i", drivers.MaxName)}, abi.HeaderJob: {"job"}}
	checktest.Equal(t, "the size with the headers of a driver", sizeOf(usual, len(payload)), unit)
}

func TestEntryKeepsTheLargestCustomers(t *testing.T) {
	b := bytesOf{}
	for i := range maxCustomers + 5 {
		b.add(fmt.Sprint(i), int64(i+1))
	}
	if b.trim(); len(b) != maxCustomers || b["4"] != 0 || b["5"] != 6 {
		t.Errorf("%d customers are left, the fifth with %d bytes and the sixth with %d", len(b), b["4"], b["5"])
	}
}

func TestCountOfAQueueThatCannotBeListed(t *testing.T) {
	checktest.Equal(t, "the count", fmt.Sprint(withinDepth(bytesOf{"leaked": 1 << 30, "small": 5, "negative": -5}, 2, 1<<10)),
		"map[leaked:4096 small:5]")
}

func TestKeysOfFollowUpsAreBounded(t *testing.T) {
	f := newFleet(t)
	q := f.host("a")
	passed := 0
	for range 10*unit/keySize + 5 {
		a := f.ran(drivers.Delivery{}, "job")
		a.FollowUps[0].Key = "once"
		if q.afterRun(a); stage.Succeeded(a.End().End) {
			passed++
		} else if !strings.Contains(a.End().Text, "200 idempotency keys") {
			t.Errorf("the run ends with %q", a.End().Text)
		}
	}
	checktest.Equal(t, "the runs that have passed", passed, 10*unit/keySize)
}

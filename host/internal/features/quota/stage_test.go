package quota

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func ofGeneration(n int) drivers.Delivery {
	return drivers.Delivery{Headers: drivers.Header{abi.HeaderParent: {"p"}, header: {fmt.Sprint("eve ", n)}}}
}

func TestSenderCountsOnlyBesideAParent(t *testing.T) {
	for text, want := range map[string]string{"eve 1": "eve1", "eve 0": "0", "eve x": "0", "eve 99999999999999999999": "0"} {
		checktest.Equal(t, "senderOf() "+text, fmt.Sprint(senderOf(drivers.Header{abi.HeaderParent: {"p"}, header: {text}})), want)
	}
	checktest.Equal(t, "the size", sizeOf(drivers.Header{"Name": {"a", "bc"}, "guesthand-": {"own"}}, 5), 5+11+1024)
}

func TestEachGenerationHasMoreRoom(t *testing.T) {
	// With a bound of 102,400 bytes, a run is refused from refused on, and its like then wait from waits on.
	for generation, tc := range []struct{ waits, refused int64 }{{112_000, 115_200}, {126_400, 128_000}, {133_440, 134_400}} {
		f := newFleet(t)
		q, d := f.host("a"), ofGeneration(generation)
		at := func(n int64) *stage.Attempt {
			q.counts["q"].unsent = bytesOf{"eve": n}
			return f.ran(d, "own", "own")
		}
		s := q.stage()
		below := at(tc.refused - 1)
		s.AfterRun(below)
		checktest.Equal(t, "the mark of a follow-up message", below.FollowUps[0].Headers[header],
			[]string{fmt.Sprint("eve ", generation+1)})
		over := at(tc.refused)
		s.AfterRun(over)
		checktest.Equal(t, "the causes", []abi.Cause{below.End().Cause, over.End().Cause}, []abi.Cause{abi.Returned, abi.Interrupted})

		clear(q.stopped)
		_, wait := s.EarlyRule(t.Context(), at(tc.waits-1))
		checktest.Equal(t, "the wait below the margin", wait, nil)
		_, wait = s.EarlyRule(t.Context(), at(tc.waits))
		checktest.Equal(t, "the wait at the margin", wait, &admit.Wait{Why: admit.Limit, Own: true})
		checktest.Equal(t, "the problems", len(q.problems(nil)), 1)
		own := at(tc.refused)
		own.Handler.Plan = ""
		_, wait = s.EarlyRule(t.Context(), own)
		checktest.Equal(t, "the wait of the operator's handler", wait, nil)
	}
}

func TestWhatARunWithoutRoomBecomes(t *testing.T) {
	failed := engine.Result{End: stagetest.Returned(abi.Permanent)}
	refusedBatch := func(q *Quota, a *stage.Attempt) {
		a.Batch = "batch"
		checktest.Equal(t, "the batch is refused", errors.Is(q.flush(t.Context(), a), ErrFull), true)
		a.FollowUps = nil
	}
	for name, tc := range map[string]struct {
		change func(*Quota, *stage.Attempt)
		want   abi.Cause
	}{
		"a failed run frees nothing":         {func(_ *Quota, a *stage.Attempt) { stagetest.Ran(a, failed) }, abi.Interrupted},
		"a failed run without messages":      {func(_ *Quota, a *stage.Attempt) { stagetest.Ran(a, failed).FollowUps = nil }, abi.Returned},
		"a run that succeeds without a send": {refusedBatch, abi.Returned},
		"a cancelled run": {func(q *Quota, a *stage.Attempt) {
			refusedBatch(q, a)
			stagetest.Ran(a, failed).SetEnd(stage.Cancelled(""))
		}, abi.Cancelled},
		"a run whose lease is lost": {func(q *Quota, a *stage.Attempt) {
			refusedBatch(q, a)
			stagetest.Ran(a, failed).SetEnd(stage.Ordinary(abi.End{Cause: abi.LeaseLost}))
		}, abi.LeaseLost},
	} {
		f := newFleet(t)
		q, a := f.host("a"), f.ran(drivers.Delivery{}, "job")
		add(q, 20*unit)
		checktest.OK(t, "flush() at the end of a run", q.flush(t.Context(), a))
		tc.change(q, a)
		q.afterRun(a)
		checktest.Equal(t, "the cause of "+name, a.End().Cause, tc.want)
		f.counts("the counts", q, "map[eve:20]")
	}
}

func TestOperatorsRunPassesNoSenderOn(t *testing.T) {
	f := newFleet(t)
	q, a := f.host("a"), f.ran(drivers.Delivery{}, "own", "other")
	a.Handler.Plan, a.Handler.Customer = "", ""
	a.FollowUps[0].Headers.Set(header, "eve 1")
	q.afterRun(a)
	f.counts("the counts", q, "map[acme:1]")

	f.Config.Plans = nil
	a = f.ran(drivers.Delivery{}, "job")
	a.Batch, a.Finished, a.Job = "batch", true, "other"
	checktest.OK(t, "flush()", q.flush(t.Context(), a))
	q.afterRun(a)
	q.settled(a)
	f.send(q, 1, drivers.Message{Job: "job"})
	f.counts("the counts without plans", q, "map[acme:1]")
}

func TestKeysComeBackWithinADay(t *testing.T) {
	inBubble(t, func(t *testing.T, f fleet) {
		q := f.host("a")
		flush := func(plan string, keys int) error {
			a := f.ran(drivers.Delivery{})
			a.Batch, a.Handler.Plan = "batch", plan
			for range keys {
				a.FollowUps = append(a.FollowUps,
					stage.FollowUp{Queue: "q", Message: drivers.Message{Headers: drivers.Header{abi.HeaderKey: {"k"}}}})
			}
			return q.flush(t.Context(), a)
		}
		passes := func(keys int) bool { return flush("basic", keys) == nil }
		checktest.Equal(t, "too many keys are refused permanently", stage.Permanent(flush("basic", 201)), true)
		checktest.Equal(t, "all keys, and one more", []bool{passes(200), passes(1)}, []bool{true, false})
		checktest.OK(t, "the operator's keys", flush("", 1))
		time.Sleep(12*time.Hour + time.Minute)
		checktest.Equal(t, "101 and 100 keys after half a day", []bool{passes(101), passes(100)}, []bool{false, true})
		f.Config.Plans["basic"] = config.Plan{Customer: config.CustomerLimits{Waiting: 20 * unit}}
		checktest.Equal(t, "the keys of a higher bound", passes(400), true)
	})
}

func TestFailedSendsDoNotCount(t *testing.T) {
	f := newFleet(t)
	q := f.host("a")
	ms := []drivers.Message{{ID: "a", Job: "job", Payload: payload}, {ID: "b", Job: "other", Payload: payload}, {ID: "c", Job: "own"}}
	add(q, unit)
	_, err := q.Send(t.Context(), "q", ms, func(context.Context, string, []drivers.Message) ([]drivers.Sent, error) { return nil, errDown })
	checktest.Equal(t, "the error of the broker", err, errDown)
	f.counts("the counts after it", q, "map[eve:1]")

	add(q, 9*unit)
	sent := checktest.Must(q.Send(t.Context(), "q", ms, func(context.Context, string, []drivers.Message) ([]drivers.Sent, error) {
		return []drivers.Sent{{ID: "b", Err: errDown}, {ID: "c"}}, nil
	}))(t)
	checktest.Equal(t, "the answers", fmt.Sprint(sent[0].ID, " ", sent[0].Err, sent[1:]),
		fmt.Sprint("a the customer has too many bytes waiting: eve has "+
			"about 0.1 MiB of unfinished messages, and plan basic allows 100KiB; send again when some have ended, or raise waiting under "+
			"[plans.basic.customer] ", []drivers.Sent{{ID: "b", Err: errDown}, {ID: "c"}}))
	f.counts("the counts after these", q, "map[eve:10]")
	checktest.Equal(t, "the answers without a send", len(checktest.Must(q.Send(t.Context(), "q", ms[:1], nil))(t)), 1)
}

func TestStoppedCustomerIsAProblemForThreeMinutes(t *testing.T) {
	inBubble(t, func(t *testing.T, f fleet) {
		q, began := f.host("a"), time.Now()
		since := func() (all []time.Duration) {
			for _, p := range q.problems(nil) {
				all = append(all, p.First.Sub(began))
			}
			return all
		}
		f.send(q, 10, drivers.Message{Job: "job"})
		checktest.Equal(t, "the problems before a refusal", since(), nil)
		for range 2 {
			f.send(q, 1, drivers.Message{Job: "job"})
			time.Sleep(3 * time.Minute)
			checktest.Equal(t, "the problems while refusals go on", since(), []time.Duration{0})
		}
		time.Sleep(time.Minute)
		f.send(q, 1, drivers.Message{Job: "job"})
		checktest.Equal(t, "the problems after a gap", since(), []time.Duration{7 * time.Minute})
		time.Sleep(3*time.Minute + 1)
		checktest.Equal(t, "the problems in the end", since(), nil)
	})
}

func TestWhatAHostAndACommandOpen(t *testing.T) {
	const text = `store.broker = "b"
brokers = { b.driver = "values", bare.driver = "bare" }
queues = { q.broker = "b", far.broker = "bare" }`
	kinds := []*drivers.Kind{{Name: "values", Values: true}, {Name: "bare"}}
	c := checktest.Must(config.Parse("config.toml", []byte(text), os.LookupEnv, kinds))(t)
	var buckets []string
	site := &feature.Site{Config: func() *config.Config { return c }, Bucket: func(broker string, o drivers.BucketOptions) feature.Bucket {
		buckets = append(buckets, broker+"/"+o.Name)
		return nil
	}}
	checktest.Equal(t, "the stages of a command", checktest.Must(open(t.Context(), site))(t).Stages, nil)
	site.Host = &feature.Host{}
	q := checktest.Must(open(t.Context(), site))(t).Value.(*Quota)
	checktest.Equal(t, "the counts, the gauges and the buckets of a host",
		fmt.Sprint(slices.Sorted(maps.Keys(q.counts)), slices.Sorted(maps.Keys(q.gauges)),
			slices.Compact(buckets)), "[far q] [b] [b/guesthand.waiting]")
}

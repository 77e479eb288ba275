package durable_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/pipeline/transaction"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

var errDown = errors.New("the store is down")

// rig is the stage with one store.
type rig struct {
	*stagetest.Site
	*durable.Journals
	stage   stage.Stage
	bucket  *stagetest.Bucket
	store   *journal.Store
	noStore error // is returned in place of the store
	db      *stagetest.Database
	seats   stage.Stage
}

func newRig(t *testing.T) *rig {
	r := &rig{Site: stagetest.New(t, "[handlers.job]\ndurable = true\nconfig = { a = \"new\" }\n[handlers.plain]\ntimeout = \"1s\"", ""), db: &stagetest.Database{}}
	r.bucket = r.Bucket(journal.BucketName)
	r.store = journal.New(r.bucket, []byte("secret"), slog.New(slog.DiscardHandler))
	t.Cleanup(r.store.Close)
	transactions := transaction.New(r.db.Set())
	r.seats = transactions.Stage()
	r.Journals = durable.New(func(string) (*journal.Store, error) { return r.store, r.noStore }, transactions,
		func(*stage.Attempt, *config.Handler) string { return "" })
	r.stage = r.Stage()
	return r
}

// opened returns an attempt that has its journal.
func (r *rig) opened(d drivers.Delivery) *stage.Attempt {
	r.T.Helper()
	a := r.Attempt(d)
	stagetest.GoesOn(r.T, "BeforeRun()", r.stage.BeforeRun(r.T.Context(), a))
	return a
}

// wrote returns the attempt of a message's first run, which has changed something outside. Its steps are not stored yet.
func (r *rig) wrote(id string, result engine.Result) *stage.Attempt {
	a := r.opened(drivers.Delivery{ID: id})
	a.Input.Journal.Add(engine.Step{Call: &engine.StepCall{Name: "http", Write: true}}, false)
	return stagetest.Ran(a, result)
}

func again(id string, tally drivers.Tally) drivers.Delivery {
	d := stagetest.Again(tally)
	d.ID = id
	return d
}

// calls returns how many calls the journal of a delivery has from earlier runs.
func (r *rig) calls(d drivers.Delivery) (n int) {
	for _, step := range r.opened(d).Input.Journal.Past() {
		if step.Call != nil {
			n++
		}
	}
	return n
}

func TestHandlerThatIsNotDurable(t *testing.T) {
	r := newRig(t)
	r.noStore = errDown
	a := r.Attempt(drivers.Delivery{Job: "plain", Provisional: true, Carry: drivers.Carry{Tally: drivers.Tally{Delays: 1}}})
	stagetest.GoesOn(t, "BeforeAdmission()", r.stage.BeforeAdmission(t.Context(), a))
	stagetest.GoesOn(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a))
	checktest.Equal(t, "HasRun()", checktest.Must(r.HasRun(t.Context(), a))(t), false)
	for _, kind := range []abi.Kind{abi.Retry, abi.Permanent, abi.Success} {
		checktest.Equal(t, "Persist() of "+kind.String(), r.stage.Persist(stagetest.Ran(a, engine.Result{End: stagetest.Returned(kind)})), nil)
	}
	a.Finished = true
	r.stage.Settled(a)
	checktest.Equal(t, "the run's journal", a.Input.Journal, nil)
}

func TestNextRunFindsTheJournal(t *testing.T) {
	r := newRig(t)
	for _, tc := range []struct {
		kind  abi.Kind
		next  drivers.Tally
		found bool
	}{
		{abi.Retry, drivers.Tally{Failures: 1}, true},
		{abi.Success, drivers.Tally{Stalls: 1}, false}, // the last steps of a success are not worth a write
		{abi.Permanent, drivers.Tally{Prior: 1}, true},
	} {
		a := r.wrote(tc.kind.String(), engine.Result{End: stagetest.Returned(tc.kind)})
		checktest.Equal(t, "Persist()", r.stage.Persist(a), nil)
		checktest.Equal(t, "RecheckAfter", a.RecheckAfter, 0)
		next := again(a.ID, tc.next)
		if tc.kind == abi.Permanent { // a replay is a new message
			next.EnqueuedAt = time.Now()
			next.Headers = drivers.Header{abi.HeaderReplays: {"1"}}
		}
		checktest.Equal(t, "HasRun() after "+a.ID, checktest.Must(r.HasRun(t.Context(), r.Attempt(next)))(t), tc.found)
		r.Log.Expect(t, "")
	}
	checktest.Equal(t, "the calls that the retry finds", r.calls(again("retry", drivers.Tally{Failures: 1})), 1)
}

// expiries records the lifetimes that a bucket's values get by Put.
type expiries struct {
	*stagetest.Bucket
	mu   sync.Mutex
	ttls []time.Duration
}

func (e *expiries) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ttls = append(e.ttls, ttl)
	return e.Bucket.Put(ctx, key, value, ttl)
}

func TestLifetimeOfAJournal(t *testing.T) {
	r := newRig(t)
	keep := r.Config.Handlers["job"].Durable.Keep
	long := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Delay, Delay: keep}}
	for _, tc := range []struct {
		end      abi.End
		finished bool
		want     []time.Duration
	}{
		{long, false, []time.Duration{2*keep + keep/10}},
		{stagetest.Returned(abi.Reject), true, []time.Duration{15 * time.Minute}},
		{stagetest.Returned(abi.Reject), false, nil},
		{stagetest.Returned(abi.Permanent), true, nil},
	} {
		bucket := &expiries{Bucket: r.bucket}
		r.store = journal.New(bucket, []byte("secret"), slog.New(slog.DiscardHandler))
		a := r.wrote(fmt.Sprint(tc), engine.Result{End: tc.end})
		checktest.Equal(t, "Persist()", r.stage.Persist(a), nil)
		if tc.end.Outcome.Kind == abi.Permanent {
			bucket.ttls = nil // of the entry that leads a replay to the journal
		}
		a.Finished = tc.finished
		r.stage.Settled(a)
		r.store.Close()
		checktest.Equal(t, fmt.Sprintf("the new lifetimes for %+v", tc), bucket.ttls, tc.want)
	}
}

func TestMessageWaitsForItsSignal(t *testing.T) {
	r := newRig(t)
	asleep := func(id string, delay time.Duration) *stage.Attempt {
		a := r.wrote(id, engine.Result{End: abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Delay, Delay: delay}}, Awaits: "paid"})
		checktest.Equal(t, "Persist()", r.stage.Persist(a), nil)
		checktest.Equal(t, "RecheckAfter", a.RecheckAfter, 2*time.Second)
		return r.Attempt(again(id, drivers.Tally{Delays: 1}))
	}
	ask := func(a *stage.Attempt) *stage.Answer { return r.stage.BeforeAdmission(t.Context(), a) }
	synctest.Test(t, func(t *testing.T) {
		bubbled := *r
		defer func() { *r = bubbled }()
		r.store = journal.New(&timeless{values: map[string][]byte{}}, []byte("secret"), slog.New(slog.DiscardHandler))
		defer r.store.Close()
		a := asleep("long", time.Hour)
		for _, tc := range []struct {
			after, want time.Duration
			findDelayed bool
		}{
			{0, 2 * time.Second, true}, {10 * time.Second, 10 * time.Second, true}, {20 * time.Minute, time.Minute, false},
			{0, 15 * time.Minute, true}, {39 * time.Minute, 50 * time.Second, true},
		} {
			time.Sleep(tc.after)
			a.Queue.Info.Caps.FindDelayed = tc.findDelayed
			checktest.Equal(t, fmt.Sprintf("the answer for %+v", tc), r.stage.BeforeAdmission(t.Context(), a), &stage.Answer{Delay: tc.want, Deferred: true})
		}
	})
	a := asleep("m", time.Hour)
	stagetest.PutsBack(t, "BeforeAdmission()", ask(a), 2*time.Second, time.Minute)
	a.Lease = &stagetest.Lease{IsCancelled: true}
	stagetest.GoesOn(t, "BeforeAdmission() of a cancelled message", ask(a))
	a.Lease = &stagetest.Lease{}
	r.noStore = errDown
	stagetest.GoesOn(t, "BeforeAdmission() without a store", ask(a))
	r.noStore = nil
	checktest.Must(r.store.Signal(t.Context(), "q", "paid", nil))(t)
	stagetest.GoesOn(t, "BeforeAdmission() after the signal", ask(a))
}

// timeless is a bucket without timers, which a test with a fake clock can use.
type timeless struct {
	*stagetest.Bucket // nil
	values            map[string][]byte
}

func (b *timeless) Get(_ context.Context, key []byte) ([]byte, error) {
	if value, ok := b.values[string(key)]; ok {
		return value, nil
	}
	return nil, drivers.ErrNotFound
}

func (b *timeless) Put(_ context.Context, key, value []byte, _ time.Duration) error {
	b.values[string(key)] = value
	return nil
}

func (b *timeless) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.Put(ctx, key, value, ttl)
}

func TestJournalCannotBeOpened(t *testing.T) {
	r := newRig(t)
	open := func(ctx context.Context, d drivers.Delivery) *stage.Answer {
		return r.stage.BeforeRun(ctx, r.Attempt(d))
	}
	stagetest.PutsBack(t, "BeforeRun() with a provisional id", open(t.Context(), drivers.Delivery{Provisional: true}), 0, 0)
	retried := again("m", drivers.Tally{Failures: 1})

	r.noStore = errDown
	stagetest.PutsBack(t, "BeforeRun() without a store", open(t.Context(), retried), time.Second, 2*time.Second)
	r.Log.Expect(t, "could not open the journal")
	_, err := r.HasRun(t.Context(), r.Attempt(retried))
	checktest.Equal(t, "the error of HasRun()", err, errDown)
	checktest.Equal(t, "HasRun() of a first delivery", checktest.Must(r.HasRun(t.Context(), r.Attempt(drivers.Delivery{})))(t), false)
	r.noStore = nil

	stopped, stop := context.WithCancel(t.Context())
	stop()
	r.bucket.Fail(context.Canceled)
	stagetest.PutsBack(t, "BeforeRun() while the host stops", open(stopped, retried), time.Second, 2*time.Second)
	r.Log.Expect(t, "")

	newer := &stored.NewerError{What: "the journal", Format: 9, Known: 2}
	r.bucket.Fail(newer)
	text := "a newer host wrote the message's journal: " + newer.Error()
	checktest.Equal(t, "BeforeRun() with a newer format", open(t.Context(), again("m", drivers.Tally{Interruptions: 99})),
		stage.EndAs(stage.NewEnd(policy.Blocked, abi.Interrupted, text)))
	r.Log.Expect(t, "waits for a newer host")
	checktest.Equal(t, "BeforeRun() after 100 tries", open(t.Context(), again("m", drivers.Tally{Interruptions: 100})),
		stage.EndAs(stage.DeadLetter(text+", and replay the message there")))
	checktest.Equal(t, "HasRun() with a newer format", checktest.Must(r.HasRun(t.Context(), r.Attempt(retried)))(t), true)
	r.bucket.Fail(&journal.BadError{Reason: "damaged"})
	checktest.Equal(t, "HasRun() with a damaged journal", checktest.Must(r.HasRun(t.Context(), r.Attempt(retried)))(t), true)
}

func TestJournalLacksACommittedStep(t *testing.T) {
	r := newRig(t)
	a := r.Attempt(again("m", drivers.Tally{Stalls: 1}))
	stagetest.Grant(a.Handler, "main")
	r.db.Entry.Step = "step 1"
	r.seats.Rule(t.Context(), a)
	stagetest.GoesOn(t, "the database's BeforeRun()", r.seats.BeforeRun(t.Context(), a))
	end := r.stage.BeforeRun(t.Context(), a).End
	if end.Kind != policy.Hopeless || !strings.Contains(end.Text, "lost steps that are committed; ") {
		t.Errorf("BeforeRun() ends with %+v, want a dead letter with the cause and the remedy", end)
	}
}

func TestJournalCannotBeKept(t *testing.T) {
	r := newRig(t)
	quota := fmt.Errorf("%w", drivers.ErrQuota) // the store does not repeat a write with this error
	for _, result := range []engine.Result{
		{End: stagetest.Returned(abi.Permanent)},
		{End: stagetest.Returned(abi.Delay), Awaits: "paid"},
	} {
		a := r.wrote("m", result)
		r.bucket.Fail(quota)
		want := stage.NewEnd(policy.Unstored, abi.Interrupted, "the message's journal could not be kept: "+quota.Error())
		checktest.Equal(t, "Persist()", r.stage.Persist(a), &want)
		r.Log.Expect(t, "could not store the end of a journal")
		checktest.Equal(t, "the second Persist()", r.stage.Persist(a), &want)
		r.Log.Expect(t, "")
		r.bucket.Fail(nil)
	}
	a := r.wrote("m", engine.Result{End: abi.End{Cause: abi.LeaseLost}})
	a.Lease.(*stagetest.Lease).IsLost = true
	checktest.Equal(t, "Persist() without a lease", r.stage.Persist(a), nil)
	r.Log.Expect(t, "")
	checktest.Equal(t, "the calls that a run without a lease has stored", r.calls(again("m", drivers.Tally{Stalls: 1})), 0)
}

// A message without a module has its settings from the configuration, which a reload may replace at any time.
func TestReloadWhileAMessageDies(t *testing.T) {
	r := newRig(t)
	a := r.Attempt(drivers.Delivery{})
	a.Handler = nil
	a.SetEnd(stage.DeadLetter("no handler"))
	asked := false
	journals := durable.New(func(string) (*journal.Store, error) {
		r.Config = &config.Config{}
		asked = true
		return r.store, r.noStore
	}, transaction.New(nil), func(*stage.Attempt, *config.Handler) string { return "" })
	checktest.Equal(t, "Persist()", journals.Stage().Persist(a), nil)
	checktest.Equal(t, "the stage looked for the journal", asked, true)
}

func TestAdviceForARunThatOnlyRepeats(t *testing.T) {
	r := newRig(t)
	failure := engine.Result{End: stagetest.Returned(abi.Retry)}
	checktest.Equal(t, "Persist()", r.stage.Persist(r.wrote("m", failure)), nil)
	for _, tc := range []struct {
		result engine.Result
		logged string
	}{
		{failure, "list its URL in durable.reads"},
		{engine.Result{End: stagetest.Returned(abi.Delay)}, ""},
		{engine.Result{End: failure.End, Difference: &engine.Difference{}}, ""},
	} {
		a := stagetest.Ran(r.opened(again("m", drivers.Tally{Failures: 1})), tc.result)
		checktest.Equal(t, "Persist()", r.stage.Persist(a), nil)
		r.Log.Expect(t, tc.logged)
	}
}

func TestRunOnTheEarlierVersion(t *testing.T) {
	r := newRig(t)
	earlier := r.Attempt(drivers.Delivery{}).Digest
	checktest.Equal(t, "Persist()", r.stage.Persist(r.wrote("m", engine.Result{End: stagetest.Returned(abi.Retry)})), nil)
	// run makes the handler differ from the earlier runs so many times, and returns for each run whether it was strict.
	run := func(a *stage.Attempt, digest string, differs int) (strict []bool) {
		r.stage.Run(func(a *stage.Attempt, _ *plugindir.Plugin) {
			last := false
			for _, step := range a.Input.Journal.Past() {
				last = step.Run != nil && step.Run.Strict
			}
			strict = append(strict, last)
			a.Result = engine.Result{End: abi.End{Cause: abi.Limit, Text: "differs"}}
			if len(strict) <= differs {
				a.Result.Difference = &engine.Difference{Digest: digest}
			}
		})(a, a.Plugin)
		return strict
	}
	updated := func(tally drivers.Tally) *stage.Attempt {
		a := r.opened(again("m", tally))
		a.Digest = "newer"
		return a
	}
	once := drivers.Tally{Failures: 1}
	checktest.Equal(t, "the runs of a handler that fits", run(updated(once), earlier, 0), []bool{false})
	a := updated(once)
	checktest.Equal(t, "the runs if the earlier version fits", run(a, earlier, 1), []bool{false, false})
	checktest.Equal(t, "the digest", a.Digest, earlier)
	r.Log.Expect(t, "goes on with the version of its earlier runs")
	checktest.Equal(t, "the runs if nothing fits", run(updated(once), earlier, 9), []bool{false, false, true})
	checktest.Equal(t, "the runs without a new version", run(r.opened(again("m", once)), earlier, 9), []bool{false, true})

	gone := strings.Repeat("0", 64)
	for _, tc := range []struct {
		alone         bool
		interruptions int
		waits         bool
	}{{true, 0, false}, {false, 99, true}, {false, 100, false}} {
		broker := r.Config.Brokers["b"]
		broker.Kind = &drivers.Kind{Alone: func(drivers.Settings) bool { return tc.alone }}
		r.Config.Brokers["b"] = broker
		a := updated(drivers.Tally{Failures: 1, Interruptions: tc.interruptions})
		checktest.Equal(t, "the runs without the earlier version", len(run(a, gone, 9)), 1)
		checktest.Equal(t, fmt.Sprintf("the run is interrupted for %+v", tc), a.Result.Starved && a.Result.End.Cause == abi.Interrupted, tc.waits)
		checktest.Equal(t, "the text names the cause", strings.Contains(a.Result.End.Text, plugindir.ErrNoVersion.Error()), true)
	}
	r.Log.Expect(t, "could not load the version")
}

package admit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// pausedQueue is a queue on the memory broker. The test receives for it.
type pausedQueue struct {
	*queue
	t      *testing.T
	broker drivers.Queue
	paused atomic.Bool
	lists  atomic.Int64 // calls of ListWaiting
	fails  atomic.Int64 // how many of them fail
}

type countedLists struct {
	drivers.Queue
	drivers.Lister
	b *pausedQueue
}

func (c countedLists) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	if c.b.lists.Add(1) <= c.b.fails.Load() {
		return drivers.Page{}, errors.New("no answer")
	}
	return c.Lister.ListWaiting(ctx, o)
}

// newPaused returns a queue whose job is paused.
func newPaused(t *testing.T, canPromote bool) *pausedQueue {
	d := checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { checktest.OK(t, "Close", d.Close(context.Background())) })
	b := &pausedQueue{queue: newQueue(NewHost(), config.Queue{Concurrency: 2}), t: t}
	b.broker = checktest.Must(d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true, Lease: time.Hour}))(t)
	b.paused.Store(true)
	b.o.Paused = func(job string, _ time.Time) time.Duration {
		if job != "" && b.paused.Load() {
			return PauseCheck
		}
		return 0
	}
	b.o.Requeue = func(m *Message, s drivers.Settlement, _ bool) {
		b.settle(s)
		b.NotePutBack(m, &s)
	}
	var seen drivers.Queue = countedLists{b.broker, b.broker.(drivers.Lister), b}
	if !canPromote {
		seen = struct{ drivers.Queue }{b.broker}
	}
	var waking sync.WaitGroup
	waking.Go(func() { b.Wake(t.Context(), seen) })
	t.Cleanup(waking.Wait)
	b.work(t)
	return b
}

func (b *pausedQueue) settle(s drivers.Settlement) {
	if err := b.broker.Settle(context.Background(), []drivers.Settlement{s})[0]; err != nil {
		b.t.Error(err)
	}
}

// putBack sends messages, and lets the room put back the ready ones.
func (b *pausedQueue) putBack(ms ...drivers.Message) {
	for i := range ms {
		ms[i].Job = "job"
	}
	checktest.OK(b.t, "Send", drivers.FirstError(b.broker.Send(b.t.Context(), ms)))
	b.Add(b.ready())
	pass(time.Second)
}

func (b *pausedQueue) ready() []*drivers.Delivery {
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Millisecond)
	defer cancel()
	ds, _ := b.broker.Receive(ctx, 10_000) // the error says that none is ready
	return ds
}

func (b *pausedQueue) counted() int { return b.Loads()[Line{Class: ForPause, Job: "job"}].PutBack }

func TestResumePromotesOnlyWhatWasPutBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newPaused(t, true)
		later := time.Now().Add(time.Hour)
		b.putBack(drivers.Message{ID: "twice", Payload: []byte("put back")}, drivers.Message{ID: "twice", NotBefore: later},
			drivers.Message{ID: "delayed", NotBefore: later}, drivers.Message{ID: "retried"})
		checktest.Same(t, "put-back messages", b.counted(), 2)

		// Another host gets one message early, and its run fails.
		checktest.Must(b.broker.(drivers.Finder).PromoteWaiting(t.Context(), "retried"))(t)
		b.settle(drivers.Settlement{Delivery: b.ready()[0], Verdict: drivers.Requeue, Delay: time.Hour,
			Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}})

		pass(time.Second)
		checktest.Same(t, "listings during the pause", b.lists.Load(), 0)
		b.paused.Store(false)
		pass(time.Second)
		var got []string
		for _, d := range b.ready() {
			got = append(got, d.ID+": "+string(d.Payload))
		}
		checktest.Equal(t, "ready messages", got, []string{"twice: put back"})
		checktest.Same(t, "put-back messages after the resume", b.counted(), 0)
	})
}

func TestPromotionGoesOnAfterAnErrorAndOverPages(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newPaused(t, true)
		b.fails.Store(1)
		b.putBack(make([]drivers.Message, 1000)...)
		b.paused.Store(false)
		pass(2 * time.Second)
		checktest.Same(t, "ready messages", len(b.ready()), 1000)
	})
}

func TestPutBacksCountUntilTheyAreDueIfTheBrokerCannotPromote(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newPaused(t, false)
		b.putBack(make([]drivers.Message, 3)...)
		b.paused.Store(false)
		pass(5 * time.Second)
		checktest.Same(t, "put-back messages", b.counted(), 3)
		pass(PauseCheck + pruneEvery)
		checktest.Same(t, "lines", len(b.lines.list()), 0)
	})
}

func TestMessagesBeyondTheListAreCounted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(NewHost(), config.Queue{Concurrency: 1})
		key := lineKey{Line: Line{Class: ForHosts}, gate: &gate{}}
		for i := range maxPromotable + 5 {
			q.NotePutBack(&Message{Delivery: &drivers.Delivery{ID: fmt.Sprint(i)}, line: key}, &drivers.Settlement{Delay: time.Minute})
		}
		checktest.Same(t, "listed messages", len(q.lines.named), maxPromotable)
		q.Forget("0")
		checktest.Same(t, "counted messages", q.Loads()[key.Line].PutBack, maxPromotable+4)
	})
}

type flag struct{ atomic.Bool }

func (f *flag) Lifted() bool { return f.Load() }

func TestHeldMessageIsAskedAgainWhenItsCauseIsLifted(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cause := &flag{}
		q := newQueue(hostWith(func(context.Context, *Message, time.Time) (Place, *Wait) {
			if cause.Lifted() {
				return nil, nil
			}
			return nil, &Wait{Why: Limit, Cause: cause, For: time.Hour, Hold: func(ctx context.Context) (Place, bool) {
				<-ctx.Done()
				return nil, false
			}}
		}), config.Queue{Concurrency: 1})
		q.work(t)
		go q.Wake(t.Context(), nil)
		q.receive(nil, "m")
		pass(time.Minute)
		cause.Store(true)
		pass(time.Second)
		q.look(func() {
			if !slices.Equal(q.ran, []string{"m"}) || len(q.back) > 0 {
				t.Errorf("%q ran and %d were put back, want m and none", q.ran, len(q.back))
			}
		})
	})
}

func TestOnlyALooserLimitIsLifted(t *testing.T) {
	var now *config.Handler
	r := &Room{o: Options{Handler: func(string) *config.Handler { return now }}}
	rate := func(n int) limit.Limit { return limit.Limit{Starts: n, Per: time.Minute} }
	with := func(all ...limit.Limit) *config.Handler { return &config.Handler{Limits: all} }
	shared := sharedLimit{r, "job", rate(60)}
	own := ownLimits{r, "job", 2, config.Rate{}}
	ownRate := ownLimits{r, "job", 0, config.Rate{N: 60, Per: time.Minute}}
	for name, c := range map[string]struct {
		cause Cause
		now   *config.Handler
		want  bool
	}{
		"same":              {shared, with(limit.Limit{Running: 1}, rate(60)), false},
		"lowered":           {shared, with(rate(30)), false},
		"raised":            {shared, with(rate(61)), true},
		"removed":           {shared, with(), true},
		"another plan":      {shared, with(limit.Limit{Starts: 60, Per: time.Minute, Pool: "large/acme"}), true},
		"no handler":        {shared, nil, false},
		"same concurrency":  {own, &config.Handler{Concurrency: 2}, false},
		"more concurrency":  {own, &config.Handler{Concurrency: 3}, true},
		"any concurrency":   {own, &config.Handler{}, true},
		"the same own rate": {ownRate, &config.Handler{Rate: config.Rate{N: 1, Per: time.Second}}, false},
		"a higher own rate": {ownRate, &config.Handler{Rate: config.Rate{N: 2, Per: time.Second}}, true},
	} {
		now = c.now
		checktest.Same(t, name+": Lifted()", c.cause.Lifted(), c.want)
	}
}

func TestPlansOwnLimitsAreNoWaitForHosts(t *testing.T) {
	m := &Message{Handler: &config.Handler{Job: "job", Plan: "free", Customer: "acme", Concurrency: 1}}
	m.gate = new(gates).of(m.Handler)
	checktest.Same(t, "a wait for a slot", lineOf(m, &Wait{Why: Turn}), Line{ForHosts, "job", "acme"})
	m.gate.tryEnter(time.Now())
	for why, want := range map[Reason]Class{Turn: ForPlan, Limit: ForPlan, Budget: ForPlan, CustomerPaused: ForPause, "debounce": ""} {
		checktest.Same(t, "the class of "+string(why), lineOf(m, &Wait{Why: why}).Class, want)
	}
}

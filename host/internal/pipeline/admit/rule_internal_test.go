package admit

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// pool is a throwaway rule: each run needs one of its places.
type pool chan struct{}

func (p pool) rule(context.Context, *Message, time.Time) (Place, *Wait) {
	place := func(bool) { <-p }
	select {
	case p <- struct{}{}:
		return place, nil
	default:
	}
	return nil, &Wait{Why: "pool", For: time.Minute, Hold: func(ctx context.Context) (Place, bool) {
		select {
		case p <- struct{}{}:
			return place, true
		case <-ctx.Done():
			return nil, false
		}
	}}
}

func hostWith(rules ...Rule) *Host {
	h := NewHost()
	h.Rules = rules
	return h
}

// fullPool returns a pool whose only place is taken.
func fullPool() pool {
	p := make(pool, 1)
	p <- struct{}{}
	return p
}

func numbered(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(i))
	}
	return ids
}

// A place is taken before the run and given back after it. Meanwhile the others wait without a slot, and in order.
func TestRuleWithPlaces(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := make(pool, 1)
		q := newQueue(hostWith(p.rule), config.Queue{Concurrency: 2})
		q.length = 10 * time.Second
		q.work(t)
		for _, id := range numbered(4) {
			q.receive(nil, id)
		}
		began := time.Now()
		for n := 1; n <= 4; n++ {
			q.look(func() {
				if !slices.Equal(q.ran, numbered(n)) || len(p) != 1 {
					t.Errorf("after %s, %q have run and %d places are taken", time.Since(began), q.ran, len(p))
				}
				if got := q.owners["3"].Status(); n < 4 && got != (Status{"pool", began}) {
					t.Errorf("after %s, the last message waits for %+v", time.Since(began), got)
				}
				if q.idle != 1 {
					t.Errorf("%d slots are idle beside one run", q.idle)
				}
			})
			pass(q.length)
		}
		if len(p) != 0 || len(q.back) != 0 {
			t.Errorf("%d places are taken, %d messages were put back", len(p), len(q.back))
		}
	})
}

// Each rule holds a bounded number of messages, and all of them together a bounded payload. The others are put back.
func TestHeldMessagesAreBounded(t *testing.T) {
	for size, want := range map[int]int{0: maxHeld, maxHeldBytes / 8: 8, maxHeldBytes + 1: 1} {
		inBubble(t, func(t *testing.T) {
			h, payload := hostWith(fullPool().rule), make([]byte, size)
			q := newQueue(h, config.Queue{Concurrency: 1})
			stop := q.work(t)
			q.receive(payload, numbered(maxHeld+10)...)
			if held := maxHeld + 10 - len(q.back); held != want || len(q.Away()) != len(q.back) {
				t.Errorf("payloads of %d bytes: %d are held, want %d; %d are listed as away", size, held, want, len(q.Away()))
			}
			other := newQueue(h, config.Queue{Concurrency: 1})
			stopOther := other.work(t)
			other.receive(payload, "first", "second")
			if got := slices.Collect(maps.Keys(other.back)); size > 0 && !slices.Equal(got, []string{"second"}) {
				t.Errorf("payloads of %d bytes: another queue puts back %q", size, got)
			}
			stop()
			stopOther()
			if len(q.back) != maxHeld+10 || h.bytes.Load() != 0 {
				t.Errorf("after the stop, %d messages are back and %d bytes are held", len(q.back), h.bytes.Load())
			}
		})
	}
}

// A message that waits for one rule has nothing of the others, and no rate counts it.
func TestWaitingMessageHasNoPlaces(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := fullPool()
		q := newQueue(hostWith(p.rule), config.Queue{Concurrency: 2})
		limiter := limit.New(limit.Options{Bucket: limit.Alone(), Lease: time.Minute, Logger: q.o.Log})
		q.o.Limiter = func() *limit.Limiter { return limiter }
		q.handler.Concurrency, q.handler.Rate = 1, config.Rate{N: 1, Per: time.Hour}
		q.handler.Limits = []limit.Limit{{Starts: 1, Per: time.Hour}}
		q.work(t)
		q.receive(nil, "message")
		if why := q.owners["message"].Status().Why; why != "pool" || len(q.shared) != 0 {
			t.Fatalf("it waits for %q, with %d shares of the slots", why, len(q.shared))
		}
		<-p
		synctest.Wait()
		if len(q.ran) != 1 {
			t.Errorf("it does not run, and waits for %q", q.owners["message"].Status().Why)
		}
	})
}

// A place that a held message got goes back if the message does not run after all.
func TestUnusedPlaceGoesBack(t *testing.T) {
	for name, prevent := range map[string]func(q *queue, stop func()){
		"no slot is free": func(*queue, func()) { pass(slotWait) },
		"the queue stops": func(_ *queue, stop func()) { stop() },
		"a pause began": func(q *queue, _ func()) {
			q.owners["held"].PauseJob(time.Now().Add(time.Hour))
			s := q.NewSlot()
			q.process(context.Background(), s, s.Next())
		},
	} {
		inBubble(t, func(t *testing.T) {
			p := fullPool()
			q := newQueue(hostWith(p.rule), config.Queue{})
			stop := q.work(t)
			q.receive(nil, "held")
			s := q.NewSlot()
			q.process(t.Context(), s, s.Next())
			<-p
			synctest.Wait()
			if len(p) != 1 {
				t.Fatal("the message has not taken the place")
			}
			prevent(q, stop)
			if _, back := q.back["held"]; !back || len(p) != 0 || len(q.ran) != 0 {
				t.Errorf("%s: put back: %t; %d places are taken; %q ran", name, back, len(p), q.ran)
			}
		})
	}
}

// The worker may still give up a message that was admitted, for example because it has no journal.
func TestPlaceKnowsWhetherTheRunBegan(t *testing.T) {
	var got []bool
	rule := func(context.Context, *Message, time.Time) (Place, *Wait) {
		return func(ran bool) { got = append(got, ran) }, nil
	}
	q, want := newQueue(hostWith(rule), config.Queue{}), []bool{true, false}
	s := q.NewSlot()
	for _, runs := range want {
		s.Admit(t.Context(), &Message{Delivery: &drivers.Delivery{}}, &q.handler, time.Now())
		if runs {
			s.Begin(time.Now())
		}
		s.release()
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The crash of another suspect would count against one that is held.
func TestNoRuleHoldsASuspect(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostWith(fullPool().rule), config.Queue{Concurrency: 1})
		q.work(t)
		q.Add([]*drivers.Delivery{{ID: "suspect", Carry: drivers.Carry{Tally: drivers.Tally{Stalls: 2}}}})
		pass(arrivalTime)
		if _, back := q.back["suspect"]; !back || q.host.AwaitsSuspect() {
			t.Errorf("put back: %t; the queues wait: %t", back, q.host.AwaitsSuspect())
		}
	})
}

// A rule puts a message back until a time, or finds that it need not run.
func TestRuleWithoutHolding(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		now := time.Now()
		answers := map[string]*Wait{
			"older":  {Why: "merged", Needless: true},
			"newest": {Why: "debounce", Until: now.Add(30 * time.Second), Own: true},
			"late":   {Why: "debounce", Until: now.Add(-time.Second), Own: true},
		}
		rule := func(_ context.Context, m *Message, _ time.Time) (Place, *Wait) { return nil, answers[m.ID] }
		q := newQueue(hostWith(rule), config.Queue{Concurrency: 1})
		q.work(t)
		q.receive(nil, "older", "newest", "late", "other")
		if !slices.Equal(q.ran, []string{"other"}) || !maps.Equal(q.needless, map[string]Reason{"older": "merged"}) {
			t.Errorf("%q ran, %q were needless", q.ran, q.needless)
		}
		if newest, late := q.back["newest"].Delay, q.back["late"].Delay; newest != 30*time.Second || late != returnStep {
			t.Errorf("put back for %s and %s", newest, late)
		}
		away := q.Away()
		if len(away) != 1 || away[0].Status != (Status{"debounce", now}) || away[0].Customer != "customer of newest" {
			t.Errorf("away: %+v", away)
		}
		delete(answers, "newest")
		q.receive(nil, "newest")
		if away := q.Away(); len(away) != 0 {
			t.Errorf("after its return: %+v", away)
		}
	})
}

// In a fair queue, a customer's messages wait behind one that is held, unless the reason is that one's own.
func TestRuleInAFairQueue(t *testing.T) {
	for own, want := range map[bool]Reason{false: "pool", true: Turn} {
		inBubble(t, func(t *testing.T) {
			p := fullPool()
			rule := func(ctx context.Context, m *Message, now time.Time) (Place, *Wait) {
				if m.ID != "first" {
					return nil, nil
				}
				place, w := p.rule(ctx, m, now)
				w.Own = own
				return place, w
			}
			q := newQueue(hostWith(rule), config.Queue{Concurrency: 2})
			q.fair = newFair(q.Room, "header:Tenant", nil)
			q.work(t)
			q.receive(nil, "first", "second")
			if why := q.owners["second"].Status().Why; why != want || slices.Contains(q.ran, "second") != own {
				t.Errorf("own %t: the second waits for %q, and %q ran", own, why, q.ran)
			}
			<-p
			pass(time.Second)
			if len(q.ran) != 2 { // two slots begin their runs in any order
				t.Errorf("own %t: %q ran", own, q.ran)
			}
		})
	}
}

func TestMessageThatRunsAtOnceAllocatesNothing(t *testing.T) {
	q := newQueue(NewHost(), config.Queue{Concurrency: 2})
	s, m := q.NewSlot(), &Message{Delivery: &drivers.Delivery{}}
	n := testing.AllocsPerRun(100, func() {
		now := time.Now()
		if got := s.Admit(t.Context(), m, &q.handler, now); got != Admitted {
			t.Fatalf("progress %d", got)
		}
		s.Begin(now)
		s.End(now, now)
		s.release()
		q.Pass(m)
		q.Left(m)
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// A message that is woken for nothing has waited since the first time, until its reason changes.
func TestSinceWhenAMessageWaits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := &Message{Delivery: &drivers.Delivery{Received: time.Now()}}
		for _, step := range []struct {
			why    Reason
			waited time.Duration
		}{{Turn, time.Second}, {Limit, 0}, {Limit, time.Second}, {Turn, 0}} {
			time.Sleep(time.Second)
			m.waits(step.why)
			if got := m.Status(); got.Why != step.why || time.Since(got.Since) != step.waited {
				t.Errorf("%s for %s, want %+v", got.Why, time.Since(got.Since), step)
			}
		}
	})
}

// A run has given its place back for a while, and has the only slot. The held messages must leave that place to it.
func TestHeldMessagesLeavePlacesToRuns(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := fullPool()
		rule := func(ctx context.Context, m *Message, now time.Time) (Place, *Wait) {
			if m.ID == "running" {
				return nil, nil
			}
			place, w := p.rule(ctx, m, now)
			if w != nil {
				w.RunsNeedIt = true
			}
			return place, w
		}
		q := newQueue(hostWith(rule), config.Queue{Concurrency: 1})
		q.length = 10 * time.Second
		q.work(t)
		for _, id := range append(numbered(3), "running") {
			q.receive(nil, id)
		}
		<-p
		synctest.Wait()
		if len(p) != 0 {
			t.Error("a message without a slot keeps the place")
		}
		pass(4 * q.length)
		if want := []string{"running", "0", "1", "2"}; !slices.Equal(q.ran, want) || len(q.back) != 0 {
			t.Errorf("%q ran and %d were put back, want %q and none", q.ran, len(q.back), want)
		}
	})
}

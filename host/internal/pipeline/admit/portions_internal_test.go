package admit

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

func TestOneCustomerLeavesAQuarterOfTheSlots(t *testing.T) {
	for slots, want := range map[int]int{1: 1, 2: 1, 3: 2, 4: 3, 16: 12, 100: 75} {
		for plan, want := range map[string]int{"basic": want, "": slots} {
			inBubble(t, func(t *testing.T) {
				q := newQueue(NewHost(), config.Queue{Concurrency: slots})
				q.handler.Plan, q.handler.Customer = plan, "eve"
				q.length = time.Second
				q.work(t)
				q.receive(nil, numbered(slots)...)
				q.look(func() {
					if len(q.ran) != want {
						t.Errorf("plan %q: %d of %d slots run, want %d", plan, len(q.ran), slots, want)
					}
				})
				pass(3 * time.Second)
				if len(q.ran) != slots || len(q.portions.holders) != 0 {
					t.Errorf("plan %q: in the end %d of %d have run, and %d customers hold slots", plan, len(q.ran), slots, len(q.portions.holders))
				}
			})
		}
	}
}

func TestBusyCustomersGetEqualPortions(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ps := &portions{slots: 16, holders: map[holder]*portion{}}
		plan := &planPortion{}
		ctx, cancel := context.WithCancel(t.Context())
		for _, customer := range []string{"eve", "mallory"} {
			for range 20 {
				go func() {
					for ctx.Err() == nil {
						if leave, ok := ps.await(ctx, holder{plan, customer}); ok {
							time.Sleep(time.Second)
							leave(true)
						}
					}
				}()
			}
			synctest.Wait()
		}
		pass(3500 * time.Millisecond)
		ps.mu.Lock()
		eve, mallory := ps.holders[holder{plan, "eve"}].taken, ps.holders[holder{plan, "mallory"}].taken
		quiet, ok := ps.take(holder{plan, "acme"})
		ps.mu.Unlock()
		if min(eve, mallory) < 6 || eve+mallory > 14 || !ok {
			t.Errorf("two busy customers hold %d and %d slots, and a third gets one: %t", eve, mallory, ok)
		}
		quiet.leave(true)
		cancel()
		pass(2 * time.Second)
		if ps.taken != 0 || len(ps.holders) != 0 || len(ps.lined) != 0 {
			t.Errorf("in the end, %d slots are taken by %d customers, and %d wait", ps.taken, len(ps.holders), len(ps.lined))
		}
	})
}

func TestLargeMessagesOfCustomersLeaveRoomToWait(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostWith(fullPool().rule), config.Queue{Concurrency: 1})
		q.handler.Plan, q.handler.Customer = "basic", "eve"
		q.work(t)
		q.receive(make([]byte, maxHeldBytes/8), numbered(10)...)
		q.receive(make([]byte, smallPayload), "small")
		q.look(func() {
			if _, back := q.back["small"]; back || len(q.back) != 6 {
				t.Errorf("%d of 11 messages were put back, and the small one: %t", len(q.back), back)
			}
		})
	})
}

// grab gives a plan all the slots that it can get, each for another customer, and returns their number.
func grab(ps *portions, plan string) (n int) {
	for ; n < ps.slots; n++ {
		if _, ok := ps.take(holder{ps.plan(plan), fmt.Sprint(n)}); !ok {
			break
		}
	}
	return n
}

func portionsOf(slots, plans int) *portions {
	return &portions{slots: slots, served: plans, plans: map[string]*planPortion{}, holders: map[holder]*portion{}}
}

func TestGreedyPlansLeaveSlotsForTheOthers(t *testing.T) {
	for _, tc := range []struct {
		slots, plans int
		want         []int // what one plan after the other gets
	}{
		{16, 1, []int{16}}, {16, 2, []int{12, 3}}, {16, 3, []int{12, 3, 1}}, {16, 4, []int{12, 2, 1, 1}}, {16, 50, []int{12, 1, 1, 1, 1}},
		{2, 2, []int{1, 1}}, {3, 3, []int{1, 1, 1}}, {4, 3, []int{2, 1, 1}}, {4, 4, []int{1, 1, 1, 1}}, {256, 2, []int{192, 48}},
	} {
		ps := portionsOf(tc.slots, tc.plans)
		for i, want := range tc.want {
			if got := grab(ps, fmt.Sprint(i)); got != want {
				t.Errorf("of %d slots for %d plans, plan %d gets %d, want %d", tc.slots, tc.plans, i+1, got, want)
			}
		}
	}
}

func TestOneCustomerLeavesSlotsWithinItsPlan(t *testing.T) {
	ps := portionsOf(16, 2)
	for range ps.slots {
		ps.take(holder{ps.plan("free"), "eve"})
	}
	eve := ps.taken
	if others := grab(ps, "free"); eve != 9 || others != 3 {
		t.Errorf("one customer holds %d slots, and the others of its plan get %d, want 9 and 3", eve, others)
	}
}

func TestCustomersOfAFullPlanTakeTurns(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ps := portionsOf(2, 2)
		free := ps.plan("free")
		first, _ := ps.take(holder{free, "first"})
		ran := make(chan string, 4)
		ctx, cancel := context.WithCancel(t.Context())
		for _, customer := range []string{"eve", "eve", "gone", "acme"} {
			waiting := t.Context()
			if customer == "gone" {
				waiting = ctx
			}
			go func() {
				if leave, ok := ps.await(waiting, holder{free, customer}); ok {
					ran <- customer
					time.Sleep(time.Second)
					leave(true)
				}
			}()
			synctest.Wait()
		}
		cancel()
		synctest.Wait()
		first.leave(true)
		pass(time.Minute)
		if got := fmt.Sprint(<-ran, " ", <-ran, " ", <-ran); got != "eve acme eve" {
			t.Errorf("the customers ran in the order %s, want eve acme eve", got)
		}
		if ps.taken != 0 || ps.busy != 0 || len(ps.holders) != 0 || len(ps.lined) != 0 {
			t.Errorf("in the end, %d slots are taken by %d plans and %d customers, and %d wait", ps.taken, ps.busy, len(ps.holders), len(ps.lined))
		}
	})
}

// The last slot is otherwise only for short runs.
func TestAPlanWithLongRunsGetsTheSlotThatWasKept(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(NewHost(), config.Queue{Concurrency: 2})
		q.plans = 2
		q.handler = config.Handler{Job: "paid", Plan: "paid", Customer: "acme"}
		q.length = 2 * time.Second
		q.work(t)
		q.receive(nil, "first")
		pass(3 * time.Second)

		q.portions.mu.Lock()
		grab(&q.portions, "free")
		q.portions.mu.Unlock()
		q.shared <- struct{}{} // as the run of that plan would
		q.receive(nil, "second")
		q.look(func() {
			if len(q.ran) != 2 {
				t.Errorf("the messages %v have run, want both", q.ran)
			}
		})
	})
}

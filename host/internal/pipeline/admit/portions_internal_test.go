package admit

import (
	"context"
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
		ps := &portions{slots: 16, holders: map[string]*portion{}}
		ctx, cancel := context.WithCancel(t.Context())
		for _, customer := range []string{"eve", "mallory"} {
			for range 20 {
				go func() {
					for ctx.Err() == nil {
						if leave, ok := ps.await(ctx, customer); ok {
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
		eve, mallory := ps.holders["eve"].taken, ps.holders["mallory"].taken
		quiet, ok := ps.take("acme")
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

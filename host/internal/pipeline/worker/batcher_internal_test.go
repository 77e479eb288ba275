package worker

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// clerk is a broker that notes the groups of acknowledgements and answers each when it is told to.
type clerk struct {
	broker
	groups chan []string
	answer chan struct{}
}

func (c clerk) Settle(_ context.Context, ss []drivers.Settlement) []error {
	ids := []string{}
	for _, s := range ss {
		ids = append(ids, s.Delivery.ID)
	}
	c.groups <- ids
	<-c.answer
	return make([]error, len(ss))
}

// newClerk is a clerk with a settler, and so many deliveries with their numbers as ids.
func newClerk(n int) (clerk, *settler, []delivery) {
	c := clerk{groups: make(chan []string, 100), answer: make(chan struct{})}
	l := newLeases(c, nil, nil)
	ds := make([]*drivers.Delivery, n)
	for i := range ds {
		ds[i] = &drivers.Delivery{ID: strconv.Itoa(i), Received: time.Now()}
	}
	return c, newSettler(c, l, hooks(func(settlement, error) {})), l.add(ds)
}

func acknowledge(s *settler, hs []delivery, is ...int) {
	for _, i := range is {
		s.add(settlement{d: &hs[i], Settlement: drivers.Settlement{Delivery: hs[i].Delivery, Verdict: drivers.Ack}})
	}
}

// expect looks at the next group, or finds nothing.
func (c clerk) expect(t *testing.T, ids ...string) {
	t.Helper()
	synctest.Wait()
	got := "nothing"
	select {
	case group := <-c.groups:
		got = strings.Join(group, " ")
	default:
	}
	if want := strings.Join(ids, " "); got != want {
		t.Errorf("the broker got %s, not %s", got, want)
	}
}

// Brokers remove the oldest messages cheaply, and messages from the middle at a cost. So acknowledgements are sent in
// order if possible. A single one does not wait for others.
func TestAcknowledgementsGoInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, hs := newClerk(10)
		ack := func(is ...int) { acknowledge(s, hs, is...) }
		ack(0)
		c.expect(t, "0")
		ack(2, 4, 1, 5)
		c.expect(t, "nothing")
		c.answer <- struct{}{}
		c.expect(t, "1", "2")
		c.answer <- struct{}{}
		c.expect(t, "4", "5") // 3 still runs
		ack(6, 3, 7)
		c.answer <- struct{}{}
		c.expect(t, "3", "6", "7")
		close(c.answer)
		s.close()
	})
}

// What the broker does not answer holds up nothing but itself.
func TestAcknowledgementsDoNotWaitForAStuckOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, hs := newClerk(settleBatch)
		ack := func(i int) { acknowledge(s, hs, i) }
		ack(0)
		c.expect(t, "0")
		ack(1)
		time.Sleep(maxAckWait - time.Millisecond)
		c.expect(t, "nothing")
		time.Sleep(time.Millisecond)
		c.expect(t, "1")
		c.answer <- struct{}{}
		ack(2)
		c.expect(t, "2")
		c.answer <- struct{}{}
		close(c.answer)
		s.close()
	})
}

// A busy broker has a second group on its way, once that is worth a call.
func TestHalfAGroupGoesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const half = settleBatch / 2
		c, s, hs := newClerk(1 + half)
		var second []string
		for i := range hs {
			if i == half {
				c.expect(t, "0")
				c.expect(t, "nothing")
			}
			acknowledge(s, hs, i)
			synctest.Wait()
			second = append(second, hs[i].ID)
		}
		c.expect(t, second[1:]...)
		close(c.answer)
		s.close()
	})
}

// Handlers that wait end in any order. An older message that ends during each call must not hold up the newer ones.
func TestAcknowledgementsDoNotWaitForStragglers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, hs := newClerk(10)
		acknowledge(s, hs, 5)
		c.expect(t, "5")
		acknowledge(s, hs, 8, 9)
		for i, want := range []string{"0", "1", "2 8 9"} {
			acknowledge(s, hs, i)
			time.Sleep(maxAckWait / 2)
			c.answer <- struct{}{}
			c.expect(t, want)
		}
		close(c.answer)
		s.close()
	})
}

// The messages that a fair queue sets aside must reach the broker in their order, so only one call is in flight.
func TestSettlementsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, hs := newClerk(3)
		q := &queue{settler: s}
		for _, i := range []int{1, 2, 0} {
			synctest.Wait()
			q.requeue(&hs[i].Message, drivers.Settlement{Delivery: hs[i].Delivery, Verdict: drivers.Requeue}, true)
		}
		c.expect(t, "1")
		c.expect(t, "nothing")
		c.answer <- struct{}{}
		c.expect(t, "2", "0")
		close(c.answer)
		s.close()
	})
}

package admit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

const mib = 1 << 20

func hostOf(size int64, rules ...Rule) *Host {
	h := hostWith(rules...)
	h.Memory = NewMemory(size)
	return h
}

// fill receives messages of one size for as long as the room has memory for them, and returns their number.
func (q *queue) fill(size int) (total int) {
	payload := make([]byte, size-messageCost)
	for {
		n, answered := q.Ask(context.Background(), 1000)
		if n == 0 {
			return total
		}
		total += n
		q.receive(payload, numbered(total)[total-n:]...)
		answered()
	}
}

func (q *queue) finishAll() {
	for _, o := range q.owners {
		q.Left(&o.Message)
	}
}

func TestQueueReceivesWhatFits(t *testing.T) {
	for size, want := range map[int]int{2 << 10: 48 << 9, mib: 48, 7 * mib: 6, 60 * mib: 1, 100 * mib: 1} {
		inBubble(t, func(t *testing.T) {
			h := hostOf(64 * mib)
			q := newQueue(h, config.Queue{Concurrency: 1})
			if got := q.fill(size); got != want {
				t.Errorf("messages of %d bytes: the queue has received %d, want %d", size, got, want)
			}
			q.finishAll()
			if n, _ := q.Ask(t.Context(), 1000); n == 0 || h.Memory.used.Load() != 0 {
				t.Errorf("after all have left, Ask() = %d and %d bytes are used", n, h.Memory.used.Load())
			}
		})
	}
}

// After one huge message, small ones do not wait for each other.
func TestSmallMessagesAfterAHugeOne(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostOf(8*mib), config.Queue{})
		q.receive(make([]byte, 60*mib), "huge")
		q.finishAll()
		if got := q.fill(2 << 10); got < minShare/(2<<10) {
			t.Errorf("the queue has received only %d messages", got)
		}
	})
}

// A queue leaves memory to others. Beside a message that is larger than all of it, only small messages come.
func TestQueuesShareMemory(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := hostOf(64 * mib)
		first, second, small := newQueue(h, config.Queue{}), newQueue(h, config.Queue{}), newQueue(h, config.Queue{})
		first.fill(mib)
		if got := second.fill(mib); got != 12 {
			t.Errorf("beside a full queue, another has received %d messages, want 12", got)
		}
		small.fill(2 << 10)
		for _, q := range []*queue{first, second, small} {
			q.finishAll()
		}
		first.receive(make([]byte, 70*mib), "huge")
		if large, little := second.fill(mib), small.fill(2<<10); large != 0 || little != minShare/(2<<10) {
			t.Errorf("beside a huge message, %d large and %d small ones were received", large, little)
		}
	})
}

// Queues that begin at the same time cannot all count on the same memory. A queue that is empty keeps none.
func TestRequestsReserveMemory(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := hostOf(4 * guessedSize)
		ask := func() int {
			n, _ := newQueue(h, config.Queue{}).Ask(t.Context(), 16)
			return n
		}
		if got := [5]int{ask(), ask(), ask(), ask(), ask()}; got != [5]int{1, 1, 1, 1, 0} {
			t.Errorf("five new queues may ask for %d messages", got)
		}
		pass(firstAskedFor)
		if n := ask(); n != 1 {
			t.Errorf("after the others have got nothing, a queue may ask for %d messages", n)
		}
	})
}

func TestEstimateRisesAtOnceAndFallsSlowly(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostOf(64*mib), config.Queue{})
		for _, step := range []struct{ size, count, want int }{{0, 1, 1000}, {8*mib - messageCost, 1, 6}, {0, sizeMemory, 12}} {
			q.receive(make([]byte, step.size), numbered(step.count)...)
			q.finishAll()
			n, answered := q.Ask(t.Context(), 1000)
			answered()
			if n != step.want {
				t.Errorf("after %d messages of %d bytes, Ask() = %d, want %d", step.count, step.size, n, step.want)
			}
		}
	})
}

func TestHeldMessagesGiveWayToIdleSlots(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := hostOf(64*mib, fullPool().rule)
		q := newQueue(h, config.Queue{Concurrency: 1})
		warnings := 0
		q.o.Warn = func(string, string, ...any) { warnings++ }
		q.work(t)
		q.receive(nil, "small")
		q.receive(make([]byte, 4*mib), numbered(5)...)
		if _, answered := q.Ask(t.Context(), 1); len(q.back) != 1 {
			t.Errorf("with free memory, %d messages are put back, want the one beyond a quarter of the memory", len(q.back))
		} else {
			answered()
		}
		h.Memory.Count(64 * mib)
		n, _ := q.Ask(t.Context(), 1)
		pass(time.Second)
		if _, small := q.back["small"]; n != 0 || len(q.back) != 5 || small || warnings > 0 {
			t.Errorf("without memory, Ask() = %d, and %d messages are put back; the small one: %t", n, len(q.back), small)
		}
		pass(warnAfter)
		if q.Ask(t.Context(), 1); warnings != 1 {
			t.Errorf("%d warnings about idle slots, want 1", warnings)
		}
	})
}

func TestResultsWaitForEarlierOnes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := hostOf(8 * mib)
		q := newQueue(h, config.Queue{})
		q.receive(nil, "first", "second")
		q.KeepResult(&q.owners["first"].Message, 9*mib)
		kept := make(chan struct{})
		go func() {
			q.KeepResult(&q.owners["second"].Message, mib)
			close(kept)
		}()
		pass(time.Minute)
		if used := h.Memory.used.Load(); used != 9*mib+2*messageCost {
			t.Errorf("%d bytes are used, want only the first result", used)
		}
		q.Left(&q.owners["first"].Message)
		<-kept
		if q.finishAll(); h.Memory.used.Load() != 0 || q.memory.results.Load() != 0 {
			t.Errorf("%d bytes are left", h.Memory.used.Load())
		}
	})
}

// Large messages of one customer go to a subqueue although they are few, so that the queue reaches other customers.
func TestLargeMessagesInAFairQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(hostOf(64*mib), config.Queue{})
		q.fair = newFair(q.Room, "header:Tenant", nil)
		q.receive(make([]byte, 4*mib), numbered(4)...)
		if q.fair.leaving != 4 {
			t.Fatalf("%d of 4 messages are set aside", q.fair.leaving)
		}
	})
}

// So they do if the memory is full before the slots are.
func TestCustomerLeavesMemoryToOthers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostOf(32*mib), config.Queue{Concurrency: 16})
		q.fair = newFair(q.Room, "header:Tenant", nil)
		q.length = time.Minute
		q.work(t)
		for _, id := range numbered(10) {
			n, answered := q.Ask(t.Context(), q.Want())
			if n == 0 {
				t.Fatalf("the queue receives nothing after %s messages", id)
			}
			q.receive(make([]byte, 7*mib), id)
			answered()
			if s, back := q.back[id]; back && s.Subqueue != "" {
				q.Left(&q.owners[id].Message)
			}
		}
		if want, answered := q.fair.plan(); len(q.ran) != 2 || len(q.back) != 8 || len(want) > 0 {
			t.Errorf("%d messages run, %d are set aside, and the queue fetches %v", len(q.ran), len(q.back), want)
			answered()
		}
		<-q.fair.wake
		q.Left(&q.owners["0"].Message)
		if want, answered := q.fair.plan(); len(want) != 1 || len(q.fair.wake) != 1 {
			t.Errorf("after one has left, the queue fetches %v", want)
		} else {
			answered()
		}
	})
}

// Each subqueue gives at least one message, so the queue asks only a few of those whose messages may be large.
func TestSubqueuesOfUnknownSize(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostOf(64*mib), config.Queue{})
		q.fair = newFair(q.Room, "header:Tenant", nil)
		q.memory.usual.Store(messageCost)
		q.idle = 100
		q.fair.listed(numbered(50))
		for turn, name := range numbered(50) { // with equal turns, the order would be that of a map
			c := q.fair.customers[name]
			if c.turn = uint64(turn); turn < 10 || turn >= 40 {
				c.size = messageCost
			}
		}
		want, answered := q.fair.plan()
		defer answered()
		if len(want) < 20+4 || len(want) > 20+6 {
			t.Errorf("the queue fetches from %d subqueues, want the 20 with small messages and 4 to 6 others", len(want))
		}
	})
}

// Both have a backlog of large messages, and one run ends at a time.
func TestMainQueueAndSubqueuesTakeTurns(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const size = 7 * mib
		q := newQueue(hostOf(32*mib), config.Queue{})
		q.fair = newFair(q.Room, "header:Tenant", nil)
		q.idle = 16
		q.fair.listed(numbered(20))
		for _, c := range q.fair.customers {
			c.size = size
		}
		q.memory.usual.Store(size)
		q.memory.add(3 * size)
		direct, fetched := 0, 0
		for ended := range 11 {
			if ended > 0 {
				q.memory.add(-size)
			}
			for range 2 {
				n, _ := q.memory.ask(16, directParts)
				q.memory.add(int64(n) * size)
				want, _ := q.fair.plan()
				q.memory.add(int64(len(want)) * size)
				direct += n
				fetched += len(want)
			}
		}
		if direct != 5 || fetched != 5 {
			t.Errorf("%d messages came from the main queue and %d from subqueues, want 5 of each", direct, fetched)
		}
	})
}

func TestOneLargeMessageDoesNotStopItsQueue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		q := newQueue(hostOf(32*mib), config.Queue{})
		q.receive(make([]byte, 15*mib), "large")
		if got := q.fill(2 << 10); got < 1000 {
			t.Errorf("beside it, the queue has received only %d small messages", got)
		}
	})
}

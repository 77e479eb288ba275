package admit

import (
	"context"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/diagnose/health"
	"github.com/guesthand/guesthand/host/internal/policy"
	"github.com/guesthand/guesthand/host/limit"
)

// Options is what a Room needs from its queue.
type Options struct {
	Config func() *config.Queue // in force
	Lease  time.Duration
	// RecordsStarts: the broker can tell a message that ran from one that was merely held.
	RecordsStarts bool
	Priorities    bool // the broker has them
	Log           *slog.Logger
	Warn          func(key, text string, args ...any) // logs rarely for each key

	Paused     func(job string, now time.Time) time.Duration // how long an operator has paused a job, or the queue for ""
	Jobs       func() iter.Seq[string]                       // that have a handler
	Limiter    func() *limit.Limiter
	Customer   func(*drivers.Delivery) string
	MayReceive func(context.Context) bool // if not, it first waits for a moment

	// Keep puts a batch under leases, and appends its messages to a list.
	Keep func([]*Message, []*drivers.Delivery) []*Message
	// Requeue carries out a settlement, and then calls Room.Left. If inOrder, it does not wait, and does not overtake
	// earlier ones.
	Requeue func(m *Message, s drivers.Settlement, inOrder bool)
	// DropLost lets go of a message if its lease has ended, and reports whether it did.
	DropLost     func(*Message) bool
	EndCancelled func(*Message)
}

// Room has the messages of one queue that do not run yet. Its methods may be called concurrently.
type Room struct {
	// Lists and Fetches watch a fair queue's requests to its broker.
	Lists, Fetches health.Meter

	o     Options
	host  *Host
	rules []Rule
	lines []atomic.Int64 // how many messages each rule holds
	holds sync.WaitGroup // goroutines that wait for a message or a customer
	away  away
	fair  *fair      // nil unless the queue serves customers in turn
	batch []*Message // Add reuses it

	// shared has room for all runs but one: the last slot is for short runs. It is nil if one job may have all slots.
	shared    chan struct{}
	unshare   Place                        // gives a shared slot back
	overLimit [drivers.Levels]atomic.Int64 // held messages that wait for a limit of all hosts
	rests     [drivers.Levels]rests        // of messages over such a limit
	loading   schedule                     // for messages whose handler is being loaded
	unserved  schedule                     // for messages without a handler

	mu       sync.Mutex // guards what follows
	waiting  sync.Cond  // the backlog has a message, or the queue stops
	slotFree sync.Cond  // a slot became idle, or the queue stops
	backlog  []*Message // waiting for a slot
	taken    int        // messages that slots took since the last batch came
	idle     int        // slots without a run
	asleep   int        // idle slots whose goroutine waits on the condition
	waking   bool       // one of them was woken and does not run yet
	ahead    readAhead
	stopped  bool
}

// NewRoom returns the empty room of a queue.
func (h *Host) NewRoom(c config.Queue, o Options) *Room {
	r := &Room{o: o, host: h}
	r.rules = slices.Concat([]Rule{r.pause}, h.Early, []Rule{r.turn, r.limits}, h.Rules)
	r.lines = make([]atomic.Int64, len(r.rules))
	r.waiting.L, r.slotFree.L = &r.mu, &r.mu
	r.ahead.lease = o.Lease
	if c.Handler == "" && c.Concurrency > 1 {
		r.shared = make(chan struct{}, c.Concurrency-1)
		r.unshare = func(bool) { <-r.shared }
	}
	return r
}

// Want waits until there is a free slot and returns how many messages to ask for; 0 if the queue stops.
func (r *Room) Want() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.stopped {
		if n := r.wantNow(); n > 0 {
			return n
		}
		r.slotFree.Wait()
	}
	return 0
}

func (r *Room) wantNow() int {
	if r.fair != nil {
		return r.fair.want()
	}
	// Wait until half of the read-ahead is used up, so that batches stay large.
	ahead := r.ahead.size(r.o.Config().Concurrency)
	if n := r.idle + ahead - len(r.backlog); n > ahead/2 {
		return n
	}
	if r.mayPeek() {
		return 1
	}
	return 0
}

// Add takes a batch that the queue has received. Only one goroutine may call it.
func (r *Room) Add(received []*drivers.Delivery) {
	r.batch = r.arrive(r.batch, received)
	defer clear(r.batch)
	if r.fair != nil {
		r.fair.sort(r.batch)
		return
	}
	back, stopped := r.enqueue(r.batch)
	for _, m := range back {
		if stopped {
			r.PutBack(m, 0)
		} else {
			r.PutBack(m, 100*time.Millisecond+rand.N(400*time.Millisecond))
		}
	}
}

// arrive returns the messages of a batch, in the memory of an earlier one.
func (r *Room) arrive(earlier []*Message, received []*drivers.Delivery) []*Message {
	ms := r.o.Keep(earlier[:0], received)
	for _, m := range ms {
		r.Forget(m.ID)
		m.level = m.Headers.Level()
		m.alone = policy.Suspect(m.Carry.Tally) && (m.Held || !r.o.RecordsStarts)
		if m.alone {
			r.host.suspects.add(m)
		}
	}
	return ms
}

// enqueue adds messages to the backlog and returns the ones that must go back. A message that was delivered before
// never waits behind busy slots: if this process died meanwhile, the wait would count as a stall.
func (r *Room) enqueue(ms []*Message) (back []*Message, stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	free, again, bytes := r.idle-len(r.backlog), 0, 0
	for _, m := range ms {
		bytes += len(m.Payload)
		if !m.alone && (!m.Redelivered || !m.Held) {
			r.lineUp(m)
			continue
		}
		again++
		if free > 0 || r.stopped {
			free--
			r.backlog = slices.Insert(r.backlog, 0, m)
		} else {
			back = append(back, m)
		}
	}
	r.taken = 0
	r.ahead.received(len(ms), again, bytes)
	if r.stopped {
		back = append(back, r.backlog...)
		r.backlog = nil
	}
	r.wakeOne()
	return back, r.stopped
}

// next waits for a message; nil if the queue stops.
func (r *Room) next() *Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle++
	if r.fair != nil {
		r.fair.feed()
	}
	// The same formula as in wantNow: goroutines that were woken still count as idle until they run.
	if 2*(len(r.backlog)-r.idle) < r.ahead.now || r.mayPeek() {
		r.slotFree.Signal()
	}
	for len(r.backlog) == 0 && !r.stopped {
		r.asleep++
		r.waiting.Wait()
		r.asleep--
		r.waking = false
	}
	r.idle--
	if r.stopped {
		return nil
	}
	m := r.backlog[0]
	r.backlog[0] = nil
	r.backlog = r.backlog[1:]
	r.taken++
	if m.kept != nil {
		close(m.kept.taken)
	}
	r.wakeOne()
	return m
}

// wakeOne wakes one goroutine if a message waits. Each that gets one wakes the next, so that a batch does not
// wake more than are needed. The caller holds r.mu.
func (r *Room) wakeOne() {
	if len(r.backlog) > 0 && r.asleep > 0 && !r.waking {
		r.waking = true
		r.waiting.Signal()
	}
}

// Backlog returns how many messages wait for a slot.
func (r *Room) Backlog() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.backlog)
}

// Pass is called for a message that will not run now. In a fair queue, the next one of its customer may follow.
func (r *Room) Pass(m *Message) { r.fair.pass(m) }

// Left is called for each message that leaves this host, after Pass or a settlement of the room.
func (r *Room) Left(m *Message) {
	r.host.suspects.remove(m)
	r.fair.givenBack(m)
	if m.claim != nil {
		m.claim.Quit()
	}
}

// Stop gives no more messages to slots. It returns the messages that waited for one: the caller puts them back. The others go back
// by themselves once the context of Admit has ended.
func (r *Room) Stop() (unstarted []*Message) {
	r.mu.Lock()
	r.stopped = true
	unstarted, r.backlog = r.backlog, nil
	if r.fair != nil {
		r.fair.feed()
	}
	r.mu.Unlock()
	r.waiting.Broadcast()
	r.slotFree.Broadcast()
	for _, m := range unstarted {
		if m.kept != nil {
			close(m.kept.taken)
			m.kept.place(false)
		}
	}
	return unstarted
}

// Close waits until the room holds nothing. All slots must have ended.
func (r *Room) Close() { r.holds.Wait() }

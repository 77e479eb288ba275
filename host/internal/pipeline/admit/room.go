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
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/jobfrom"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/store/health"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Options is what a Room needs from its queue.
type Options struct {
	Config func() *config.Queue // returns the current configuration, which a reload may change
	Lease  time.Duration
	// RecordsStarts is true if the broker can tell a message whose run had started from a message that was only held.
	RecordsStarts bool
	Priorities    bool // true if the broker supports priorities
	Log           *slog.Logger
	// Warn logs a warning, but suppresses frequent repetitions with the same key.
	Warn func(key, text string, args ...any)

	// Paused returns what is left of an operator's pause of a job. If job is "", it does so for the whole queue.
	Paused   func(job string, now time.Time) time.Duration
	Jobs     func() iter.Seq[string] // lists the jobs that have a handler
	Limiter  func() *limit.Limiter
	Customer func(*drivers.Delivery) string
	Plans    func() int // returns how many plans the queue serves; it is called only for the messages of a plan's handler
	// Handler returns the settings with which a job would run now, or nil if it has no handler.
	Handler func(job string) *config.Handler
	// Loaded reports whether the version that a message has found has its module, and then notes its use.
	Loaded func(m *Message, now time.Time) bool
	Demand func(job string) (*plugindir.Demand, error) // see plugindir.Directory.Demand
	// MayReceive reports whether the queue may receive now. Before it returns false, it waits for a moment.
	MayReceive func(context.Context) bool

	// Keep starts to renew the leases of a batch of deliveries, and appends a Message for each delivery to the list.
	Keep func([]*Message, []*drivers.Delivery) []*Message
	// Requeue sends a settlement to the broker, and then calls Room.Left. If inOrder is true, Requeue does not block,
	// and the settlement does not overtake earlier settlements.
	Requeue func(m *Message, s drivers.Settlement, inOrder bool)
	// DropLost discards a message if its lease has ended, and reports whether it did so.
	DropLost     func(*Message) bool
	EndCancelled func(*Message)
}

// Room holds the received messages of one queue until they run. Its methods may be called concurrently.
type Room struct {
	// Lists and Fetches measure the health of a fair queue's requests that list subqueues and fetch from them.
	Lists, Fetches health.Meter

	o          Options
	host       *Host
	rules      []Rule
	heldCounts []atomic.Int64 // how many messages each rule holds
	holds      sync.WaitGroup // the goroutines that wait on behalf of a held message or a suspended customer
	away       away
	lines      lines
	memory     share
	portions   portions
	fair       *fair             // nil unless the queue serves customers in turn
	leftovers  drivers.Subqueues // nil unless the queue is not fair here, and other hosts could make subqueues
	batch      []*Message        // a buffer that Add reuses for each batch

	// shared is a semaphore for all slots but one, because the last slot is reserved for short runs. It is nil if one
	// job may occupy all slots.
	shared         chan struct{}
	unshare        Place                          // releases one unit of the semaphore shared
	overLimit      [drivers.Levels]atomic.Int64   // how many held messages wait for a shared limit, by priority level
	groupSchedules [drivers.Levels]groupSchedules // return times of the messages that were put back because of a shared limit
	loading        schedule                       // return times of the messages whose handler is being loaded
	unserved       schedule                       // return times of the messages that have no working handler

	begun, ended atomic.Int64 // how many runs have begun and ended
	waitingSlots atomic.Int64 // how many slots have a message that may not run

	mu       sync.Mutex      // guards what follows
	waiting  sync.Cond       // signalled when the backlog has a message, or the queue stops
	slotFree sync.Cond       // signalled when a slot becomes idle, or the queue stops
	backlog  []*Message      // the messages that wait for a slot
	taken    int             // how many messages the slots have taken since the last batch arrived
	idle     int             // how many slots have no run
	asleep   int             // how many idle slots are blocked in waiting.Wait
	waking   bool            // true if a blocked slot was signalled, but has not woken up yet
	blocked  map[contest]int // how many slots wait for a turn
	ahead    readAhead
	stopped  bool
}

// NewRoom returns the empty room of a queue.
func (h *Host) NewRoom(c config.Queue, o Options) *Room {
	r := &Room{o: o, host: h, blocked: map[contest]int{}}
	r.rules = slices.Concat([]Rule{r.pause}, h.Early, []Rule{r.budget, r.moduleBeforeRate, r.portion, r.turn, r.limits, r.module}, h.Rules)
	r.heldCounts = make([]atomic.Int64, len(r.rules))
	r.lines.busy = make(chan struct{}, 1)
	r.waiting.L = &r.mu
	r.slotFree.L = &r.mu
	r.ahead.lease = o.Lease
	r.memory.Memory = h.Memory
	r.portions = portions{slots: c.Concurrency, plans: map[string]*planPortion{}, holders: map[holder]*portion{}}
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

// SetJobs applies the queue's key job_from to received messages. It must be called before anything reads their jobs.
func (r *Room) SetJobs(ds []*drivers.Delivery) { jobfrom.Set(r.o.Config().JobFrom, ds) }

// Add takes a batch that the queue has received. Only one goroutine may call it.
func (r *Room) Add(received []*drivers.Delivery) {
	r.batch = r.arrive(r.batch, received)
	defer clear(r.batch)
	if r.fair != nil {
		r.fair.sort(r.batch)
		return
	}
	r.addToBacklog(r.batch)
}

// addToBacklog lets messages wait for a slot, or puts them back.
func (r *Room) addToBacklog(ms []*Message) {
	back, stopped := r.enqueue(ms)
	for _, m := range back {
		if stopped {
			r.PutBack(m, 0)
		} else {
			r.PutBack(m, 100*time.Millisecond+rand.N(400*time.Millisecond))
		}
	}
}

// arrive turns a batch of deliveries into messages. It reuses the memory of the slice earlier.
func (r *Room) arrive(earlier []*Message, received []*drivers.Delivery) []*Message {
	ms := r.o.Keep(earlier[:0], received)
	r.memory.received(ms)
	r.lines.returned(ms)
	for _, m := range ms {
		r.away.forget(m.ID)
		m.level = m.Headers.Level()
		m.alone = policy.RunsAlone(&m.Carry) && (m.Held || !r.o.RecordsStarts)
		if m.alone {
			r.host.suspects.add(m)
		}
	}
	return ms
}

// enqueue adds messages to the backlog, and returns the messages that must be put back instead. A suspect, or a
// redelivered message that the broker already counts as held, never waits behind busy slots: if this process died
// meanwhile, the wait would count as a stall.
func (r *Room) enqueue(ms []*Message) (back []*Message, stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	free := r.idle - len(r.backlog)
	again := 0
	bytes := 0
	for _, m := range ms {
		bytes += len(m.Payload)
		if !m.alone && (!m.Redelivered || !m.Held) {
			r.insertByPriority(m)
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

// next waits for a message of the backlog and returns it. It returns nil if the queue stops.
func (r *Room) next() *Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle++
	if r.fair != nil {
		r.fair.dispatch()
	}
	// Wake the receiver if half of the read-ahead is used up, by the same formula as in wantNow. A slot that was woken
	// still counts as idle until its goroutine runs.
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
	if m.reserved != nil {
		close(m.reserved.taken)
	}
	r.wakeOne()
	return m
}

// wakeOne wakes one idle slot if a message waits. Each slot that gets a message wakes the next slot, so that a batch
// does not wake more goroutines than it needs. The caller holds r.mu.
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

// Pass must be called for a message that will not run now. A fair queue can then dispatch the next message of the same
// customer.
func (r *Room) Pass(m *Message) { r.fair.pass(m) }

// Left must be called for each message that leaves this host, either after Pass or after the room's own settlement.
func (r *Room) Left(m *Message) {
	large := m.bytes > smallPayload
	r.memory.left(m)
	if large && r.fair != nil {
		r.fair.wakeFetch()
	}
	r.host.suspects.remove(m)
	r.fair.givenBack(m)
	if m.claim != nil {
		m.claim.Quit()
	}
}

// Stop ends the dispatch of messages to slots. It returns the messages that were waiting for a slot, and the caller
// must put those back. Messages that a rule holds are put back automatically once the context of Admit has ended.
func (r *Room) Stop() (unstarted []*Message) {
	r.mu.Lock()
	r.stopped = true
	unstarted = r.backlog
	r.backlog = nil
	if r.fair != nil {
		r.fair.dispatch()
	}
	r.mu.Unlock()
	r.waiting.Broadcast()
	r.slotFree.Broadcast()
	for _, m := range unstarted {
		if m.reserved != nil {
			close(m.reserved.taken)
			m.reserved.place(false)
		}
	}
	return unstarted
}

// Close waits until the room holds no message. The goroutines of all slots must have ended.
func (r *Room) Close() { r.holds.Wait() }

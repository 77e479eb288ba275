package worker

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/events"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/policy"
)

// queue is one queue's loop: a receiver, one goroutine for each slot, the leases of everything that was received,
// and a settler.
type queue struct {
	worker  *Worker
	name    string
	driver  drivers.Queue
	starts  drivers.StartRecorder // nil if the broker's delivery counts survive a crash of this process
	leases  *leases
	settle  *settler
	metrics *metrics.Queue
	// retention is the broker's. It is read once, since Info copies.
	retention time.Duration
	away      away     // messages that were put back
	loading   schedule // for messages whose handler is being loaded
	unserved  schedule // for messages without a handler
	// shared has room for all runs but one: the last slot is for short runs. It is nil if one job may have all slots.
	shared   chan struct{}
	unshare  func() // gives a shared slot back
	standby  sync.WaitGroup
	inRoom   atomic.Int64 // messages that wait for room under a limit of all hosts
	rests    rests        // of messages over such a limit
	fair     *fair        // nil unless the queue serves customers in turn
	marks    Marks
	settings atomic.Pointer[settings]
	// drainEnd is when runs are interrupted; nil until the queue stops.
	drainEnd atomic.Pointer[time.Time]
	// replyFailed is when a reply could last not be sent, in ticks.
	replyFailed atomic.Int64
	log         *slog.Logger
	meters      meters

	mu       sync.Mutex  // guards what follows
	waiting  sync.Cond   // the backlog has a delivery, or the queue stops
	slotFree sync.Cond   // a slot became idle, or the queue stops
	backlog  []*delivery // received and waiting for a slot
	idle     int         // slots without a run
	asleep   int         // idle slots whose goroutine waits on the condition
	waking   bool        // one of them was woken and does not run yet
	ahead    readAhead
	stopped  bool
}

func newQueue(w *Worker, c config.Queue, dq drivers.Queue, marks Marks) *queue {
	q := &queue{worker: w, name: c.Name, driver: dq, marks: marks, metrics: w.Metrics.Queue(c.Name),
		log: w.Logger.With(logkey.Queue, c.Name)}
	q.starts, _ = dq.(drivers.StartRecorder)
	q.waiting.L, q.slotFree.L = &q.mu, &q.mu
	info := dq.Info()
	q.ahead.lease, q.retention = info.Lease, info.Retention
	q.leases = newLeases(dq, q.leaseLost, q.renewed)
	q.settle = newSettler(dq, q.leases, q.settled)
	q.settle.replace = q.replace
	q.openMeters(info.Lease)
	if c.Handler == "" && c.Concurrency > 1 {
		q.shared = make(chan struct{}, c.Concurrency-1)
		q.unshare = func() { <-q.shared }
	}
	return q
}

// config returns the queue's settings in force: a reload may change them.
func (q *queue) config() *config.Queue {
	all, s := q.worker.Config(), q.settings.Load()
	if s == nil || s.from != all {
		s = &settings{all, all.Queues[q.name]}
		q.settings.Store(s)
	}
	return &s.queue
}

// settings saves each message several lookups and copies. It is read-only.
type settings struct {
	from  *config.Config
	queue config.Queue
}

// run works until ctx ends, then drains.
func (q *queue) run(ctx context.Context) {
	// Leases are renewed until the last settlement.
	leaseCtx, endLeases := context.WithCancel(context.WithoutCancel(ctx))
	var renewing, working sync.WaitGroup
	renewing.Go(func() { q.leases.keep(leaseCtx) })
	working.Go(func() { q.receive(ctx) })
	if q.fair != nil {
		working.Go(func() { q.fair.run(ctx) })
	}
	for range q.config().Concurrency {
		working.Go(func() { q.work(ctx) })
	}
	<-ctx.Done()
	q.drain(&working)
	q.settle.close()
	endLeases()
	renewing.Wait()
}

// drain gives back what has not started, lets runs finish for the drain time, then interrupts them.
func (q *queue) drain(working *sync.WaitGroup) {
	end := time.Now().Add(q.worker.Config().Drain)
	q.settle.finishBy(end.Add(settleBudget))
	q.mu.Lock()
	q.stopped = true
	unstarted := q.backlog
	q.backlog = nil
	if q.fair != nil {
		q.fair.feed()
	}
	q.mu.Unlock()
	q.waiting.Broadcast()
	q.slotFree.Broadcast()
	q.drainEnd.Store(&end)
	held, _ := q.leases.snapshot()
	for _, d := range held {
		d.setDrainEnd(end)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, d := range unstarted {
			if d.turn != nil {
				close(d.turn.taken)
				d.turn.leave()
			}
			q.putBack(d, 0)
		}
		working.Wait()
		q.standby.Wait()
	}()
	timer := time.NewTimer(time.Until(end))
	defer timer.Stop()
	select {
	case <-done:
		return
	case <-timer.C:
	}
	held, _ = q.leases.snapshot()
	for _, d := range held {
		d.stop(abi.Interrupted)
	}
	<-done
}

// receive fills the backlog until ctx ends.
func (q *queue) receive(ctx context.Context) {
	wait := time.Second
	for ctx.Err() == nil {
		if !q.mayReceive(ctx) {
			q.meters.asks.Store(false)
			continue
		}
		want := q.room()
		if want == 0 {
			return
		}
		if q.worker.suspects.pauseQueues() { // a suspect came while this queue waited for a slot
			continue
		}
		q.meters.asks.Store(true)
		ds, err := q.driver.Receive(ctx, want)
		if len(ds) > 0 {
			q.meters.asks.Store(false)
			q.meters.receive.Succeeded()
			q.accept(ds)
		}
		switch {
		case err == nil:
			wait = time.Second
		case ctx.Err() != nil:
			return
		default:
			q.meters.receive.Failed(time.Now(), err.Error())
			q.log.Error("receive failed, trying again", logkey.Error, err)
			sleep(ctx, wait+rand.N(wait/2))
			wait = min(2*wait, 30*time.Second)
		}
	}
}

// resumeTick is how soon a paused queue notices that it was resumed.
const resumeTick = 200 * time.Millisecond

// mayReceive reports whether the queue may take messages now. If not, it first waits for a moment.
func (q *queue) mayReceive(ctx context.Context) bool {
	if q.worker.suspects.pauseQueues() {
		sleep(ctx, 10*time.Millisecond)
		return false
	}
	job := q.config().Handler
	if d := q.worker.Pauses.left(q.name, job, time.Now()); d > 0 {
		sleep(ctx, min(d, resumeTick))
		return false
	}
	if job == "" {
		return true
	}
	// With a single handler that cannot run, leave the messages to other hosts.
	p, _ := q.worker.Plugins.Acquire(job)
	if p == nil {
		sleep(ctx, 100*time.Millisecond)
		return false
	}
	defer p.Release()
	if d := q.worker.gates.of(p.Handler()).paused(time.Now()); d > 0 {
		sleep(ctx, min(d, resumeTick))
		return false
	}
	return true
}

// room waits until there is a free slot and returns how many messages to ask for; 0 if the queue stops.
func (q *queue) room() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.stopped {
		if n := q.roomNow(); n > 0 {
			return n
		}
		q.slotFree.Wait()
	}
	return 0
}

func (q *queue) roomNow() int {
	if q.fair != nil {
		return q.fair.room()
	}
	// Wait until half of the read-ahead is used up, so that batches stay large.
	ahead := q.ahead.size(q.config().Concurrency)
	if n := q.idle + ahead - len(q.backlog); n > ahead/2 {
		return n
	}
	return 0
}

// lease puts a batch under leases, and notes which messages were cancelled or have stalled.
func (q *queue) lease(received []*drivers.Delivery) []delivery {
	ds := q.leases.add(received)
	for i := range ds {
		d := &ds[i]
		q.away.remove(d.ID)
		if q.marks.Has(q.name, d.ID) {
			q.leases.cancel(d.ID)
		}
		q.recordStalls(d)
		// Only a broker that records starts can tell a message that ran from one that was merely held.
		d.alone = policy.Suspect(d.Carry.Tally) && (d.Held || q.starts == nil)
		if d.alone {
			q.worker.suspects.add(d)
		}
	}
	return ds
}

// accept hands a batch to the slots.
func (q *queue) accept(received []*drivers.Delivery) {
	ds := q.lease(received)
	if q.fair != nil {
		q.fair.sort(ds)
		return
	}
	back, stopped := q.enqueue(ds)
	for _, d := range back {
		if stopped {
			q.putBack(d, 0)
		} else {
			q.putBack(d, 100*time.Millisecond+rand.N(400*time.Millisecond))
		}
	}
}

// enqueue adds deliveries to the backlog and returns the ones that must go back. A message that was delivered before
// never waits behind busy slots: if this process died meanwhile, the wait would count as a stall.
func (q *queue) enqueue(ds []delivery) (back []*delivery, stopped bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	free, again, bytes := q.idle-len(q.backlog), 0, 0
	for i := range ds {
		d := &ds[i]
		bytes += len(d.Payload)
		if !d.alone && (!d.Redelivered || !d.Held) {
			q.backlog = append(q.backlog, d)
			continue
		}
		again++
		if free > 0 || q.stopped {
			free--
			q.backlog = append([]*delivery{d}, q.backlog...)
		} else {
			back = append(back, d)
		}
	}
	q.ahead.received(len(ds), again, bytes)
	if q.stopped {
		back = append(back, q.backlog...)
		q.backlog = nil
	}
	q.wakeOne()
	return back, q.stopped
}

// work runs one message after another in one slot until the queue stops.
func (q *queue) work(ctx context.Context) {
	var call engine.Call
	for {
		d := q.next()
		if d == nil {
			return
		}
		q.process(ctx, d, &call)
	}
}

// next waits for a delivery; nil if the queue stops.
func (q *queue) next() *delivery {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.idle++
	if q.fair != nil {
		q.fair.feed()
	}
	// The same formula as in room: goroutines that were woken still count as idle until they run.
	if 2*(len(q.backlog)-q.idle) < q.ahead.now {
		q.slotFree.Signal()
	}
	for len(q.backlog) == 0 && !q.stopped {
		q.asleep++
		q.waiting.Wait()
		q.asleep--
		q.waking = false
	}
	q.idle--
	if q.stopped {
		return nil
	}
	d := q.backlog[0]
	q.backlog[0] = nil
	q.backlog = q.backlog[1:]
	if d.turn != nil {
		close(d.turn.taken)
	}
	q.wakeOne()
	return d
}

// wakeOne wakes one goroutine if a delivery waits. Each that gets one wakes the next, so that a batch does not
// wake more than are needed. The caller holds q.mu.
func (q *queue) wakeOne() {
	if len(q.backlog) > 0 && q.asleep > 0 && !q.waking {
		q.waking = true
		q.waiting.Signal()
	}
}

// leaseLost is called by leases once for each lost delivery.
func (q *queue) leaseLost(d *drivers.Delivery) {
	q.metrics.LeaseLost.Inc()
	q.worker.Events.Emit(events.Event{Kind: events.LeaseLost, Queue: q.name, Job: q.route(d.Job), ID: d.ID,
		Attempt: d.Carry.Attempt()})
	q.log.Warn("lease lost", logkey.ID, d.ID, logkey.Job, d.Job, logkey.Attempt, d.Carry.Attempt())
}

// renewed is called after each batch of renewals.
func (q *queue) renewed(n, failed int, err error) {
	q.metrics.Renewed.Add(float64(n))
	if n > 0 {
		q.meters.renew.Succeeded()
	} else if failed > 0 {
		q.meters.renew.Note(time.Now(), err)
	}
	if failed > 0 {
		q.metrics.NotRenewed.Add(float64(failed))
		q.log.Warn("could not renew leases", logkey.Count, failed, logkey.Error, err)
	}
}

// sleep waits for d and reports whether ctx is still open.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

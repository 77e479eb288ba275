package worker

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// A message's age does not say how long it has waited, because it includes pauses, retries and requested delays. So a busy
// queue samples how many messages wait and how many runs have begun. If more messages waited at some time than have begun
// since, some of them still wait.

const (
	// LongWait is the wait from which a backlog is a problem.
	LongWait = 15 * time.Minute
	// sampleEvery is the time between two samples. It also bounds a request for the broker's counts.
	sampleEvery = 10 * time.Second
	// A forecast needs samples of firstForecast. Until they cover sureForecast, it must be twice as long as LongWait.
	firstForecast = 2 * sampleEvery
	sureForecast  = time.Minute
)

// Backlog describes messages that have waited for LongWait, or clearly will.
type Backlog struct {
	admit.Line
	Waiting int
	Since   time.Time
	Overdue bool // true if some have waited for LongWait already
}

// backlogs has the samples of a queue.
type backlogs struct {
	received chan struct{} // rings for each batch
	filled   atomic.Bool   // true if a batch since the last sample had all that the host asked for

	mu     sync.Mutex
	trends map[trendKey]*trend
}

type trendKey struct {
	admit.Line
	ready bool // the samples include the messages that are ready at the broker, which all hosts share
}

type sample struct {
	at             time.Time
	waiting        int
	begun, running int64
	mixed          bool   // see admit.Room.Ready
	hog            string // the customer whose handlers have most of the runs in progress, if there is one
}

// trend has the samples of one backlog. They go back for LongWait.
type trend struct {
	since   time.Time
	samples []sample
	missed  int // how many of the latest samples did not find the backlog
}

func (q *queue) openBacklogs() {
	q.backlogs.received = make(chan struct{}, 1)
	q.backlogs.trends = map[trendKey]*trend{}
}

// noteBatch must be called for each batch. filled is true if it has all the messages that the host asked for.
func (b *backlogs) noteBatch(filled bool) {
	if filled {
		b.filled.Store(true)
	}
	chans.Ring(b.received)
}

// watchBacklog takes samples until ctx ends. It sleeps while the queue is idle.
func (q *queue) watchBacklog(ctx context.Context) {
	for clock.Sleep(ctx, sampleEvery) {
		loads := q.room.Loads()
		busy := q.backlogs.add(q.sample(ctx, loads))
		if !busy && len(loads) == 0 && q.worker.InFlight(q.Name) == 0 {
			select {
			case <-q.backlogs.received:
			case <-ctx.Done():
			}
		}
	}
}

func (q *queue) sample(ctx context.Context, loads map[admit.Line]admit.Load) map[trendKey]sample {
	all := map[trendKey]sample{}
	if q.isPaused() {
		return all
	}
	for line, l := range loads {
		if line.Class != admit.ForPause && !q.isJobPaused(line.Job) {
			all[trendKey{Line: line}] = sample{at: time.Now(), waiting: l.Here + l.PutBack, begun: l.Begun, running: l.Running}
		}
	}
	line, l, mixed := q.room.Ready(loads)
	if line.Class == admit.ForPause || (mixed && line.Job != "") || q.lacksHandler() {
		return all
	}
	waiting := q.countReady(ctx) + l.Here + loads[line].Here + loads[line].PutBack
	all[trendKey{line, true}] = sample{time.Now(), waiting, l.Begun, l.Running, mixed, q.hog()}
	return all
}

// hog returns the customer whose handlers have more than half of the runs in progress, or "".
func (q *queue) hog() string {
	if len(q.worker.Config().Plans) == 0 {
		return ""
	}
	var owners []string
	q.leases.mu.Lock()
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		d.mu.Lock()
		if d.running != nil {
			owners = append(owners, d.Handler.Customer)
		}
		d.mu.Unlock()
	}
	q.leases.mu.Unlock()
	return majority(owners)
}

// majority returns the name that more than half of a list has, or "". It sorts the list.
func majority(names []string) string {
	slices.Sort(names)
	for i := range (len(names) + 1) / 2 {
		if names[i] == names[i+len(names)/2] {
			return names[i]
		}
	}
	return ""
}

// countReady returns how many messages are ready at the broker, or 0 if that is not known. It does not ask if the host keeps up.
func (q *queue) countReady(ctx context.Context) int {
	behind := q.backlogs.filled.Swap(false) || !q.meters.receiving.Load() || q.room.KeepsBack()
	if !behind || !q.Info.Caps.Renewable { // a broker that cannot renew leases counts delayed messages as ready
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, sampleEvery)
	defer cancel()
	n, err := q.driver.Counts(ctx)
	if err != nil { // status asks the broker itself, and reports that
		q.Log.Debug("could not count the messages of a busy queue", logkey.Error, err)
		return 0
	}
	return max(0, n.Depth-n.InFlight-n.Delayed)
}

// isPaused reports whether a pause stops this host from receiving any message of the queue.
func (q *queue) isPaused() bool { return q.isJobPaused(q.Config().Handler) }

func (q *queue) isJobPaused(job string) bool {
	now := time.Now()
	h := q.handlerOf(job)
	return q.worker.Pauses.left(q.Name, job, now) > 0 || (h != nil && q.worker.rooms.Paused(h, now) > 0)
}

// lacksHandler reports whether the queue's only handler cannot run, which is a problem of its own.
func (q *queue) lacksHandler() bool {
	job := q.Config().Handler
	return job != "" && !q.worker.HasHandler(job)
}

// add records samples, and reports whether there is a backlog of any length.
func (b *backlogs) add(samples map[trendKey]sample) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range b.trends {
		t.missed++
	}
	for key, s := range samples {
		t := b.trends[key]
		if t == nil {
			t = &trend{since: s.at}
		}
		if s.waiting <= 0 || (len(t.samples) > 0 && int64(s.waiting) <= s.begun-t.samples[len(t.samples)-1].begun) {
			continue // what waits will have begun by the next sample
		}
		t.missed = 0
		t.samples = append(t.samples, s)
		for len(t.samples) > 1 && s.at.Sub(t.samples[1].at) >= LongWait {
			t.samples = t.samples[1:]
		}
		b.trends[key] = t
	}
	// One sample may come while the last few messages are on their way between the broker and the host.
	maps.DeleteFunc(b.trends, func(_ trendKey, t *trend) bool { return t.missed > 1 })
	return len(b.trends) > 0
}

// judge reports whether some messages have waited for LongWait, and whether some will. hosts is how many hosts work them off.
func (t *trend) judge(hosts int) (overdue, long bool) {
	first, last := t.samples[0], t.samples[len(t.samples)-1]
	span := last.at.Sub(first.at)
	begun := (last.begun - first.begun) * int64(hosts)
	if span >= LongWait && int64(first.waiting) > begun {
		return true, true
	}
	if span < firstForecast || slices.ContainsFunc(t.samples, func(s sample) bool { return s.mixed }) {
		return false, false
	}
	// The best case: all runs in progress are about to end, and what was cancelled or merged counts as done.
	peak := slices.MaxFunc(t.samples, func(a, b sample) int { return a.waiting - b.waiting }).waiting
	done := max(begun+(first.running+1)*int64(hosts), int64(peak-last.waiting))
	takes := span.Seconds() * float64(peak) / float64(done)
	if span < sureForecast {
		takes /= 2
	}
	return false, takes > LongWait.Seconds()
}

// Backlogs lists the long backlogs of a queue. hosts is how many hosts may share its ready messages; each is taken to be as
// fast as this one.
func (w *Worker) Backlogs(queue string, hosts int) []Backlog {
	b := &w.queues[queue].backlogs
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[admit.Line]Backlog{}
	for key, t := range b.trends {
		sharing := 1
		if key.ready {
			sharing = max(hosts, 1)
		}
		overdue, long := t.judge(sharing)
		if !long {
			continue
		}
		sum, twice := all[key.Line]
		if !twice || t.since.Before(sum.Since) {
			sum.Since = t.since
		}
		line := key.Line
		if line.Job == "" { // one customer's flood is that customer's problem
			var hogs []string
			for _, s := range t.samples {
				hogs = append(hogs, s.hog)
			}
			line.Customer = majority(hogs)
		}
		all[key.Line] = Backlog{line, max(sum.Waiting, t.samples[len(t.samples)-1].waiting), sum.Since, sum.Overdue || overdue}
	}
	return slices.Collect(maps.Values(all))
}

// waits returns the queue's figures for a scrape.
func (q *queue) waits() metrics.Waits {
	loads := q.room.Loads()
	line, _, _ := q.room.Ready(loads)
	w := metrics.Waits{PutBack: map[string]int{}, HeldBack: q.isPaused() || line.Class != admit.ForHosts}
	for _, class := range admit.Classes {
		w.PutBack[string(class)] = 0
	}
	for line, l := range loads {
		if q.isJobPaused(line.Job) { // whatever the messages were put back for, more hosts would not help them now
			line.Class = admit.ForPause
		}
		w.PutBack[string(line.Class)] += l.PutBack
	}
	return w
}

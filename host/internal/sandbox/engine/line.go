package engine

import (
	"context"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync"
	"time"
)

const (
	// minPatience is the least time that runs wait before more instances start.
	minPatience = 10 * time.Millisecond
	// The line forgets its waiting at one part in forgetting of the speed at which it has added it up. So the line grows
	// if runs are waiting for more than a fifth of the time.
	forgetting = 4
	// stalledGrowth is how many instances start for each existing one if no run has ended, and so no message is short.
	stalledGrowth = 3
	// While the processors are saturated, more instances get no more work done. One still starts after this many times the
	// duration of a start, because the load may come from other handlers.
	saturatedPause = 16
)

// line makes the number of worker instances follow the load. Such an instance costs a start, memory and connections, so a
// run rather waits for a busy one. The line lets width runs pass at once. When runs have waited for as long as a start
// takes, the width doubles, unless the processors are the bottleneck. If no run ends, the width grows in any case, because
// the running messages may be waiting for one in the line.
type line struct {
	idle        func() int    // counts the module's idle instances
	saturated   func() bool   // reports whether goroutines are waiting for a processor
	maxPatience time.Duration // a message that waits for another must not time out before that other one runs

	mu       sync.Mutex
	width    int
	running  int
	waiting  []chan struct{} // the earliest first; closing a channel lets its run pass
	patience time.Duration   // how long a start takes, within the bounds

	waited    time.Duration // for how long runs have been waiting; negative while new instances start
	countedAt time.Time     // until when waited is up to date
	ended     int           // how many runs have ended since the wait began, or since grow last decided
	crowded   int           // how many of those runs have found the processors saturated
	skipped   int           // how often in a row grow has started nothing for that reason
	timer     *time.Timer   // calls grow; nil while no run waits
}

// noteStart tells the line how long the latest start took.
func (l *line) noteStart(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.patience = min(took, l.maxPatience)
}

// await returns when it is the run's turn, or when the run is stopped. In both cases the caller must call leave.
func (l *line) await(run context.Context) {
	turn := l.join()
	if turn == nil {
		return
	}
	select {
	case <-turn:
	case <-run.Done():
		l.mu.Lock()
		defer l.mu.Unlock()
		if i := slices.Index(l.waiting, turn); i >= 0 {
			l.pass(i)
		}
	}
}

// join returns nil if the run may pass at once.
func (l *line) join() chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 {
		l.width = max(1, min(l.width, l.running+l.idle())) // instances may have stopped
		if l.running < l.width {
			l.running++
			return nil
		}
		l.count()
		l.ended = 0
		l.crowded = 0
		l.timer = time.AfterFunc(l.untilGrowth(), l.grow)
	}
	turn := make(chan struct{})
	l.waiting = append(l.waiting, turn)
	return turn
}

// leave ends a run's turn. The run has already given its instance back.
func (l *line) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	l.ended++
	if len(l.waiting) > 0 && l.saturated() {
		l.crowded++
	}
	l.admit()
}

func (l *line) admit() {
	for len(l.waiting) > 0 && l.running < l.width {
		l.pass(0)
	}
}

// pass lets the waiting run with that index go on.
func (l *line) pass(i int) {
	l.count()
	close(l.waiting[i])
	l.waiting = slices.Delete(l.waiting, i, i+1)
	l.running++
	if len(l.waiting) == 0 {
		l.timer.Stop()
		l.timer = nil
	}
}

// count brings waited up to date.
func (l *line) count() {
	now := time.Now()
	passed := now.Sub(l.countedAt)
	l.countedAt = now
	switch {
	case len(l.waiting) > 0:
		l.waited += passed
	case l.waited < 0:
		l.waited = min(0, l.waited+passed)
	default:
		l.waited = max(0, l.waited-passed/forgetting)
	}
}

func (l *line) untilGrowth() time.Duration { return max(l.patience, minPatience) - l.waited }

// grow widens the line if runs have waited long enough.
func (l *line) grow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count()
	if len(l.waiting) > 0 && l.untilGrowth() <= 0 {
		more := min(l.growth(), len(l.waiting))
		l.width += more
		l.waited = 0
		if more > 0 {
			l.waited = -l.patience
			l.skipped = 0
		}
		l.ended = 0
		l.crowded = 0
		l.admit()
	}
	if l.timer != nil {
		l.timer.Reset(l.untilGrowth())
	}
}

// growth returns how many more instances may start now.
func (l *line) growth() int {
	switch {
	case l.ended == 0:
		return stalledGrowth * l.width
	case 2*l.crowded <= l.ended:
		return l.width
	}
	l.skipped++
	return l.skipped / saturatedPause
}

// processorsSaturated reports whether as many goroutines wait for a processor as there are processors.
func processorsSaturated() bool {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(runnable)
	return runnable[0].Value.Uint64() >= uint64(runtime.GOMAXPROCS(0))
}

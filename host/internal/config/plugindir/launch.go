package plugindir

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// This file decides which version is loaded when. The work for one decision does not grow with the number of jobs at rest.

const (
	// firstTurn is how long a load may block others. A slower load is cancelled if another one is
	// waiting. Afterwards it starts again and may take four times as long. So slow modules delay a good
	// one only by seconds, however many there are.
	firstTurn = 2 * time.Second
	// headStart: a load begins after this part of Options.Still, so that the module is ready when the time is over. See
	// awaitStill.
	headStart = 5
	// bulk is how many due versions that no message waits for are loaded in turn. More of them go to the backlog.
	bulk = 8
	// backlogDelay is how long after Open the backlog waits, so that the messages which wait for a starting host come first.
	backlogDelay = time.Second
)

// outlook says when Run has work again.
type outlook struct {
	scan, launch time.Duration
	changed      <-chan struct{} // is closed when a load ends, or a job needs one
}

// launch starts loading the files that are due, and the idle handlers that messages wait for.
func (d *Directory) launch(ctx context.Context) outlook {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	due, scan := d.dueJobsLocked(now)
	next := outlook{scan: scan, launch: time.Hour, changed: d.changed}
	if !d.closed && ctx.Err() == nil {
		next.launch = min(d.launchWakesLocked(ctx, now), d.launchLoadsLocked(ctx, due, now))
	}
	return next
}

// launchLoadsLocked starts loads until maxLoads are running. It returns how long until it may start another, unless one ends before.
func (d *Directory) launchLoadsLocked(ctx context.Context, due []*job, now time.Time) time.Duration {
	for _, j := range due {
		if j.triesAgain(d.epoch) && slices.ContainsFunc(d.loads, func(l *job) bool { return l.triesAgain(d.epoch) }) {
			continue // starts that have failed before get only one of the loads
		}
		if d.customerLoadsLocked(j) {
			continue
		}
		if len(d.loads) == maxLoads {
			return d.makeWay(j, now)
		}
		d.beginLoadLocked(ctx, j, now)
	}
	return d.launchBacklogLocked(ctx, now)
}

// customerLoadsLocked reports whether a job must wait because its customer has a load running. A customer gets only one of the
// loads, so that slow modules of one customer do not delay the others.
func (d *Directory) customerLoadsLocked(j *job) bool {
	customer := j.customer()
	return customer != "" && slices.ContainsFunc(d.loads, func(l *job) bool { return l.loadsFor == customer })
}

// dueJobsLocked returns the jobs to load in their order, without the backlog, and how long until others may be due.
func (d *Directory) dueJobsLocked(now time.Time) (due []*job, next time.Duration) {
	next = pause(d.o.Poll, d.scanTook)
	var unneeded []*job
	for name, j := range d.active {
		age := now.Sub(j.since)
		if age < d.o.Still {
			next = min(next, d.o.Still-age) // then removeGone may remove it
		}
		switch wait := d.o.Still/headStart - age; {
		case wait > 0 && j.upload == nil:
			next = min(next, wait)
		case !d.dueLocked(j):
			if age >= d.o.Still && j.rests() {
				delete(d.active, name)
			}
		case d.mayWaitLocked(j):
			unneeded = append(unneeded, j)
		default:
			due = append(due, j)
		}
	}
	if len(unneeded) > bulk && (len(d.jobs) > few || d.crowdedLocked()) {
		d.addToBacklogLocked(unneeded)
	} else {
		due = append(due, unneeded...)
	}
	slices.SortFunc(due, func(a, b *job) int {
		return cmp.Or(a.turns-b.turns, d.urgencyLocked(b)-d.urgencyLocked(a), strings.Compare(a.name, b.name))
	})
	return due, next
}

// rests reports whether a job that is not due needs nothing until it changes.
func (j *job) rests() bool {
	return !j.loading && j.upload == nil && j.expected == 0 && j.retryAt.IsZero() && !j.seen.absent()
}

// mayWaitLocked reports whether the job's due version is the first try of one that neither a message nor a deployer waits for.
func (d *Directory) mayWaitLocked(j *job) bool {
	return !j.isLoaded() && j.upload == nil && j.turns == 0 && d.demands[j.name] == nil && d.pendingLocked(j)
}

// urgencyLocked is highest for a job that a message waits for, and lowest for another try of a failed start.
func (d *Directory) urgencyLocked(j *job) int {
	switch {
	case d.demands[j.name] != nil:
		return 2
	case d.pendingLocked(j):
		return 1
	}
	return 0
}

// addToBacklogLocked puts jobs on top of the backlog, so that a later change does not wait for all earlier ones.
func (d *Directory) addToBacklogLocked(jobs []*job) {
	d.backlog = slices.DeleteFunc(d.backlog, func(j *job) bool { return !j.inBacklog })
	slices.SortFunc(jobs, func(a, b *job) int { return strings.Compare(b.name, a.name) })
	for _, j := range jobs {
		j.inBacklog = true
		delete(d.active, j.name)
	}
	d.backlog = append(d.backlog, jobs...)
}

// launchBacklogLocked starts loads from the backlog, and returns how long until it may start another. With Options.OnDemand, it
// leaves one load free for messages, unless the others are slow.
func (d *Directory) launchBacklogLocked(ctx context.Context, now time.Time) time.Duration {
	for len(d.backlog) > 0 && len(d.loads) < maxLoads {
		from := d.opened.Add(backlogDelay)
		if n := len(d.loads); n > 0 {
			from = d.loads[n-1].began.Add(firstTurn)
		}
		if d.crowdedLocked() && now.Before(from) {
			return from.Sub(now)
		}
		next := len(d.backlog) - 1
		for next >= 0 && d.customerLoadsLocked(d.backlog[next]) {
			next--
		}
		if next < 0 {
			break
		}
		j := d.backlog[next]
		d.backlog = slices.Delete(d.backlog, next, next+1)
		if j.inBacklog && d.jobs[j.name] == j {
			d.publish(j.name)
			d.beginLoadLocked(ctx, j, now)
		}
	}
	return time.Hour
}

func (d *Directory) beginLoadLocked(ctx context.Context, j *job, now time.Time) {
	ctx, j.interrupt = context.WithCancel(ctx)
	j.loading = true
	j.loadsFor = j.customer()
	j.makingWay = false
	j.began = now
	d.loads = append(d.loads, j)
	t := task{job: j, stamp: j.seen, epoch: d.epoch, serving: j.serving}
	t.mayRecall = j.serving == nil && j.err == nil && d.demands[j.name] == nil && d.crowdedLocked()
	switch {
	case j.upload != nil:
		go d.loadUpload(ctx, t, j.upload)
	case j.seen.assigned != nil:
		go d.loadAssigned(ctx, t)
	default:
		go d.load(ctx, t)
	}
}

func (d *Directory) endLoadLocked(j *job) {
	j.loading = false
	j.concluded++
	d.loads = slices.DeleteFunc(d.loads, func(l *job) bool { return l == j })
	d.signalLocked()
}

// makeWay cancels the newest load after its turn is over, so that waiting can start. It returns how long until then.
// The oldest load is left to its limits. Otherwise several large modules would keep throwing away each other's work.
func (d *Directory) makeWay(waiting *job, now time.Time) time.Duration {
	if slices.ContainsFunc(d.loads, func(j *job) bool { return j.makingWay }) {
		return time.Hour // Run is woken when that load ends
	}
	newest := d.loads[len(d.loads)-1]
	left := firstTurn<<(2*min(waiting.turns, newest.turns, 10)) - now.Sub(newest.began)
	if left <= 0 {
		newest.makingWay = true
		newest.interrupt()
		return time.Hour
	}
	return left
}

// scanShare bounds the cost of an idle host with many handlers: after a scan it pauses for a
// thousand times as long as the scan took.
const scanShare = 1000

// pause returns the time from one scan to the next if no file event comes. It is poll, or up to ten
// times as long if scans are slow.
func pause(poll, took time.Duration) time.Duration {
	return min(max(poll, scanShare*took), 10*poll)
}

// dueLocked reports whether the job's files have a version to load: a new one, or one to retry.
func (d *Directory) dueLocked(j *job) bool {
	retry := !j.retryAt.IsZero() && !time.Now().Before(j.retryAt)
	file := !j.seen.absent() && (retry || j.triedEpoch != d.epoch || !j.tried.same(j.seen))
	return !j.loading && (file || j.upload != nil)
}

// pendingLocked reports whether the newest version has not been tried yet, because it is still
// being written or loaded. A version whose start was slow stays refused while it is tried again.
func (d *Directory) pendingLocked(j *job) bool {
	return j.upload != nil || j.expected > 0 || (!j.triesAgain(d.epoch) && (j.loading || d.dueLocked(j)))
}

// triesAgain reports whether the job's next or running load is of a version whose start was slow, with the same settings.
func (j *job) triesAgain(epoch int) bool {
	return j.slowStarts > 0 && j.upload == nil && j.triedEpoch == epoch && j.tried.same(j.seen)
}

// signalLocked wakes Run, Wait and Reconfigure.
func (d *Directory) signalLocked() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// waitIdle waits until no load is running.
func (d *Directory) waitIdle() {
	for {
		d.mu.Lock()
		ended, n := d.changed, len(d.loads)+len(d.wakes)
		d.mu.Unlock()
		if n == 0 {
			return
		}
		<-ended
	}
}

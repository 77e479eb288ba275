package plugindir

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// This file loads a handler because a message waits for it. To wake an idle handler is to load and start its checked version again.

// Demand is the wait of messages for a job's module.
type Demand struct {
	// Since is when the first of the messages began to wait.
	Since time.Time
	// Ended is closed when the module is loaded, or when it will not be.
	Ended <-chan struct{}

	end chan struct{}
}

// Demand asks for the module of a job that is Loading or idle, ahead of the modules that no message waits for. It returns nil if
// there is nothing to wait for, so that the caller must call Acquire again. The error says why an idle handler could not be loaded.
// After a pause, Demand tries again.
func (d *Directory) Demand(name string) (*Demand, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	j := d.jobs[name]
	if p, _ := d.table.get(name); j == nil || (p != loading && !j.isIdle()) {
		return nil, nil
	}
	if time.Now().Before(j.wakeAt) && !d.pendingLocked(j) {
		return nil, j.wakeErr
	}
	return d.demandLocked(j), nil
}

func (d *Directory) demandLocked(j *job) *Demand {
	if d.demands[j.name] == nil {
		end := make(chan struct{})
		d.demands[j.name] = &Demand{Since: time.Now(), Ended: end, end: end}
		d.active[j.name] = j
		j.inBacklog = false
		d.signalLocked()
	}
	return d.demands[j.name]
}

func (d *Directory) endDemandLocked(name string) {
	if demand := d.demands[name]; demand != nil {
		close(demand.end)
		delete(d.demands, name)
	}
}

const (
	// quickWake is how long a wake counts against the number of wakes at a time. So slow starts do not hold up quick ones.
	quickWake = time.Second
	// wakesPerProcessor are running at a time, and slowWakes times as many with the slow ones.
	wakesPerProcessor = 2
	slowWakes         = 8
)

// launchWakesLocked wakes the idle handlers that messages wait for, the longest wait first. It returns how long until it may wake
// another, unless a wake ends before.
func (d *Directory) launchWakesLocked(ctx context.Context, now time.Time) (next time.Duration) {
	next = time.Hour
	var idle []*job
	for name, demand := range d.demands {
		j := d.jobs[name]
		_, waking := d.wakes[j]
		from := j.wakeAt
		// A newer version gets a turn first. It may have been in the backlog for long, with settings that withdraw a grant.
		if turnOver := demand.Since.Add(firstTurn); d.pendingLocked(j) && (j.loading || d.dueLocked(j)) && turnOver.After(from) {
			from = turnOver
		}
		if now.Before(from) {
			next = min(next, from.Sub(now))
		} else if j.isIdle() && !waking {
			idle = append(idle, j)
		}
	}
	slices.SortFunc(idle, func(a, b *job) int { return d.demands[a.name].Since.Compare(d.demands[b.name].Since) })
	maximum := wakesPerProcessor * runtime.GOMAXPROCS(0)
	quick := 0
	ofCustomer := map[string]int{}
	for j, began := range d.wakes {
		ofCustomer[j.customer()]++
		if now.Sub(began) < quickWake {
			quick++
		}
	}
	var hoarders map[string]uint64
	if slices.ContainsFunc(idle, func(j *job) bool { return j.customer() != "" }) && d.memoryShare() > scarceShare {
		hoarders = d.hoardersLocked()
	}
	for _, j := range idle {
		customer := j.customer()
		if hoarders[customer] > 0 && now.Sub(d.hoarderWoke) < dropEvery {
			next = min(next, quickWake/4)
			continue
		}
		if customer != "" && ofCustomer[customer] >= maximum/2 { // the other half is left to others
			continue
		}
		ofCustomer[customer]++
		if quick >= maximum || len(d.wakes) >= slowWakes*maximum {
			return min(next, quickWake/4)
		}
		if hoarders[customer] > 0 {
			d.hoarderWoke = now
		}
		quick++
		d.wakes[j] = now
		go d.wake(ctx, j, j.serving)
	}
	return next
}

// wake loads an idle version, and lets it take the place of its Plugin. That is not a change to report.
func (d *Directory) wake(ctx context.Context, j *job, idle *Plugin) {
	began := time.Now()
	p := &Plugin{handler: idle.handler, warnings: idle.warnings, source: idle.source}
	module, err := d.reread(ctx, idle)
	if err == nil {
		p.version, err = d.start(ctx, module, idle.Digest(), idle.handler, idle.version.config)
	}
	if err == nil {
		p.version.closed = d.countOpen(j.name)
		p.version.facts.Since = idle.version.facts.Since
		p.version.facts.Cost = time.Since(began)
	}
	switch served, pause := d.finishWake(ctx, j, idle, p, err); {
	case served:
		d.o.Logger.Debug("idle plugin loaded", logkey.Job, j.name, logkey.Duration, time.Since(began))
	case err == nil:
		p.Release()
	case pause > 0:
		d.o.Logger.Error("an idle plugin cannot be loaded again; its messages wait", logkey.Job, j.name, logkey.Error, Cause(err),
			logkey.Delay, pause)
	}
}

// finishWake records the result of a wake. It reports whether p serves, or else how long no other wake begins.
func (d *Directory) finishWake(ctx context.Context, j *job, idle, p *Plugin, err error) (served bool, pause time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.wakes, j)
	d.signalLocked()
	if d.closed || d.jobs[j.name] != j || j.serving != idle || (err != nil && ctx.Err() != nil) {
		return false, 0
	}
	if err != nil {
		pause = backOff(time.Second, err, j.failedWakes)
		j.wakeErr = fmt.Errorf("it has started before, but now fails; the next message tries again: %w", Cause(err))
		j.wakeAt = time.Now().Add(pause)
		j.failedWakes++
		d.unsaved = true
		d.endDemandLocked(j.name)
		return false, pause
	}
	d.serveLocked(j, p)
	return true, 0
}

// reread returns the module of an idle version. If its file has been replaced by one that was refused, the version is among the kept ones.
func (d *Directory) reread(ctx context.Context, p *Plugin) ([]byte, error) {
	if a := p.source.stamp.assigned; a != nil {
		module, _, err := a.Read(ctx)
		if err != nil {
			return nil, err
		}
		if a.DigestIsProved && a.Digest == p.Digest() {
			d.digests.note(module, a.Digest)
		}
		return module, d.checkSize(p.handler.Job, uint64(len(module))) // another host may have checked the version
	}
	file := filepath.Join(d.o.Dir, p.handler.Job+moduleExt)
	module, err := readFile(file, stampFile(file), int64(p.version.facts.Size))
	if err == nil && d.digests.match(module, p.Digest()) && (p.handler.SHA256 == "" || digestOf(module) == p.Digest()) {
		return module, nil
	}
	module, err = d.readEarlier(ctx, p.handler.Job, p.Digest())
	if errors.Is(err, ErrNoVersion) {
		return nil, fmt.Errorf("%s has changed, and the version that served is not kept", filepath.Base(file))
	}
	return module, err
}

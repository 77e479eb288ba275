package plugindir

import (
	"cmp"
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// This file drops the modules of handlers that have no messages.
//
// The customer that holds the most gives way first. If all its handlers are running, the host waits for them, and drops no smaller
// customer in their place, until it uses 95 % of its memory.

const (
	// Without the setting loaded, a host with up to few handlers keeps all of them loaded, and any other host at most many.
	few  = 64
	many = 1000
	// A module is dropped after minPatience without a message, plus patienceFactor times as long as it takes to load. So
	// loading a handler again and again takes at most a thousandth of a processor.
	minPatience    = time.Minute
	patienceFactor = 1000
	// firstUse is how long a module that was just loaded is safe, so that the message which has asked for it finds it.
	firstUse = time.Second
	// afterCheck is how long a module stays that has only been checked. The next one to check may have the same compiled code.
	afterCheck = time.Second
	// dropEvery is the time between two rounds, unless a module is loaded.
	dropEvery = time.Second
)

// patience returns how long the module stays without a message.
func (v *version) patience() time.Duration { return minPatience + patienceFactor*v.facts.Cost }

// Crowded reports whether the directory has so many handlers that it loads them only for their messages.
func (d *Directory) Crowded() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.crowdedLocked()
}

func (d *Directory) crowdedLocked() bool {
	return d.o.OnDemand && (d.squeezed || len(d.jobs) > cmp.Or(d.o.Config().Loaded, few))
}

// tend drops modules and saves the checks, until ctx ends.
func (d *Directory) tend(ctx context.Context) {
	tick := time.NewTicker(dropEvery)
	defer tick.Stop()
	defer d.saveChecks()
	saved := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.grown:
		case <-tick.C:
		}
		d.dropUnused(time.Now())
		if time.Since(saved) >= saveEvery {
			d.saveChecks()
			saved = time.Now()
		}
	}
}

// dropUnused drops the modules that have had no message for long. If too many are loaded or memory is scarce, it drops more.
func (d *Directory) dropUnused(now time.Time) {
	memory := d.memoryShare()
	d.mu.Lock()
	d.squeezed = d.squeezed || (memory > scarceShare && len(d.hoardersLocked()) > 0)
	if !d.crowdedLocked() {
		d.wakeAllLocked()
		d.mu.Unlock()
		return
	}
	var overdue, others []candidate
	for _, j := range d.loaded {
		v := j.serving.version
		unused := time.Duration(clock.Ticks(now) - v.used.Load())
		c := candidate{job: j, customer: j.serving.handler.Customer, memory: v.memory(),
			score: float64(unused) / float64(max(v.facts.Cost, time.Millisecond)),
			busy:  unused <= 0 || j.loading || v.refs.Load() > 1 || j.serving.staysLoaded()}
		switch {
		case !c.busy && unused > v.patience():
			overdue = append(overdue, c)
		case !c.busy || c.customer != "":
			others = append(others, c)
		}
	}
	excess := len(d.loaded) - cmp.Or(d.o.Config().Loaded, many)
	var dropped []*Plugin
	for _, c := range append(overdue, giveWay(others, excess-len(overdue), 1+len(d.loaded)/10-len(overdue), memory)...) {
		dropped = append(dropped, c.job.serving)
		c.job.serving = c.job.serving.withoutModule()
		d.publish(c.job.name)
	}
	d.mu.Unlock()
	for _, p := range dropped {
		p.Release()
		if p.handler.Durable != nil { // the lock of the earlier versions may be held for a whole start
			d.earlier.drop(p.handler.Job)
		}
		d.o.Logger.Debug("unused plugin dropped", logkey.Job, p.handler.Job)
	}
}

// wakeAllLocked asks for the modules of all idle handlers, in a directory that is no longer crowded.
func (d *Directory) wakeAllLocked() {
	for _, j := range d.jobs {
		if j.isIdle() && !time.Now().Before(j.wakeAt) {
			d.demandLocked(j)
		}
	}
}

package engine

import (
	"context"
	"runtime"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

// maxStarts returns how many instances of a module may start at the same time. A start needs the processor most of the
// time. If a thousand instances started at once, none would be ready in time.
func maxStarts() int { return 2 * runtime.GOMAXPROCS(0) }

// supplier gets instances for a module's runs. It prefers an idle instance, then a new instance from the image, and starts
// an instance only if it has neither.
type supplier struct {
	m      *Module
	starts chan struct{} // holds a value for each run that is starting an instance

	excused excusedMessages
}

// acquire returns an instance that is ready for the run's message. idle is the instance that the run has already taken
// from the pool, or nil. If acquire returns nil, r.End says why. Otherwise it moves r.Started past the time that the run
// has waited, and sets r.Starting.
func (s *supplier) acquire(c *Call, idle *instance, r *Result) *instance {
	waited := idle == nil || s.m.kind.Background
	inst := idle
	if s.m.kind.Background && inst == nil && c.stop.Cause() != "" { // the run was stopped in the line, and must not start one
		r.End = c.run.ending.stopped(c.finish())
		return nil
	}
	for {
		if inst == nil {
			inst, r.End = s.reserveAndCreate(c)
		}
		if inst == nil {
			return nil
		}
		tooOld := c.run.needsNew && inst.idleSince != 0
		if !tooOld && s.awaitReady(c, inst) {
			break
		}
		inst.lifecycle.Close()
		if c.stop.Cause() != "" {
			r.End = c.run.ending.stopped(c.finish())
			return nil
		}
		inst = s.takeIdle(c)
		waited = true
	}
	if waited { // most runs need not read the clock again
		now := clock.now()
		if inst.runs == 0 {
			r.Starting = min(inst.startTook, now.Sub(r.Started))
		}
		r.Started = now.Add(-r.Starting)
	}
	return inst
}

// awaitReady waits until a worker instance has paused its background work. It reports whether the instance can serve the run.
func (s *supplier) awaitReady(c *Call, inst *instance) bool {
	if s.m.kind.Background {
		c.run.processor.pause()
		defer c.run.processor.resume()
	}
	return inst.lifecycle.Acquire(c)
}

// replaceWithStarted closes an instance from the image and returns a started instance, which takes over the reserved
// memory. It updates r in the same way as acquire.
func (s *supplier) replaceWithStarted(c *Call, old *instance, r *Result) *instance {
	if s.takeStartSlot(c) {
		defer s.releaseStartSlot()
	}
	var inst *instance
	inst, r.End = s.start(c)
	if inst != nil {
		inst.memory.reserved, old.memory.reserved = old.memory.reserved, inst.memory.reserved
		r.Starting += inst.startTook
		r.Started = clock.now().Add(-r.Starting)
	}
	old.lifecycle.Close()
	return inst
}

// reserveAndCreate waits until there is memory for a new instance, and makes the instance. While it waits, it may get an
// instance that another run no longer needs. If it returns no instance, the end says why.
func (s *supplier) reserveAndCreate(c *Call) (inst *instance, end abi.End) {
	c.run.processor.pause()
	reserved, idle := s.m.memory.reserve(&c.stop)
	c.run.processor.resume()
	if idle != nil {
		return idle, abi.End{}
	}
	if reserved == 0 {
		return nil, c.run.ending.stopped(c.finish())
	}
	defer func() { s.m.memory.handOver(reserved, inst) }() // also after a panic
	return s.create(c)
}

// create makes an instance from the module's image if there is an image, and starts an instance otherwise. While the run
// waits for its turn to start, it may get an instance that has become idle.
func (s *supplier) create(c *Call) (*instance, abi.End) {
	if snap := s.m.images.current(); snap != nil {
		inst, err := snap.newInstance(c)
		if err == nil {
			return inst, abi.End{}
		}
		s.m.report.warnOnce("could not make an instance from the memory image, starting instances instead", logkey.Error, err)
	}
	if s.takeStartSlot(c) {
		defer s.releaseStartSlot()
	}
	if inst := s.takeIdle(c); inst != nil {
		return inst, abi.End{}
	}
	return s.start(c)
}

// takeIdle returns an idle instance that may serve the run, or nil.
func (s *supplier) takeIdle(c *Call) *instance {
	if c.run.needsNew {
		return nil
	}
	return s.m.pool.take()
}

// takeStartSlot waits until the run may start an instance. It returns false if the run is stopped first. The caller goes on
// in both cases, because the start itself notices a stop.
func (s *supplier) takeStartSlot(c *Call) bool {
	c.run.processor.pause()
	defer c.run.processor.resume()
	select {
	case s.starts <- struct{}{}:
		return true
	case <-c.Done(): // the run has no deadline yet, so it was stopped
		return false
	}
}

func (s *supplier) releaseStartSlot() { <-s.starts }

// start makes and starts an instance within Config.StartTimeout. If it returns no instance, the end says why.
func (s *supplier) start(c *Call) (*instance, abi.End) {
	c.run.watchdog.beginStart(time.Now())
	inst := newInstance(s.m)
	if end, ok := inst.lifecycle.Start(c); !ok {
		return nil, end
	}
	return inst, abi.End{}
}

// startWithoutMessage starts an instance in a new Call, and reports the start's random numbers to draws. The end of ctx
// cancels the start.
func (s *supplier) startWithoutMessage(ctx context.Context, c *Call, draws *drawTracker) (*instance, abi.End) {
	defer context.AfterFunc(ctx, func() { c.Stop(abi.Cancelled) })()
	c.prepare(s.m)
	c.countForStart(ctx)
	c.run.recording.beginStart()
	c.run.start.draws = draws
	inst, end := s.start(c)
	c.finish()
	return inst, end
}

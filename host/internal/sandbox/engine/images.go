package engine

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/image"
)

const (
	// slowStart is the duration of a start from which the log warns that every message must start an instance.
	slowStart = time.Millisecond
	// confirmEvery is how long a confirmation of a warm image's preconditions is valid, unless a run fails.
	confirmEvery = 10 * time.Second
)

// SlowMemory says why fresh memory takes a slower way on this system, or returns "" if it does not.
func SlowMemory() string {
	err := image.Slow()
	if err == nil {
		return ""
	}
	return "fresh memory takes a slower way on this system, which costs a script up to a few milliseconds for each message (the memory image: " +
		err.Error() + "); see docs/operating/systems.md"
}

// images has the snapshots that a module's instances are made from. The cold snapshot is taken after the start. A module
// with samples also gets a warm snapshot. A snapshot stays valid as long as its reader is a user of the module's pool.
type images struct {
	m *Module
	// active is the snapshot for new instances. It is nil if instances are started instead.
	active atomic.Pointer[snapshot]
	// standby is the other snapshot of a module that has both, or nil.
	standby       atomic.Pointer[snapshot]
	preconditions atomic.Pointer[preconditions] // nil unless the warm snapshot is only valid under conditions
	slowStart     atomic.Pointer[string]        // see Module.SlowStart

	swapping sync.Mutex // held while active and standby change places, so that freeAll finds both
}

// preconditions are the database's answers that a warm image has kept from its samples. Messages get the warm image only
// while the database still gives those answers. A migration can change them at any time.
type preconditions struct {
	checks []capability.Premise
	warm   *snapshot
	due    atomic.Int64 // the nanotime at which the checks run again

	checking sync.Mutex
	failing  bool // the last checks have failed, and the log has a warning; guarded by checking
}

func (im *images) current() *snapshot { return im.active.Load() }

// isStandby reports whether s is the snapshot that messages no longer get. s may be nil.
func (im *images) isStandby(s *snapshot) bool { return s != nil && s == im.standby.Load() }

// takeFirst takes the cold snapshot from an instance that has just started in c. If that is not possible, the module runs
// without an image, and takeFirst tells the operator why.
func (im *images) takeFirst(c *Call, started *instance) {
	start := c.run.start
	s, err := takeSnapshot(started, start, c.run.recording.image())
	if err != nil {
		im.reportNoImage(err, started.startTook, start.clock || len(start.draws.Draws) > 0)
		return
	}
	if err := s.verify(c, started); err != nil {
		s.image.Free()
		im.reportNoImage(fmt.Errorf("try the memory image: %w", err), started.startTook, false)
		return
	}
	im.useCold(s)
}

// useCold lets new instances be made from the cold snapshot.
func (im *images) useCold(s *snapshot) {
	m := im.m
	why := "the memory is restored after each message"
	if m.kind.SharesMemory {
		why = m.Info().InstancesWhy
	}
	s.random.warn(m)
	if unshared := s.image.Unshared(); unshared != nil {
		why += "; each instance has a copy of the image (" + unshared.Error() + ")"
		m.memory.recordUsage(baseCost + s.image.Size())
	} else if slow := image.Slow(); slow != nil && !m.kind.SharesMemory {
		why += "; that takes a slower way, because the system does not say which pages a run has written (" + slow.Error() + ")"
	}
	m.report.updateInfo(func(info *ModuleInfo) { info.InstancesWhy = why })
	im.count(s)
	im.active.Store(s)
}

// reportNoImage tells the operator why the module has no image. avoidable is true if the start has read the clock or random numbers.
func (im *images) reportNoImage(err error, startTook time.Duration, avoidable bool) {
	m := im.m
	reason := err.Error()
	if m.kind.SharesMemory {
		m.engine.logger.Info("each reused instance starts for itself, see docs/handlers/random-numbers.md", logkey.Job, m.cfg.Job, logkey.Reason, reason)
		m.report.updateInfo(func(info *ModuleInfo) { info.InstancesWhy += "; each instance starts for itself: " + reason })
		return
	}
	took := startTook.Round(10 * time.Microsecond)
	why := fmt.Sprintf("every message starts an instance, which takes %s: %s", took, reason)
	m.report.updateInfo(func(info *ModuleInfo) { info.NoImage, info.InstancesWhy = reason, why })
	// Even from a base, a script's start takes much longer than a small run.
	if startTook < slowStart && m.base.Load() == nil && !avoidable {
		return
	}
	attrs := []any{logkey.Duration, took, logkey.Reason, reason}
	if other := m.otherInstances(); other != "" {
		attrs = append(attrs, "otherwise", other)
		why += "; otherwise " + other
	}
	im.slowStart.Store(&why)
	m.report.warn("every message must start an instance, see docs/handlers/instances.md", attrs...)
}

// count adds a new snapshot's image to the memory budget and to the module's description.
func (im *images) count(s *snapshot) {
	im.m.engine.budget.AddImage(s.image.Cost(), im.m.cfg.Job)
	im.m.report.updateInfo(func(info *ModuleInfo) { info.Image = &ImageInfo{Size: s.image.Size(), Kept: s.image.Cost()} })
}

// addWarm gives the module its warm snapshot. If there are checks, messages get the snapshot only after the checks have
// passed. Only Module.Start calls addWarm.
func (im *images) addWarm(warm *snapshot, checks []capability.Premise) {
	im.count(warm)
	im.standby.Store(warm)
	if len(checks) > 0 {
		im.preconditions.Store(&preconditions{checks: checks, warm: warm})
		return
	}
	im.swap()
	if im.m.pool.hasOnlyCaller() { // no instance uses the cold snapshot, and later runs get the warm one
		im.free(im.standby.Swap(nil))
	}
}

func (im *images) swap() {
	im.swapping.Lock()
	defer im.swapping.Unlock()
	im.standby.Store(im.active.Swap(im.standby.Load()))
}

// confirmPreconditions is called before each run. If the checks are due, it runs them over the run's database connection,
// and chooses the warm or the cold snapshot. Concurrent runs do not wait for the checks.
func (im *images) confirmPreconditions(seat Seat) {
	p := im.preconditions.Load()
	if p == nil || seat == nil || nanotime() < p.due.Load() || !p.checking.TryLock() {
		return
	}
	defer p.checking.Unlock()
	p.due.Store(nanotime() + int64(confirmEvery))
	var err error
	for _, check := range p.checks {
		if err = check(seat); err != nil {
			break
		}
	}
	why := coldReason(im.m, err)
	if err != nil && !p.failing {
		warnOfCold(im.m, why)
	}
	p.failing = err != nil
	im.m.report.updateInfo(func(info *ModuleInfo) {
		if info.Warm != nil {
			info.Warm = new(*info.Warm)
			info.Warm.Refused = why
		}
	})
	if isWarm := im.current() == p.warm; isWarm == p.failing {
		im.swap()
		im.m.pool.closeAllIdle()
	}
}

// afterRun makes the checks due if a run has failed, because an outdated warm image may be the cause.
func (im *images) afterRun(end *abi.End) {
	p := im.preconditions.Load()
	if p != nil && end.Outcome.Kind != abi.Success && end.Outcome.Kind != abi.Delay {
		p.due.Store(0)
	}
}

// freeAll frees both snapshots. No instance may be left.
func (im *images) freeAll() {
	im.swapping.Lock()
	defer im.swapping.Unlock()
	im.free(im.active.Load())
	im.free(im.standby.Load())
}

// free frees the image of a snapshot, which may be nil.
func (im *images) free(s *snapshot) {
	if s != nil {
		im.m.engine.budget.RemoveImage(s.image.Cost())
		s.image.Free()
	}
}

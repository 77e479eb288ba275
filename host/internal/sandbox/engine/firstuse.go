package engine

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/profile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// watchedRuns is the number of a module's first runs whose stacks are sampled. Later runs pay nothing.
const watchedRuns = 8

// firstUse finds the work that each fresh instance of a script repeats. A host only looks at the stacks of a few runs. The
// commands can find more, because they may replay the author's message.
type firstUse struct {
	m     *Module
	begun atomic.Int64 // runs; it stops near watchedRuns

	mu    sync.Mutex // guards the sums of the watched runs that have succeeded
	runs  time.Duration
	cpu   time.Duration
	tally profile.Tally
}

// WatchedFirstUse returns what the stacks of the module's first runs have shown, or nil if there is little first use. file is the
// module's name in the remedy.
func (m *Module) WatchedFirstUse(file string) *firstuse.Finding { return m.firstUse.watched(file) }

// FirstUseOf is like WatchedFirstUse, but replays a successful run that had Input.Sample set. If that fails, it returns
// WatchedFirstUse.
func (m *Module) FirstUseOf(ctx context.Context, record *Record, took time.Duration, file string) *firstuse.Finding {
	f := &m.firstUse
	if !f.matters() {
		return nil
	}
	found, err := f.replay(ctx, record, took, file)
	if err != nil {
		m.engine.logger.Debug("the run cannot be replayed to measure its first use", logkey.Reason, coldReason(m, err))
		return f.watched(file)
	}
	return found
}

// matters reports whether messages find the memory of the start. In any other memory, moving work to the start gains nothing.
func (f *firstUse) matters() bool {
	warm := f.m.Info().Warm
	return !f.m.kind.SharesMemory && f.m.images.current() != nil && (warm == nil || warm.Refused != "")
}

// watch returns a probe for a run on the instance, or nil. The profiler would take a probe's work for that of the guest.
func (f *firstUse) watch(inst *instance) *profile.Probe {
	if f.begun.Load() >= watchedRuns || f.begun.Add(1) > watchedRuns || f.m.engine.profiles || !f.matters() {
		return nil
	}
	return inst.newProbe()
}

// add counts a watched run. The way of a failure says little about the usual message.
func (f *firstUse) add(p *profile.Probe, r *Result) {
	if r.End.Word() != abi.Success.String() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.runs++
	f.cpu += r.CPU
	f.tally.Add(&p.Tally)
}

func (f *firstUse) watched(file string) *firstuse.Finding {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.runs == 0 || !f.matters() {
		return nil
	}
	spent, largest := f.tally.Evident(f.cpu)
	return f.judge(spent/f.runs, f.cpu/f.runs, largest, file)
}

func (f *firstUse) judge(spent, run time.Duration, largest firstuse.Site, file string) *firstuse.Finding {
	m := f.m
	if m.Info().Warm != nil || mayBeWarm(m, m.images.current()) != nil {
		file = ""
	}
	largest.Cause = m.scrub.String(largest.Cause)
	largest.Place = m.scrub.String(largest.Place)
	return firstuse.Judge(spent, run, largest, file)
}

// replay compares a replay in fresh memory with a second one in the memory that the first has left. It changes no image.
func (f *firstUse) replay(ctx context.Context, record *Record, took time.Duration, file string) (*firstuse.Finding, error) {
	if record.Incomplete != "" {
		return nil, errors.New(record.Incomplete)
	}
	m := f.m
	idle, open := m.pool.enter()
	if !open {
		return nil, errUnloaded
	}
	defer m.pool.leave(idle, idle != nil)
	from := *m.images.current() // advance moves the clock of the snapshot
	s := samples.Of("the message", (*tape.Record)(record), took)
	w := &warmUp{m: m, cold: replayer{m: m, snap: &from}, clock: s.Began}
	defer w.close()
	var cpu time.Duration
	for range 2 { // the first replay also pays for the new instance
		r, err := w.cold.replay(ctx, s.Record(w.clock, m.cfg.Timeout))
		if err != nil || r.took < firstuse.Noticeable {
			return nil, err
		}
		cpu = r.took
	}
	if err := w.cold.open(); err != nil {
		return nil, err
	}
	inst := w.cold.inst
	var tallies [2]*profile.Tally
	for i := range tallies {
		if inst.probe = inst.newProbe(); inst.probe == nil {
			return nil, errors.New("the module cannot describe its stack")
		}
		tallies[i] = &inst.probe.Tally
		if err := w.advance(ctx, inst, &s); err != nil {
			return nil, err
		}
	}
	spent, largest := tallies[0].Beyond(tallies[1], cpu)
	return f.judge(spent, cpu, largest, file), nil
}

// newProbe gives the samples only a small part of the run's limits, so that they hardly make it fail.
func (i *instance) newProbe() *profile.Probe {
	cfg := &i.m.cfg
	limit := min(cfg.Timeout, cmp.Or(cfg.CPU, cfg.Timeout))
	return profile.NewProbe(i.mod, i.guest, min(limit/20, inquiryTime))
}

// probeAtYield passes a yield of mod to the probe of the run's instance, if it has one. An inner module has no stack to describe.
func (c *Call) probeAtYield(mod api.Module) {
	if inst := c.run.instance; inst != nil && inst.probe != nil && mod == inst.mod {
		inst.probe.Yield(func(describe api.Function, end time.Time) ([]uint64, error) { return c.inquire(inst, describe, end) })
	}
}

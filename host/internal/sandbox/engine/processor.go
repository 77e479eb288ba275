package engine

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/cpu"
)

// processor is the use of the processors by one piece of work: a message's run, a module's start, or a phase of a worker
// instance between messages. It measures that use, and makes the work take turns with other jobs after its first time slice.
// Only the goroutine that does the work may use a processor.
//
// Each wait should have a pause before it and a resume after it. The watchdog makes up for a missing resume. A missing pause
// does not falsify the measurement, but occupies a thread during the wait.
type processor struct {
	m     *Module // nil outside of begin and end; the other methods then do nothing
	meter cputime.Meter
	turn  cpu.Turn
	// lacksTurn is true if the work has given up its turn, and must wait for another before the guest goes on.
	lacksTurn bool

	// These fields are values of the meter.
	sliceBegan time.Duration
	limit      time.Duration // 0: none
	taken      time.Duration // what take has returned so far

	// account has the host's work for the calls of a customer's handler. It is nil before the first call, and for other handlers.
	account   *cputime.Account
	collected time.Duration // the part of the account that the meter has
}

// begin starts to measure. The same goroutine must call end.
func (p *processor) begin(m *Module, now time.Time) {
	p.m = m
	p.meter.Start(now)
}

// end returns the processor time that take has not returned. returned is true if the guest has ended by itself.
func (p *processor) end(returned bool) time.Duration {
	if p.meter.Running() {
		p.meter.Stop(clock.now())
	}
	p.collect()
	p.leaveTurns(returned)
	p.account = nil
	p.collected = 0
	p.m = nil
	p.limit = 0
	return p.take()
}

// leaveTurns lets the work begin with a new time slice, for which it needs no turn.
func (p *processor) leaveTurns(returned bool) {
	if p.turn.Joined() {
		p.m.engine.scheduler.Leave(&p.turn, returned)
	}
	p.lacksTurn = false
	p.sliceBegan = p.meter.Used()
}

// take returns the processor time that was measured since the previous call.
func (p *processor) take() time.Duration {
	more := p.meter.Used() - p.taken
	p.taken += more
	return more
}

// limitTo allows so much more processor time from now on.
func (p *processor) limitTo(more time.Duration) {
	p.resume()
	if p.meter.Running() {
		p.meter.Update(clock.now())
		p.limit = p.meter.Used() + more
	}
}

// pause is called before a wait.
func (p *processor) pause() {
	if p.meter.Running() {
		p.meter.Stop(clock.now())
		p.releaseTurn()
	}
}

// releaseTurn lets another run compute while this one may be blocked in the system.
func (p *processor) releaseTurn() {
	if p.turn.Joined() && !p.lacksTurn {
		p.m.engine.scheduler.Release(&p.turn)
		p.lacksTurn = true
	}
}

// resume is called after a wait.
func (p *processor) resume() {
	if p.m != nil && !p.meter.Running() {
		p.meter.Start(clock.now())
	}
}

// aside waits while another goroutine computes for this work, and counts the processor time that wait returns. The work keeps its turn.
func (p *processor) aside(wait func() time.Duration) {
	if p.meter.Running() {
		p.meter.Stop(clock.now())
		defer p.resume()
	}
	p.meter.Add(wait())
}

// openAccount returns the account for the host's work on the calls of a customer's handler, or nil for any other handler.
func (p *processor) openAccount() *cputime.Account {
	if p.account == nil && p.m != nil && p.m.cfg.Customer != "" {
		p.account = &cputime.Account{Limit: p.m.cfg.CPU}
	}
	return p.account
}

// collect adds to the meter what the account has got since the previous call.
func (p *processor) collect() {
	if p.account != nil {
		more := p.account.Used() - p.collected
		p.collected += more
		p.meter.Add(more)
	}
}

// overLimit reports whether the work has used more processor time than it may.
func (p *processor) overLimit(now time.Time) bool {
	p.collect()
	return p.limit > 0 && p.meter.Running() && p.meter.Exceeds(p.limit, now)
}

// share waits for a turn if the time slice is over, or if the work has given up its turn.
func (p *processor) share(now time.Time, s scope) {
	if !p.meter.Running() {
		return
	}
	p.meter.Tick(now)
	sliceOver := p.meter.AtMost(now)-p.sliceBegan >= timeSlice
	if !sliceOver && !p.lacksTurn {
		return
	}
	p.meter.Stop(now)
	request := cpu.Request{Job: p.m.turnsAs, Done: func() <-chan struct{} { return s.context().Done() }}
	if sliceOver {
		request.Computed = max(1, p.meter.Used()-p.sliceBegan)
		p.sliceBegan = p.meter.Used()
	}
	p.m.engine.scheduler.Await(&p.turn, request)
	p.lacksTurn = false
	p.resume()
}

// startKey is the key under which the context of Module.Start has that start's processor.
type startKey struct{}

// countForStart makes the work of a Call part of the Module.Start that ctx belongs to, if there is one.
func (c *Call) countForStart(ctx context.Context) {
	if p, ok := ctx.Value(startKey{}).(*processor); ok {
		c.run.processor = p
	}
}

// measureStart runs the steps of Module.Start, and reports their processor time.
func (m *Module) measureStart(ctx context.Context, start func(context.Context) error) (err error) {
	p := new(processor)
	p.begin(m, clock.now())
	defer func() {
		used := p.end(err == nil)
		m.startCPU.Add(int64(used))
		m.reportCPU(used)
	}()
	return start(context.WithValue(ctx, startKey{}, p))
}

// StartCPU returns the processor time that Start has used, whether or not it succeeded. It may be called after Close.
func (m *Module) StartCPU() time.Duration { return time.Duration(m.startCPU.Load()) }

// reportCPU reports processor time that belongs to no message.
func (m *Module) reportCPU(used time.Duration) {
	if m.cfg.OnCPU != nil && used > 0 {
		m.cfg.OnCPU(used)
	}
}

package engine

import (
	"errors"
	"math"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/bulk"
)

// computeID is the id of every call of "compute". These calls must not use up the ids of other calls, because journals
// contain those ids.
const computeID = 1

// computing is a run's state for the call "compute", with which scripts let the host hash, encrypt and compress. It
// implements bulk.Run.
type computing struct {
	*bulk.Worker
	c      *Call
	held   int
	answer []byte
}

func (p *computing) Yield() { p.c.run.watchdog.yield() }

func (p *computing) Aside(wait func() time.Duration) { p.c.run.processor.aside(wait) }

func (p *computing) Hold(total int) {
	switch r := &p.c.run; {
	case r.starting || total == p.held: // during a start, only the limit of the bulk.Worker applies
		return
	case total < p.held:
		r.calls.memory.dropBody(uint64(p.held - total))
	case !r.calls.memory.holdBody(uint64(total - p.held)):
		r.watchdog.abortHostFull()
	}
	p.held = total
}

// compute handles the call "compute", and returns the result of call_start. After an error, the answer is the error's text.
func compute(c *Call, request, body []byte) int32 {
	p := c.run.calls.computing
	if p == nil {
		p = &computing{c: c}
		p.Worker = bulk.New(p, int(min(c.run.m.cfg.Memory, math.MaxInt32)))
		c.run.calls.computing = p
	}
	p.answer = nil
	answer, err := p.Do(request, body)
	if errors.Is(err, bulk.ErrAbsent) {
		c.run.refusals.note(capability.Refusal{Class: capability.OverLimit, Why: err.Error()})
	}
	if err != nil {
		p.answer = []byte(err.Error())
		return abi.ErrMalformed
	}
	p.answer = answer
	return computeID
}

// fill returns the size of the answer. If the answer fits, the guest gets it and the host forgets it.
func (p *computing) fill(dst []byte) int32 {
	size := len(p.answer)
	if size <= len(dst) {
		copy(dst, p.answer)
		p.answer = nil
		p.Release()
	}
	return int32(size)
}

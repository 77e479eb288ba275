package engine

import (
	"math"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/bulk"
)

// computeID is the id of every call of "compute". It takes none of the other ids, because journals contain those.
const computeID = 1

// computing is the part of a run that belongs to the call "compute". It is the bulk.Run.
type computing struct {
	*bulk.Worker
	c      *Call
	held   int
	answer []byte
}

func (p *computing) Yield() { p.c.yield() }

func (p *computing) Hold(total int) {
	switch r := &p.c.run; {
	case r.starting || total == p.held: // a start has no account, only the Worker's limit
		return
	case total < p.held:
		r.account.dropBody(uint64(p.held - total))
	case !r.account.holdBody(uint64(total - p.held)):
		p.c.starve()
	}
	p.held = total
}

// compute returns the result of call_start. After an error, the answer is its text.
func (c *Call) compute(request, body []byte) int32 {
	p := c.run.computing
	if p == nil {
		p = &computing{c: c}
		p.Worker = bulk.New(p, int(min(c.run.m.cfg.Memory, math.MaxInt32)))
		c.run.computing = p
	}
	p.answer = nil
	answer, err := p.Do(request, body)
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

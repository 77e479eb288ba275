package engine

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
)

// premises decide whether messages get the warm image or the cold one. A migration can change that at any time.
type premises struct {
	all  []capability.Premise
	warm *snapshot
	due  atomic.Int64 // when they are asked again, as nanotime returns it

	asking sync.Mutex
	warned bool // guarded by asking
}

// confirmEvery is how long the answers count, unless a run fails.
const confirmEvery = 10 * time.Second

// adoptWarm gives the module its warm image. With premises, messages get it once those are confirmed.
func (m *Module) adoptWarm(warm *snapshot, all []capability.Premise) {
	m.engine.budget.AddImage(warm.image.Cost(), m.cfg.Job)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.info.Image = &ImageInfo{Size: warm.image.Size(), Kept: warm.image.Cost()}
	m.spare = warm
	if len(all) > 0 {
		m.premises.Store(&premises{all: all, warm: warm})
		return
	}
	m.snap, m.spare = m.spare, m.snap
	if m.running == 1 && len(m.idle) == 0 { // only Start has used the cold image
		m.freeImage(m.spare)
		m.spare = nil
	}
}

// freeImage releases the image of a snapshot, which may be nil.
func (m *Module) freeImage(s *snapshot) {
	if s != nil {
		m.engine.budget.RemoveImage(s.image.Cost())
		s.image.Free()
	}
}

// confirm precedes a run. If it is time, it asks at the run's seat. Other runs go on with the image that they had.
func (p *premises) confirm(m *Module, seat Seat) {
	if seat == nil || nanotime() < p.due.Load() || !p.asking.TryLock() {
		return
	}
	defer p.asking.Unlock()
	p.due.Store(nanotime() + int64(confirmEvery))
	var err error
	for _, holds := range p.all {
		if err = holds(seat); err != nil {
			break
		}
	}
	why := m.reasonOf(err)
	if err != nil && !p.warned {
		m.warnOfCold(why)
	}
	p.warned = err != nil
	if m.serve(p.warm, why) {
		m.closeIdle(math.MaxInt64, 0)
	}
}

// after follows a run. A premise that no longer holds may be why it has failed.
func (p *premises) after(end *abi.End) {
	if end.Outcome.Kind != abi.Success && end.Outcome.Kind != abi.Delay {
		p.due.Store(0)
	}
}

// serve chooses the warm image, or the cold one if there is a reason. It reports whether that is a change.
func (m *Module) serve(warm *snapshot, refused string) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.info.Warm != nil {
		m.info.Warm = new(*m.info.Warm) // callers of Info may have the former one
		m.info.Warm.Refused = refused
	}
	if m.closed || (m.snap == warm) == (refused == "") {
		return false
	}
	m.snap, m.spare = m.spare, m.snap
	return true
}

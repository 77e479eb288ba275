package canary

import (
	"context"
	"maps"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// A canary of 10 % may occupy a tenth of each thing that runs compete for. A tenth of 16 slots is 1.6: the canary then has
// at most 2 runs at once, and rests after long runs, so that it has 1.6 on average. That also works for a single connection.

// credit is for how long a canary's unused share is kept, so that it need not rest after each short run.
const credit = time.Second

// processors is how many runs can compute at once. The runtime takes a lock for that answer, so it is asked once.
var processors = sync.OnceValue(func() float64 { return float64(runtime.GOMAXPROCS(0)) })

// need is something that a run occupies.
type need struct {
	name  string
	share float64 // how many of them the canary may have on average
	cpu   bool    // the share is in processors, and only the run's processor time counts
}

// needs returns what a message's run occupies. The serving version's settings apply.
func (f feature) needs(a *stage.Attempt, c *Canary) (all []need) {
	if c.Rules.Percent == 100 || c.state(c.Rules) == accepted {
		return nil
	}
	add := func(name string, size float64, cpu bool) {
		if size > 0 {
			all = append(all, need{name, size * c.Rules.Percent / 100, cpu})
		}
	}
	add("queue "+a.Queue.Name, float64(a.Queue.Config().Concurrency), false)
	add("processors", processors(), true)
	add("handler", float64(a.Handler.Concurrency), false)
	if resource, _, _ := f.Resources.Of(a.Handler); resource != nil { // the transaction's stage reports the error
		add("resource", float64(resource.State().Size), false)
	}
	for _, l := range a.Handler.Limits {
		size := float64(l.Running) // 0 for a rate, of which the canary gets its share with the messages
		if l.CPU > 0 {
			size = l.CPU.Seconds() / l.Per.Seconds()
		}
		add(l.Pool+l.Name()+"="+l.Key.Of(a.Headers, a.Payload), size/float64(max(1, f.Hosts(a.Queue.Name))), l.CPU > 0)
	}
	return all
}

// share has what the canary's runs occupy on this host.
type share struct {
	first chan struct{} // is filled by the waiting message that is next
	freed chan struct{} // has room for one signal

	mu      sync.Mutex
	used    map[string]use // by need.name
	pruneAt int
}

type use struct {
	running int
	rested  time.Time // when the canary has made up for its earlier runs
}

func (s *share) init() {
	s.first = make(chan struct{}, 1)
	s.freed = make(chan struct{}, 1)
	s.used = map[string]use{}
}

// place is the part of the share that one message has.
type place struct {
	s     *share
	needs []need
	left  bool // s.mu guards it
}

// take returns a place, or nil. A drawn message can also run on the serving version, so it gets none while the canary rests,
// or while other messages wait.
func (s *share) take(needs []need, drawn bool) *place {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, n := range needs {
		u := s.used[n.name]
		full := !n.cpu && float64(u.running) >= math.Ceil(n.share)
		if full || (drawn && (now.Before(u.rested) || len(s.first) > 0)) {
			return nil
		}
	}
	if len(s.used) > s.pruneAt { // limits can have any number of keys
		maps.DeleteFunc(s.used, func(_ string, u use) bool { return u.running == 0 && now.Sub(u.rested) > credit })
		s.pruneAt = 2*len(s.used) + 100
	}
	for _, n := range needs {
		u := s.used[n.name]
		u.running++
		s.used[n.name] = u
	}
	return &place{s: s, needs: needs}
}

// await waits for a place. It returns nil if ctx ends first.
func (s *share) await(ctx context.Context, needs []need) *place {
	select {
	case s.first <- struct{}{}:
		defer func() { <-s.first }()
	case <-ctx.Done():
		return nil
	}
	for {
		if p := s.take(needs, false); p != nil {
			return p
		}
		select {
		case <-s.freed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *place) isIn(s *share) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p.s == s && !p.left
}

// charge lengthens the canary's rest for a run.
func (p *place) charge(took, cpu time.Duration) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	earliest := time.Now().Add(-took - credit)
	for _, n := range p.needs {
		spent := took
		if n.cpu {
			spent = cpu
		}
		u := p.s.used[n.name]
		if u.rested.Before(earliest) {
			u.rested = earliest
		}
		u.rested = u.rested.Add(time.Duration(min(float64(spent)/n.share, float64(longestWait))))
		p.s.used[n.name] = u
	}
}

// leave frees the place. Later calls do nothing.
func (p *place) leave() {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	if p.left {
		return
	}
	p.left = true
	for _, n := range p.needs {
		u := p.s.used[n.name]
		u.running--
		p.s.used[n.name] = u
	}
	chans.Ring(p.s.freed)
}

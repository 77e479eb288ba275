package swarm_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

var errLink = errors.New("the link to the broker has failed")

// recovery is how long after its last fault a host may still fail a request, or have an old copy of a list.
const recovery = 12 * time.Second

// link is the way from one process to the broker. It decides the fate of each call.
type link struct {
	onCut func()
	cut   chan struct{} // closed at the kill
	dead  chan struct{} // closed when onCut has returned

	mu       sync.Mutex
	random   *rand.Rand
	lifeLeft int // the number of the call at which the process is killed, or 0
	cutAt    time.Time
	storm    span
	loss     float64 // the share of the calls in a storm that fail
	deaf     span    // in which no send arrives, although other calls do
	troubles []span  // each with its recovery
}

func newLink(seed uint64) *link {
	return &link{cut: make(chan struct{}), dead: make(chan struct{}), random: rand.New(rand.NewPCG(seed, 0))}
}

// passage is what happens to a call.
type passage struct {
	lag               time.Duration
	arrives, answered bool
}

// next returns the passage of a call that begins now.
func (l *link) next() passage {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := passage{lag: time.Duration(l.random.ExpFloat64() * float64(2*time.Millisecond)), arrives: true, answered: true}
	if l.storm.from.IsZero() || !l.storm.has(time.Now()) {
		return f
	}
	f.lag *= 20
	if l.random.Float64() < l.loss {
		f.arrives, f.answered = l.random.IntN(3) > 0, false
	}
	return f
}

// lives counts a moment at which the process can be killed, and reports whether it goes on.
func (l *link) lives() bool {
	l.mu.Lock()
	dies := l.lifeLeft == 1
	if l.lifeLeft = max(0, l.lifeLeft-1); dies {
		l.cutAt = time.Now()
		close(l.cut)
	}
	l.mu.Unlock()
	if dies {
		l.onCut()
		close(l.dead)
	}
	if l.isCut() {
		<-l.dead // the process must not react before its disk is copied
		return false
	}
	return true
}

func (l *link) isCut() bool {
	select {
	case <-l.cut:
		return true
	default:
		return false
	}
}

// cutBy reports whether the process was killed at some time, or earlier.
func (l *link) cutBy(t time.Time) bool { return l.isCut() && !l.cutAt.After(t) }

// killAt kills the process at a later moment, just before or after a call.
func (l *link) killAt(moment int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isCut() {
		l.lifeLeft = moment
	}
}

// spare takes back a kill that has not happened yet.
func (l *link) spare() { l.killAt(0) }

// lose lets a share of the calls fail for a while.
func (l *link) lose(share float64, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.storm, l.loss = span{time.Now(), time.Now().Add(d)}, share
	l.troubles = append(l.troubles, span{l.storm.from, l.storm.until.Add(recovery)})
}

// loseSends lets all sends fail for a while. A proxy cannot tell them from other calls, so only the memory broker asks takesSends.
func (l *link) loseSends(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deaf = span{time.Now(), time.Now().Add(d)}
	l.troubles = append(l.troubles, span{l.deaf.from, l.deaf.until.Add(recovery)})
}

func (l *link) takesSends() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deaf.from.IsZero() || !l.deaf.has(time.Now())
}

// troubled reports whether a failure of the process at some time is excused.
func (l *link) troubled(at time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isCut() || slices.ContainsFunc(l.troubles, func(s span) bool { return s.has(at) })
}

// learnsBy returns when the process must know of a change that takes until due if nothing fails.
func (l *link) learnsBy(changed, due time.Time) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.troubles {
		if !s.from.After(due) && s.until.After(changed) && s.until.After(due) {
			due = s.until
		}
	}
	return due
}

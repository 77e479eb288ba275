package admit

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// A Cause is a pause or a limit that a person can lift before its messages are due. It must be comparable, because the room
// asks only once for all messages with equal causes. It outlives its message, so it must not refer to it or to its handler.
type Cause interface {
	// Lifted reports whether the pause has ended, or the limit was raised or removed. It must not block.
	Lifted() bool
}

// jobPause is a pause that an operator or the job's handler has asked for.
type jobPause struct {
	r    *Room
	gate *gate
}

func (p jobPause) left(now time.Time) time.Duration {
	return max(p.gate.paused(now), p.r.o.Paused(p.gate.job, now))
}

func (p jobPause) Lifted() bool { return p.left(time.Now()) == 0 }

// sharedLimit is one of a job's shared limits or budgets.
type sharedLimit struct {
	r     *Room
	job   string
	limit limit.Limit
}

func (s sharedLimit) Lifted() bool {
	h := s.r.o.Handler(s.job)
	old := s.limit
	return h != nil && !slices.ContainsFunc(h.Limits, func(l limit.Limit) bool {
		// A budget begins again with each new amount, even with a lower one.
		return l.Name() == old.Name() && l.Pool == old.Pool && l.CPU == old.CPU && l.Running <= old.Running && l.Starts <= old.Starts
	})
}

// ownLimits are a handler's concurrency and rate on this host.
type ownLimits struct {
	r           *Room
	job         string
	concurrency int
	rate        config.Rate
}

func (o ownLimits) Lifted() bool {
	h := o.r.o.Handler(o.job)
	if h == nil {
		return false
	}
	moreRuns := o.concurrency > 0 && (h.Concurrency == 0 || h.Concurrency > o.concurrency)
	moreStarts := o.rate.N > 0 && (h.Rate.N == 0 || float64(h.Rate.N)/h.Rate.Per.Seconds() > float64(o.rate.N)/o.rate.Per.Seconds())
	return moreRuns || moreStarts
}

// A Class sums up the reasons to wait by what would help. Its values are labels of a metric.
type Class string

// The classes.
const (
	ForHosts Class = "turn"   // the slots, or a handler's own concurrency or rate; more hosts would help
	ForLimit Class = "limit"  // an operator's shared limit or budget
	ForPlan  Class = "plan"   // a limit of a customer's plan
	ForPause Class = "paused" // a pause of a queue, a job or a customer
)

// Classes lists all classes.
var Classes = []Class{ForHosts, ForLimit, ForPlan, ForPause}

// CustomerPaused is the reason of a paused customer's messages. Its rule is one of Host.Early.
const CustomerPaused Reason = "customer-paused"

// Line names the messages of a job that wait for the same class of reasons.
type Line struct {
	Class    Class
	Job      string
	Customer string // the handler's, if it is within a plan
}

// lineOf returns the line of a message that waits as w says. Its Class is "" if the wait is not a backlog, such as that for a merge.
func lineOf(m *Message, w *Wait) Line {
	l := Line{Job: m.Handler.Job}
	planned := m.Handler.Plan != ""
	if planned {
		l.Customer = m.Handler.Customer
	}
	limited := w.Why == Limit || w.Why == Budget
	switch {
	case w.Why == Paused, w.Why == CustomerPaused:
		l.Class = ForPause
	case planned && (limited || (w.Why == Turn && m.gate.exhausted())):
		l.Class = ForPlan
	case limited:
		l.Class = ForLimit
	case w.Why == Turn:
		l.Class = ForHosts
	}
	return l
}

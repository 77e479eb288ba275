package quota

import (
	"cmp"
	"context"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Only a run shows whether a message sends. If its customer has no room, that run counts as interrupted, which costs no attempt,
// and the message does not run again until there is room. The customer's other messages go on, and so make room.

func (q *Quota) stage() stage.Stage {
	return stage.Stage{Place: stage.BeforeCommit, EarlyRule: q.rule, AfterRun: q.afterRun, Publish: q.flush, Settled: q.settled,
		Uses: func(a *stage.Attempt) bool { return a.Handler.Plan != "" || q.hasPlans() }}
}

// step is the messages of one job and generation, which probably all send if one does.
type step struct {
	job        string
	generation int
}

func stepOf(a *stage.Attempt) step {
	_, generation := senderOf(a.Headers)
	return step{a.Job, generation}
}

// room returns the bytes from which the runs of a generation may not send. It is an eighth to a half above the bound, and higher for
// each generation. With one number for all, a backlog of messages that all send could never be worked off.
func room(bound int64, generation int) int64 {
	return bound + bound/2 - 3*bound/4/int64(generation+2)
}

// rule makes a message wait that probably sends, while its customer has no room.
func (q *Quota) rule(_ context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
	h := a.Handler
	if h.Plan == "" {
		return nil, nil
	}
	s, bound := stepOf(a), q.Bound(h.Plan)
	// Without a margin, most runs that start at the first free byte would be in vain.
	margin := (room(bound, s.generation+1) - room(bound, s.generation)) / 4
	q.mu.Lock()
	defer q.mu.Unlock()
	sends := q.senders[s] || (a.Carry.Interruptions > 0 && len(h.Send) > 0) // a canary may send although the serving version cannot
	if !sends || q.waiting(h.Customer) < room(bound, s.generation)-margin {
		return nil, nil
	}
	q.noteStop(h.Customer, h.Plan)
	return nil, &admit.Wait{Why: admit.Limit, Own: true}
}

// flushes is what a run has sent at once. It is stored in Attempt.Notes.
type flushes struct {
	counted string // the latest batch, which comes again after an error
	refusal error
}

// flush admits the messages that a run sends at once. A later stage sends them.
func (q *Quota) flush(_ context.Context, a *stage.Attempt) error {
	if a.Batch == "" || !q.hasPlans() {
		return nil
	}
	f := stage.Note[flushes](&a.Notes)
	if f.counted == a.Batch {
		return nil
	}
	if f.refusal = q.admit(a, 0); f.refusal != nil {
		return stage.Refusal{Err: f.refusal}
	}
	f.counted = a.Batch
	if err := q.admitKeys(a); err != nil {
		return stage.Refusal{Err: err}
	}
	return nil
}

func (q *Quota) afterRun(a *stage.Attempt) {
	if !q.hasPlans() {
		return
	}
	var refusal error
	succeeded := stage.Succeeded(a.End().End)
	switch f := stage.Find[flushes](a.Notes); {
	case f != nil && f.refusal != nil && stage.Failed(a.Result.End) && a.End().Cause != abi.LeaseLost && a.End().Cause != abi.Cancelled:
		refusal = f.refusal
	case len(a.FollowUps) > 0 && succeeded:
		refusal = q.admit(a, sizeOf(a.Headers, len(a.Payload)))
	case len(a.FollowUps) > 0:
		refusal = q.admit(a, 0)
	}
	if refusal != nil {
		a.Fail(stage.SendFailed(abi.Interrupted, refusal.Error()))
	} else if err := q.admitKeys(a); err != nil {
		a.Fail(stage.SendFailed(abi.Limit, err.Error()))
	}
}

// admit marks and counts Attempt.FollowUps, unless their customer has no room for them. freed is the bytes that end with the run.
// The operator's own handlers are never refused, because one of their runs may send to many customers.
func (q *Quota) admit(a *stage.Attempt, freed int64) error {
	h, s := a.Handler, stepOf(a)
	growth := -freed
	for _, m := range a.FollowUps {
		m.Headers.Del(header) // handlers copy the headers of their own messages
		if h.Plan != "" {
			m.Headers.Set(header, h.Customer+" "+strconv.Itoa(s.generation+1))
		}
		growth += sizeOf(m.Headers, len(m.Payload))
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := q.waiting(h.Customer); h.Plan != "" && growth > 0 && n >= room(q.Bound(h.Plan), s.generation) {
		q.senders[s] = true
		return q.refuse(h.Customer, h.Plan, n)
	}
	for _, m := range a.FollowUps {
		job := a.Queue.Host.Queues[m.Queue].Config().Route(m.Job)
		if customer := q.holderOf(job, m.Headers); customer != "" {
			q.add(m.Queue, customer, sizeOf(m.Headers, len(m.Payload)), q.Bound(cmp.Or(h.Plan, q.site.Owners(job).Plan)))
		}
	}
	return nil
}

func (q *Quota) settled(a *stage.Attempt) {
	if !a.Finished || !q.hasPlans() {
		return
	}
	if customer := q.holderOf(a.Job, a.Headers); customer != "" {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.add(a.Queue.Name, customer, -sizeOf(a.Headers, len(a.Payload)), q.Bound(q.site.Owners(a.Job).Plan))
	}
}

package trees

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// This file finds the messages of a tree that only seem to wait, because no end of them is recorded.

// maxCohorts is how many cohorts one answer reads.
const maxCohorts = 100

// suspect names a waiting message in two readings of a tree.
type suspect struct {
	queue, id, parent, closes string
	attempts                  int
}

func (m *message) suspect() suspect { return suspect{m.Queue, m.ID, m.parent, m.closes, m.Attempts} }

// firstMessage returns what the kept results know of the message with a ticket, or nil.
func (t *Trees) firstMessage(ctx context.Context, q Query) (*message, error) {
	l := t.site.Lookup()
	label, err := l.Identify(ctx, resultstore.Ref{Queue: q.Queue, Job: q.Job, ID: q.ID, Ticket: q.Ticket})
	if label == nil {
		return nil, err
	}
	end, err := l.Kept(q.Queue).End(ctx, label.Ref)
	if err != nil || (end == nil && label.Sent.IsZero()) {
		return nil, err
	}
	row := ledger.Row{ID: q.ID, Queue: q.Queue, Job: t.handlerOf(q.Queue, q.Job), Name: q.Job,
		Finished: label.Sent, Customer: label.Customer}
	if end != nil && !end.Erased {
		row = end.Row
	}
	m := messageOf([]*ledger.Row{&row})
	if end != nil && end.Erased {
		m.customer, m.Began = q.Caller.Scope.OnlyCustomer(), end.Row.Finished.UTC()
		if m.endAs(Stopped, peers.ReasonErased); end.Late {
			m.State = Unknown
		}
	}
	return m, nil
}

func (m *message) endAs(state, reason string) { m.State, m.Reason, m.Ended = state, reason, m.Began }

// askCohorts ends the closing messages that were erased, and notes which others no broker has yet, and what they wait for.
func (t *Trees) askCohorts(ctx context.Context, caller api.Caller, all []*message) {
	asked := 0
	for _, m := range all {
		if m.State != Waiting || m.closes == "" || m.Attempts > 0 {
			continue
		}
		if asked++; asked > maxCohorts {
			m.unsent = true
			continue
		}
		c, err := t.cohorts.Cohort(ctx, m.closes)
		if c.Reason == cohort.ReasonErased && !c.Ended.IsZero() {
			m.endAs(Stopped, peers.ReasonErased)
		}
		m.unsent = !errors.Is(err, drivers.ErrNotFound) && (err != nil || t.cohorts.Unsent(ctx, c.Queue, cohort.ClosingID(m.closes)))
		if err == nil && sees(caller, c.Queue, t.handlerOf(c.Queue, c.Then), m.customer) {
			m.Queue, m.Job, m.waitsFor = c.Queue, c.Then, awaitedBy(c)
		}
	}
}

// awaitedBy returns what the closing message of a cohort waits for, or "" if the cohort has ended.
func awaitedBy(c cohort.Status) string {
	switch {
	case !c.Ended.IsZero() || c.Reason != "":
		return ""
	case c.Hold && c.Dead > 0 && c.Waiting == 0:
		return ForDeadLetters
	}
	return ForMembers
}

// goneOf returns the waiting messages that no broker and no host has.
func (t *Trees) goneOf(ctx context.Context, mark string, all []*message) map[suspect]bool {
	suspects := map[peers.Sought][]suspect{}
	var sought []peers.Sought
	for _, m := range all {
		if m.State != Waiting || m.unsent || (m.ID == "" && mark == "") {
			continue
		}
		s := peers.Sought{Queue: m.Queue, ID: m.ID, Tree: mark, Since: m.Began}
		if suspects[s] == nil {
			sought = append(sought, s)
		}
		suspects[s] = append(suspects[s], m.suspect())
	}
	gone := map[suspect]bool{}
	for _, s := range t.site.Lookup().Gone(ctx, sought...) {
		for _, one := range suspects[s] {
			gone[one] = true
		}
	}
	return gone
}

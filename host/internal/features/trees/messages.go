package trees

import (
	"cmp"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// This file turns the runs of a tree into its messages.

// The states of a message.
const (
	Waiting   = "waiting"
	Running   = "running"
	Succeeded = "succeeded"
	Dead      = "dead"
	Rejected  = "rejected"
	Stopped   = string(abi.Cancelled)
	Merged    = ledger.Merged
	Unknown   = "unknown" // it has ended, but no host knows how
)

// Message is a message of a tree. ID, Queue and Job are "" if it has not run, and its parent's run has only counted it.
type Message struct {
	ID       string    `json:"id"`
	Queue    string    `json:"queue"`
	Job      string    `json:"job"` // as the message names it
	State    string    `json:"state"`
	Attempts int       `json:"attempts"`
	Error    string    `json:"error,omitempty"`  // of its last run, unless that has succeeded
	Reason   string    `json:"reason,omitempty"` // "erased" or "gone", if no run has made it cancelled or unknown
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended,omitzero"`
}

// message is a Message with its relations, or stands for several that are only counted.
type message struct {
	Message
	count             int
	handler, customer string
	parent            string // an id
	cohort, closes    string // the ids of cohorts
	links             []*ledger.Links
	// sender is set if only its parent's run knows of the message, and has not noted its job.
	sender *message
	unsent bool // its cohort still has it, or has not counted it yet
	// waitsFor is as in a Group.
	waitsFor string
}

func (m *message) unfinished() bool { return m.State == Waiting || m.State == Running }

// failed also counts a message that waits for a retry.
func (m *message) failed() bool {
	return m.State == Dead || m.State == Rejected || (m.unfinished() && m.Error != "")
}

func (m *message) visibleTo(c api.Caller) bool {
	if m.sender != nil {
		return m.sender.visibleTo(c)
	}
	return sees(c, m.Queue, m.handler, m.customer)
}

// stateOf returns the state of a message after a row. The row of an unfinished message has no settlement.
func stateOf(r ledger.Row) string {
	switch {
	case r.Settlement == "" && r.Outcome == string(worker.WhyRunning):
		return Running
	case r.Settlement == ledger.Acked && (r.Outcome == Stopped || r.Outcome == Merged):
		return r.Outcome
	case r.Settlement == ledger.Acked:
		return Succeeded
	case r.Settlement == ledger.DeadLettered:
		return Dead
	case r.Settlement == ledger.Rejected:
		return Rejected
	}
	return Waiting
}

// inOrder compares the rows of a message. Attempts come before times, because the clocks of hosts may disagree. A host still holds a
// message for a moment after its run, so the run has the last word. A canary's failed run never has it, even if the next run ends at the
// same time.
func inOrder(a, b *ledger.Row) int {
	ended := func(r *ledger.Row) int {
		if r.Settlement == ledger.FellBack {
			return -1
		}
		return min(1, len(r.Settlement))
	}
	return cmp.Or(cmp.Compare(a.Attempt, b.Attempt), ended(a)-ended(b), a.Finished.Compare(b.Finished))
}

// messagesOf returns a message for each id, the earliest first.
func messagesOf(rows []ledger.Row) (all []*message) {
	type name struct{ queue, job, id string }
	byName := make(map[name][]*ledger.Row, len(rows))
	for i := range rows {
		n := name{rows[i].Queue, rows[i].Job, rows[i].ID}
		byName[n] = append(byName[n], &rows[i])
	}
	for _, runs := range byName {
		slices.SortFunc(runs, inOrder)
		all = append(all, messageOf(runs))
	}
	slices.SortFunc(all, func(a, b *message) int { return cmp.Or(a.Began.Compare(b.Began), cmp.Compare(a.ID, b.ID)) })
	return all
}

func messageOf(runs []*ledger.Row) *message {
	last := runs[len(runs)-1]
	m := &message{count: 1, handler: last.Job, Message: Message{ID: last.ID, Queue: last.Queue, State: stateOf(*last), Attempts: last.Attempt,
		Began: cmp.Or(runs[0].Started, runs[0].Finished).UTC()}}
	if !m.unfinished() {
		m.Ended = last.Finished.UTC()
	}
	for _, r := range runs {
		m.Job, m.customer = cmp.Or(r.Name, m.Job, r.Job), cmp.Or(r.Customer, m.customer)
		if r.Settlement != "" {
			m.Error = ""
		}
		if r.Settlement == ledger.Retried || r.Settlement == ledger.DeadLettered || r.Settlement == ledger.Rejected {
			m.Error = r.Error
		}
		if l := r.Links; l != nil {
			m.links = append(m.links, l)
			m.cohort, m.closes = cmp.Or(l.Cohort, m.cohort), cmp.Or(l.Closes, m.closes)
			if l.Parent != nil {
				m.parent = l.Parent.ID
			}
		}
	}
	return m
}

// withUnrun adds the messages that runs have sent, and that have no run yet.
func withUnrun(all []*message, handlerOf func(queue, job string) string) []*message {
	ids, closed, children := map[string]bool{}, map[string]bool{}, map[string]int{}
	for _, m := range all {
		ids[m.ID], closed[m.closes] = true, true
		children[m.parent]++
	}
	for _, m := range all {
		unrun := func(shown Message, count int) *message {
			shown.State, shown.Began = Waiting, cmp.Or(m.Ended, m.Began)
			all = append(all, &message{Message: shown, count: count, customer: m.customer, parent: m.ID, sender: m})
			children[m.ID] += count
			return all[len(all)-1]
		}
		named, opened, counted := m.sent()
		for _, l := range named {
			if !ids[l.ID] {
				one := unrun(Message{ID: l.ID, Queue: l.Queue, Job: l.Job}, 1)
				one.handler, one.sender = handlerOf(l.Queue, l.Job), nil
			}
		}
		for _, id := range opened {
			if !closed[id] && !ids[cohort.ClosingID(id)] { // a message that a host only holds does not say what it closes
				unrun(Message{}, 1).closes = id
			}
		}
		if left := len(named) + len(opened) + counted - children[m.ID]; left > 0 {
			unrun(Message{}, left)
		}
	}
	return all
}

// sent returns what the runs of a message have sent: the follow-up messages that they have named, the cohorts that they have
// opened, and how many more of both. A run that was repeated has sent the same ids again.
func (m *message) sent() (named []ledger.Link, opened []string, counted int) {
	if !slices.ContainsFunc(m.links, func(l *ledger.Links) bool { return len(l.FollowUps)+len(l.Opened) > 0 }) {
		return nil, nil, 0
	}
	seen, more := map[string]bool{}, map[string]int{}
	for _, l := range m.links {
		last := ""
		for _, id := range l.Opened {
			if last = id; !seen[id] {
				seen[id], opened = true, append(opened, id)
			}
		}
		for _, f := range l.FollowUps {
			if last = f.ID; !seen[f.ID] && !f.Duplicate {
				seen[f.ID], named = true, append(named, f)
			}
		}
		more[last] = max(more[last], l.More)
	}
	for _, n := range more {
		counted += n
	}
	return named, opened, counted
}

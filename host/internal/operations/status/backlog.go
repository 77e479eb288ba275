package status

import (
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// backlogProblems lists the messages that have waited long at this host, or clearly will.
func (h *Host) backlogProblems() (all []problems.Problem) {
	for queue := range h.intakes {
		for _, b := range h.Worker.Backlogs(queue, h.Peers.Of(queue).Size()) {
			all = append(all, ofBacklog(queue, b))
		}
	}
	return all
}

func ofBacklog(queue string, b worker.Backlog) problems.Problem {
	what, remedy, severity := "a free slot", "add hosts, or raise the queue's concurrency", problems.Ticket
	switch {
	case b.Class == admit.ForPlan:
		what, remedy, severity = "a limit of their plan", "a larger plan would help", problems.Note
	case b.Class == admit.ForLimit:
		what, remedy = "a shared limit", "raise it if you can, because more hosts do not help"
	case b.Job != "":
		what, remedy = "their turn", "add hosts, or raise the handler's concurrency or rate, or the queue's concurrency"
	}
	p := problems.New(problems.Backlog, queue, b.Job, "messages wait for "+what, b.Since.UTC()) // the same problem, however long the wait is
	if b.Overdue {
		p.Text += ", and some have waited for 15 minutes; " + remedy
	} else {
		p.Text += ", and some will wait for more than 15 minutes; " + remedy
	}
	if b.Overdue && b.Class == admit.ForHosts && b.Customer == "" {
		severity = problems.Page
	}
	p.Severity = severity
	p.Owner = b.Customer
	p.Count = b.Waiting
	return p
}

package status

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func TestSeverityOfBacklogs(t *testing.T) {
	for line, want := range map[admit.Line][2]problems.Severity{
		{Class: admit.ForHosts}:                             {problems.Ticket, problems.Page},
		{Class: admit.ForHosts, Job: "j"}:                   {problems.Ticket, problems.Page},
		{Class: admit.ForHosts, Job: "j", Customer: "acme"}: {problems.Ticket, problems.Ticket},
		{Class: admit.ForLimit, Job: "j"}:                   {problems.Ticket, problems.Ticket},
		{Class: admit.ForPlan, Job: "j", Customer: "acme"}:  {problems.Note, problems.Note},
	} {
		early := ofBacklog("q", worker.Backlog{Line: line, Waiting: 9})
		late := ofBacklog("q", worker.Backlog{Line: line, Waiting: 1, Overdue: true})
		checktest.Same(t, early.Text+": the severities", [2]problems.Severity{early.Severity, late.Severity}, want)
		checktest.Same(t, "the later id", late.ID, early.ID)
		checktest.Same(t, "the owner", late.Owner, line.Customer)
	}
}

package problems

import (
	"fmt"
	"slices"
	"time"
)

// Fold returns a list for people. It leaves out the problems for which a summary stands, so that customers' scripts cannot bury
// the operator's own problems.
func Fold(all []Problem) []Problem {
	if !slices.ContainsFunc(all, IsSummary) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), HasOwner)
}

// HasOwner reports whether a customer's handler causes a problem.
func HasOwner(p Problem) bool { return p.Owner != "" }

// IsSummary reports whether a problem is the one that WithSummary adds.
func IsSummary(p Problem) bool { return p.ID == summary(p.Kind).ID }

// summary returns the same problem, whatever the numbers are.
func summary(kind ProblemKind) Problem { return New(kind, "", "", "customers' handlers", time.Time{}) }

// WithSummary returns a sorted list with one more problem, which stands for all that have an Owner, if there are any. Its kind is
// Starting if all of them have that kind, because a slow start is not a failure.
func WithSummary(sorted []Problem) []Problem {
	jobs, customers := map[string]bool{}, map[string]bool{}
	kind, what, severity := Starting, "slow starts", Note
	for _, p := range sorted {
		if p.Owner == "" {
			continue
		}
		if p.Job != "" {
			jobs[p.Job] = true
		}
		if Rated(p).Severity != Note {
			severity = Ticket
		}
		customers[p.Owner] = true
		switch {
		case p.Kind == Starting:
		case what != "failures" && (p.Kind == Paused || p.Kind == Backlog || p.Kind == Full):
			kind, what = Scripts, "waiting messages"
		default:
			kind, what = Scripts, "failures"
		}
	}
	if len(customers) == 0 {
		return sorted
	}
	all := summary(kind)
	if len(jobs) > 0 {
		what += " in " + counted(len(jobs), "handler")
	}
	all.Severity = severity
	all.Text = fmt.Sprintf("%s of %s; to see them: guesthand status --all, or --customer NAME", what, counted(len(customers), "customer"))
	return ByUrgency(append(slices.Clip(sorted), all))
}

func counted(n int, word string) string {
	if n != 1 {
		word += "s"
	}
	return fmt.Sprintf("%d %s", n, word)
}

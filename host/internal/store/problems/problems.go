// Package problems describes what a person should look at, and puts the most urgent first.
package problems

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// Problem is something that a person should look at. Count is how many messages or runs it concerns, and First is
// when it began.
type Problem struct {
	Kind ProblemKind `json:"kind"`
	// Severity is that of the kind, unless the case is milder or worse. With an Owner, it is never Page.
	Severity Severity `json:"severity"`
	// Workers are the hosts that have the problem; none if it is at the broker.
	Workers []string `json:"workers,omitempty"`
	causes.Cause
	// Loaded is when the version Digest began to serve on this host; zero if that is not known.
	Loaded time.Time `json:"loaded"`
	// Owner is the customer whose handler causes the problem. It is "" if the problem is the operator's.
	Owner string `json:"owner,omitempty"`
	// Missing is true for the kind QueueFault if the host waits for a part of the queue that has vanished.
	Missing bool `json:"missing,omitempty"`
	// Past is true if an operator can acknowledge the problem, because it reports what has happened and not what lasts. Last then
	// says when it last happened.
	Past bool `json:"past,omitempty"`
}

// New returns a problem that is not about dead letters.
func New(kind ProblemKind, queue, job, text string, since time.Time) Problem {
	return Problem{Kind: kind, Severity: kind.severity(), Cause: causes.Cause{ID: causes.ID(queue, job, string(kind)+text), Queue: queue, Job: job,
		Text: text, First: since, Customers: []causes.Customer{}}}
}

// Rated returns p with its final severity. Older hosts report none.
func Rated(p Problem) Problem {
	if p.Severity.rank() < 0 {
		p.Severity = p.Kind.severity()
	}
	if p.Owner != "" && p.Severity == Page {
		p.Severity = Ticket
	}
	return p
}

// OfExcess returns a host's note for each plan whose customers have more of something than it allows.
func OfExcess(host, what string, customers map[string][]string) (all []Problem) {
	const named = 10
	for plan, names := range customers {
		slices.Sort(names)
		text := fmt.Sprintf("these customers keep more %s than plan %s allows, and get no new ones: %s", what, plan,
			strings.Join(names[:min(named, len(names))], ", "))
		if len(names) > named {
			text += fmt.Sprintf(" and %d more", len(names)-named)
		}
		p := New(Excess, "", "", text, time.Time{})
		p.Workers = []string{host}
		all = append(all, p)
	}
	return all
}

// ByUrgency sorts problems. If several hosts have the same problem, it is listed once.
func ByUrgency(all []Problem) []Problem {
	list, places := make([]Problem, 0, len(all)), map[string]int{}
	for _, p := range all {
		p = Rated(p)
		i, twice := places[p.ID]
		if !twice || p.Workers == nil {
			places[p.ID] = len(list)
			list = append(list, p)
			continue
		}
		same := &list[i]
		same.Workers = slices.Sorted(slices.Values(slices.Concat(same.Workers, p.Workers)))
		if p.Kind == Stuck || p.Kind == Backlog { // all hosts count the same messages
			same.Count = max(same.Count, p.Count)
		} else {
			same.Count += p.Count
		}
		if p.Severity.AtLeast(same.Severity) {
			same.Severity = p.Severity
		}
		same.Past = same.Past || p.Past
		if p.Last.After(same.Last) {
			same.Last = p.Last
		}
		if same.First.IsZero() || !p.First.IsZero() && p.First.Before(same.First) {
			same.First = p.First
		}
	}
	slices.SortFunc(list, func(a, b Problem) int {
		return cmp.Or(a.Severity.rank()-b.Severity.rank(), a.Kind.rank()-b.Kind.rank(), b.Count-a.Count, b.Last.Compare(a.Last),
			strings.Compare(a.ID, b.ID))
	})
	return list
}

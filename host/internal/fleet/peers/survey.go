package peers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Survey is what all hosts reported at one time.
type Survey struct {
	ask.Gathered[Report]
	Rates map[string]float64 // runs a second since the survey before, by queue
	Older []problems.Problem // the hosts that are too old for something

	taken  time.Time
	splits []problems.Problem
}

// Take asks the other hosts for their full reports. own has this host's report, and is empty if the caller is not a
// host.
func Take(ctx context.Context, others ask.Peers, own ...Report) *Survey {
	all, err := reports(ctx, others, ask.Question{Report: true, Problems: true}, own...)
	if err != nil {
		all.Silent = append(all.Silent, err.Error())
	}
	return &Survey{Gathered: all, Rates: map[string]float64{}, taken: time.Now(), splits: splitProblems(ctx, others, all.Items)}
}

// Follow sets the rates, from what the hosts have run since an earlier survey. A silent host keeps the handlers and totals of
// that survey if it is recent, so that the sums of all hosts do not drop.
func (s *Survey) Follow(earlier *Survey) {
	recent := s.taken.Sub(earlier.taken) <= lazy.OutdatedAfter
	for _, old := range earlier.Items {
		for i := range s.Items {
			switch r := &s.Items[i]; {
			case !r.Is(old.Worker, old.Started):
			case r.Silent && recent:
				r.keepJobsOf(&old)
			case !r.Silent && !old.Silent:
				s.addRates(r, &old)
			}
		}
	}
}

func (r *Report) keepJobsOf(old *Report) {
	if len(r.Handlers) > 0 { // an older host announces them
		return
	}
	r.Handlers = old.Handlers
	for i, q := range r.Queues {
		r.Queues[i].Jobs = old.Queue(q.Queue).Jobs
	}
}

func (s *Survey) addRates(r, old *Report) {
	passed := r.Now.Sub(old.Now)
	if passed <= 0 || passed > lazy.OutdatedAfter {
		return
	}
	for _, q := range r.Queues {
		s.Rates[q.Queue] += float64(Ended(q)-Ended(old.Queue(q.Queue))) / passed.Seconds()
	}
}

// Problems lists the problems that other hosts reported, the hosts that did not answer, and the jobs whose versions differ.
func (s *Survey) Problems() (all []problems.Problem) {
	for _, text := range s.Silent {
		all = append(all, problems.New(problems.HostAway, "", "", "cannot ask "+text, time.Time{}))
	}
	for _, r := range s.Items {
		if r.Silent {
			all = append(all, problems.New(problems.HostAway, "", "", "host "+r.Worker+" does not answer", time.Time{}))
		}
		for _, p := range r.Problems {
			if p.Kind == problems.Restored && p.Severity == "" && !p.First.IsZero() { // an older host has that time from the broker too
				p.Past, p.Last = true, p.First
			}
			p.First = r.Here(p.First)
			all = append(all, p)
		}
	}
	return slices.Concat(all, s.splits, s.Older)
}

// Notes lists the notes that other hosts reported.
func (s *Survey) Notes() (all []problems.Problem) {
	for _, r := range s.Items {
		all = append(all, r.Notes...)
	}
	return all
}

// Hosts asks the other hosts for their status. own has this host's report, and is empty if the caller is not a host.
func Hosts(ctx context.Context, others ask.Peers, own ...Report) (list ask.Gathered[HostStatus], err error) {
	all, err := reports(ctx, others, ask.Question{Report: true}, own...)
	list.Silent = all.Silent
	for _, r := range all.Items {
		list.Items = append(list.Items, r.HostStatus)
		if r.Silent {
			list.Silent = append(list.Silent, r.Worker)
		}
	}
	return list, err
}

// reports asks the other hosts for their reports, and compares them. Silent has only the brokers whose hosts could not
// be asked.
func reports(ctx context.Context, others ask.Peers, q ask.Question, own ...Report) (all ask.Gathered[Report], err error) {
	answers, errs := others.Ask(ctx, q)
	all.Silent = ask.Unasked(errs)
	all.Items = own
	for _, a := range answers {
		r, err := ReportOf(a)
		if err != nil {
			return all, fmt.Errorf("the answer of host %s: %w", a.Name, err)
		}
		all.Items = append(all.Items, r)
	}
	compareHosts(all.Items)
	slices.SortFunc(all.Items, func(a, b Report) int {
		return cmp.Or(cmp.Compare(a.Worker, b.Worker), a.Started.Compare(b.Started))
	})
	return all, nil
}

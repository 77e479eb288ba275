package host

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/worker"
)

// ProblemKind says what is wrong.
type ProblemKind string

// The kinds of problems.
const (
	NoHost     ProblemKind = "no-host"    // no host runs on the data directory
	HostAway   ProblemKind = "host"       // another host does not answer
	BrokerAway ProblemKind = "broker"     // a broker does not answer
	Stuck      ProblemKind = "stuck"      // a broker answers, but messages do not get on
	Broken     ProblemKind = "handler"    // the newest module of a job cannot be used
	NoHandler  ProblemKind = "no-handler" // messages wait for a job that has no handler
	Failing    ProblemKind = "failing"    // all recent runs of a job failed, and their messages wait for a retry
	DeadLetter ProblemKind = "dead"       // dead letters with one cause
	Paused     ProblemKind = "paused"     // a person paused a queue or job, without an end
)

// Problem is something that a person should look at. Count is how many messages or runs it concerns, and First is
// when it began.
type Problem struct {
	Kind ProblemKind `json:"kind"`
	// Workers are the hosts that have the problem; none if it is at the broker.
	Workers []string `json:"workers,omitempty"`
	causes.Cause
	// Loaded is when the version Digest began to serve on this host; zero if that is not known.
	Loaded time.Time `json:"loaded"`
}

// problem returns a problem that is not about dead letters.
func problem(kind ProblemKind, queue, job, text string, since time.Time) Problem {
	return Problem{Kind: kind, Cause: causes.Cause{ID: causes.ID(queue, job, string(kind)+text), Queue: queue, Job: job,
		Text: text, First: since, Customers: []causes.Customer{}}}
}

// Problems implements Service.
func (o *Operations) Problems(ctx context.Context) ([]Problem, error) {
	queues, err := o.Queues(ctx)
	if err != nil {
		return nil, err
	}
	all := []Problem{problem(NoHost, "", "", "no host is running on "+o.config().Data, time.Time{})}
	all = slices.Concat(all, queueProblems(queues, nil), o.survey(ctx).problems())
	for _, q := range queues {
		if q.Dead == 0 {
			continue
		}
		list, err := o.Causes(ctx, q.Queue)
		if err != nil {
			return nil, err
		}
		all = append(all, deadProblems(list)...)
	}
	return byUrgency(all), nil
}

// Problems implements Service.
func (h *Host) Problems(ctx context.Context) ([]Problem, error) {
	others := h.survey(ctx)
	h.states.expire()
	queues, away := h.brokerStates(ctx)
	if err := h.indexDead(ctx, queues, true); err != nil {
		return nil, err
	}
	list := h.problems(queues, away, others)
	return list, h.addBeginnings(ctx, list)
}

// problems returns the problems of all hosts, and the causes of the dead letters that were read so far.
func (h *Host) problems(queues []QueueStatus, away map[string]error, others *survey) []Problem {
	list := slices.Concat(queueProblems(queues, away), h.ownProblems(away), others.problems())
	for _, q := range queues {
		list = append(list, h.deadProblems(q)...)
	}
	return byUrgency(list)
}

// byUrgency sorts problems. If several hosts have the same problem, it is listed once.
func byUrgency(all []Problem) []Problem {
	list, places := make([]Problem, 0, len(all)), map[string]int{}
	for _, p := range all {
		i, twice := places[p.ID]
		if !twice || p.Workers == nil {
			places[p.ID] = len(list)
			list = append(list, p)
			continue
		}
		same := &list[i]
		same.Workers = slices.Sorted(slices.Values(slices.Concat(same.Workers, p.Workers)))
		if p.Kind == Stuck { // all hosts count the same messages
			same.Count = max(same.Count, p.Count)
		} else {
			same.Count += p.Count
		}
		if same.First.IsZero() || !p.First.IsZero() && p.First.Before(same.First) {
			same.First = p.First
		}
	}
	// What stops messages now comes before dead letters, which may have a thousand causes.
	order := []ProblemKind{NoHost, BrokerAway, HostAway, Stuck, Broken, Failing, NoHandler, DeadLetter, Paused}
	slices.SortFunc(list, func(a, b Problem) int {
		return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), b.Count-a.Count, strings.Compare(a.ID, b.ID))
	})
	return list
}

// problems lists the problems that other hosts reported, and the hosts that did not answer.
func (s *survey) problems() (all []Problem) {
	for _, text := range s.Silent {
		all = append(all, problem(HostAway, "", "", "cannot ask "+text, time.Time{}))
	}
	for _, r := range s.Items {
		if r.Silent {
			all = append(all, problem(HostAway, "", "", "host "+r.Worker+" does not answer", time.Time{}))
		}
		for _, p := range r.Problems {
			p.First = r.here(p.First)
			all = append(all, p)
		}
	}
	return all
}

// queueProblems lists the pauses of all hosts that have no end, and a queue of each broker that cannot count its
// messages, unless the broker is known to be away.
func queueProblems(queues []QueueStatus, away map[string]error) (all []Problem) {
	listed := map[string]bool{}
	for _, q := range queues {
		if q.Error != "" && !listed[q.Broker] && away[q.Broker] == nil {
			listed[q.Broker] = true
			all = append(all, problem(BrokerAway, q.Queue, "", fmt.Sprintf("broker %s: %s", q.Broker, q.Error), time.Time{}))
		}
		for _, p := range q.Pauses {
			if p.Until.IsZero() && !p.ByHandler && !p.Here {
				paused := problem(Paused, q.Queue, p.Job, "paused until someone resumes it", p.Since)
				if q.Paused { // brokers do not count by job
					paused.Count = q.Depth
				}
				all = append(all, paused)
			}
		}
	}
	return all
}

func deadProblems(list []causes.Cause) []Problem {
	all := make([]Problem, len(list))
	for i, c := range list {
		all[i] = Problem{Kind: DeadLetter, Cause: c}
	}
	return all
}

// deadProblems lists the causes of a queue's dead letters. Letters whose causes are not known are one problem.
func (h *Host) deadProblems(q QueueStatus) []Problem {
	if q.Dead == 0 || q.Error != "" {
		return nil
	}
	known := h.dead[q.Queue].known.Load()
	all := deadProblems(known.causes)
	text := "the host is still reading these dead letters"
	switch {
	case !h.worker.QueueInfo(q.Queue).Caps.BrowseDead:
		text = "this broker cannot list its dead letters by cause"
	case known.err != nil:
		text = "cannot read the dead letters: " + known.err.Error()
	case known.letters >= q.Dead, known.complete && known.letters > 0:
		return all
	}
	rest := problem(DeadLetter, q.Queue, "", text, time.Time{})
	rest.Count = max(0, q.Dead-known.letters)
	return append(all, rest)
}

// addBeginnings sets when the causes of dead letters began, and when the versions began to serve that ran then.
func (h *Host) addBeginnings(ctx context.Context, problems []Problem) error {
	if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Kind == DeadLetter }) {
		return nil
	}
	origins, err := h.ledger.Origins(ctx)
	if err != nil {
		return err
	}
	versions := map[string][]ledger.Version{"": nil} // by job
	for i := range problems {
		p := &problems[i]
		addOrigin(&p.Cause, origins)
		if _, read := versions[p.Job]; !read {
			if versions[p.Job], err = h.ledger.Versions(ctx, p.Job); err != nil {
				return err
			}
		}
		for _, v := range versions[p.Job] {
			if v.Digest == p.Digest && !v.Loaded.After(p.First) {
				p.Loaded = v.Loaded
			}
		}
	}
	return nil
}

// ownProblems lists what only this host can know. away has the errors of the brokers that did not answer.
func (h *Host) ownProblems(away map[string]error) []Problem {
	all := slices.Concat(h.handlerProblems(), h.stuckProblems(away))
	for broker, err := range away {
		all = append(all, problem(BrokerAway, "", "", fmt.Sprintf("broker %s: %v", broker, err), time.Time{}))
	}
	for queue := range h.Config().Queues {
		for _, p := range h.worker.Pauses.Of(queue) {
			if p.Here && p.Until.IsZero() {
				all = append(all, problem(Paused, queue, p.Job, "paused with --here until someone resumes it", p.Since))
			}
		}
	}
	for i := range all {
		all[i].Workers = []string{h.name}
	}
	return all
}

// A job is failing if its last failingRuns runs failed, the last of them less than failingFor ago.
const (
	failingRuns = 10
	failingFor  = 15 * time.Minute
)

// handlerProblems lists jobs that are failing, modules that cannot be used, and jobs whose messages wait for a module.
func (h *Host) handlerProblems() (all []Problem) {
	waiting := h.unhandled()
	for _, s := range h.plugins.Status() {
		f, _ := h.worker.LastFailure(s.Job)
		if f.Retried >= failingRuns && time.Since(f.At) < failingFor {
			p := problem(Failing, "", s.Job, "", f.Since.UTC()) // the same problem, whatever the latest error is
			p.Text, _, _ = strings.Cut(cmp.Or(f.Text, "its runs fail"), "\n")
			p.Count = f.Retried
			all = append(all, p)
		}
		w := waiting[s.Job]
		delete(waiting, s.Job) // it has a module, which may still be loading
		if s.Error == "" {
			continue
		}
		text := "its module cannot be used: " + s.Error
		if s.State == plugindir.Ready {
			text = "its new version cannot be used, so the old one stays: " + s.Error
		}
		p := problem(Broken, "", s.Job, text, time.Time{})
		if at, ok := h.refused.Load(s.Job); ok {
			p.First = at.(time.Time)
		}
		if w != nil {
			p.Count = w.Count
		}
		all = append(all, p)
	}
	for _, p := range waiting {
		all = append(all, *p)
	}
	return all
}

// unhandled returns a problem for each job that has no handler here, although a queue or a message needs it.
func (h *Host) unhandled() map[string]*Problem {
	missing := map[string]*Problem{}
	served := map[string]bool{}
	add := func(queue, job string) *Problem {
		if _, asked := served[job]; !asked {
			if served[job] = h.worker.HasHandler(job); !served[job] {
				missing[job] = new(problem(NoHandler, queue, job, "there is no module for it in the plug-in directory", time.Time{}))
			}
		}
		return missing[job]
	}
	for name, q := range h.Config().Queues {
		if q.Handler != "" {
			add(name, q.Handler)
		}
	}
	_, held := h.worker.Held(ledger.Filter{})
	for _, w := range held {
		if w.Why == worker.WhyRunning {
			continue
		}
		if p := add(w.Queue, w.Job); p != nil {
			p.Count++
			if p.First.IsZero() || w.Since.Before(p.First) {
				p.First = w.Since
			}
		}
	}
	return missing
}

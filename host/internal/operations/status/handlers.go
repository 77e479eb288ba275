package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/health"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// A job is failing if its last failingRuns runs failed, the last of them less than failingFor ago.
const (
	failingRuns = 10
	failingFor  = 15 * time.Minute
)

// ofHandlers lists jobs that are failing or in trouble, modules that cannot be used, and jobs whose messages wait for a
// module. refused returns when the newest module of a job was refused.
func ofHandlers(wk *worker.Worker, refused func(job string) time.Time, owners ownership.Owners) (all []problems.Problem) {
	waiting := unhandled(wk)
	for _, s := range wk.Plugins.Status() {
		f, _ := wk.LastFailure(s.Job)
		if f.Retried >= failingRuns && time.Since(f.At) < failingFor {
			p := problems.New(problems.Failing, "", s.Job, "", f.Since.UTC()) // the same problem, whatever the latest error is
			p.Text, _, _ = strings.Cut(cmp.Or(f.Text, "its runs fail"), "\n")
			p.Count = f.Retried
			all = append(all, p)
		}
		all = append(all, troubles(wk, s.Job)...)
		w := waiting[s.Job]
		delete(waiting, s.Job) // it has a module, which may still be loading
		if s.Error == "" {
			continue
		}
		text := "its module cannot be used: " + s.Error
		if s.State == plugindir.Ready {
			text = "its new version cannot be used, so the old one stays: " + s.Error
		}
		p := problems.New(problems.Broken, "", s.Job, text, refused(s.Job))
		if s.State == plugindir.Ready {
			p.Severity = problems.Ticket
		}
		if s.OwnFault {
			p.Owner = owners(s.Job).Customer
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

// troubles lists what is wrong with the runs of a job's current version, although they do not fail.
func troubles(wk *worker.Worker, job string) (all []problems.Problem) {
	plugin, _ := wk.Plugins.Acquire(job)
	if plugin == nil {
		return nil
	}
	defer plugin.Release()
	var found []health.Trouble
	if !plugin.Idle() {
		found = plugin.Module().Troubles()
	}
	for _, t := range found {
		kind := problems.Refused
		if t.CutOff {
			kind = problems.Interrupted
		} else if t.Starting {
			kind = problems.Starting
		}
		p := problems.New(kind, "", job, t.What, t.First) // the same problem, whatever the latest cause is
		p.Text += ": " + t.Cause
		p.Count = t.Count
		p.Last, p.Past = t.Last, kind == problems.Refused
		all = append(all, p)
	}
	for _, d := range vet.Unscheduled(wk.Config(), plugin.Handler(), plugin.Program()) {
		text := "its periodic job " + d.Name + " has no schedule, so it never runs; guesthand check prints one"
		all = append(all, problems.New(problems.Unscheduled, "", job, text, time.Time{}))
	}
	for _, text := range vet.LackingPackages(plugin.Handler(), plugin.Program()) {
		all = append(all, problems.New(problems.Lacking, "", job, text, time.Time{}))
	}
	if text, losesData := vet.Rehearsal(plugin.Handler(), plugin.Program()); losesData {
		all = append(all, problems.New(problems.Rehearsal, "", job, text, time.Time{}))
	}
	return all
}

// notes lists what this host advises, although nothing is wrong yet.
func (h *Host) notes() []problems.Problem {
	const named = 10
	var jobs []string
	var advice string
	for job := range h.Worker.Plugins.Jobs() {
		if plugin, _ := h.Worker.Plugins.Acquire(job); plugin != nil {
			if text, isProblem := vet.Rehearsal(plugin.Handler(), plugin.Program()); text != "" && !isProblem {
				jobs, advice = append(jobs, job), text
			}
			plugin.Release()
		}
	}
	if len(jobs) == 0 {
		return h.Features().Notes()
	}
	slices.Sort(jobs)
	if len(jobs) > named {
		jobs = append(jobs[:named], fmt.Sprintf("and %d more", len(jobs)-named))
	}
	// Older commands, and scripts, would count a note of a new kind as a problem.
	p := problems.New(problems.Pending, "", "", strings.Join(jobs, ", ")+": "+advice, time.Time{})
	p.Workers = []string{h.Name()}
	return append(h.Features().Notes(), p)
}

// nameless describes the messages of a queue that name no job, with the remedies.
func nameless(q config.Queue) string {
	if q.JobFrom != "" {
		return fmt.Sprintf("messages name no job at %s; correct job_from under [queues.%s], or set handler there to run all messages", q.JobFrom, q.Name)
	}
	return fmt.Sprintf("messages name no job; under [queues.%s], set handler to run all messages, or job_from to read the job from "+
		"their payload or a header; or send them with the header %s", q.Name, abi.HeaderJob)
}

// unhandled returns a problem for each job that has no handler here, although a queue or a message needs it.
func unhandled(wk *worker.Worker) map[string]*problems.Problem {
	missing := map[string]*problems.Problem{}
	served := map[string]bool{}
	add := func(queue, job string) *problems.Problem {
		if job == "" { // the remedy is a key of the queue, so each queue has its own problem
			key := "/" + queue
			if missing[key] == nil {
				missing[key] = new(problems.New(problems.NoHandler, queue, "", nameless(wk.Config().Queues[queue]), time.Time{}))
			}
			return missing[key]
		}
		if _, asked := served[job]; !asked {
			withheld := wk.Withheld != nil && wk.Withheld(job) // that is a problem of its own, which a deploy must not cover up
			if served[job] = withheld || wk.HasHandler(job); !served[job] {
				missing[job] = new(problems.New(problems.NoHandler, queue, job, "there is no module for it in the plug-in directory", time.Time{}))
			}
		}
		return missing[job]
	}
	for name, q := range wk.Config().Queues {
		if q.Handler != "" {
			add(name, q.Handler)
		}
	}
	_, held := wk.Held(ledger.Filter{})
	for _, w := range held {
		if w.Why == worker.WhyRunning {
			continue
		}
		if p := add(w.Queue, w.Job); p != nil {
			p.Owner = sender(wk.Config(), p, w)
			p.Count++
			if p.First.IsZero() || w.Since.Before(p.First) {
				p.First = w.Since
			}
		}
	}
	return missing
}

// sender returns the owner of a problem that gets one more message without a handler. If all these messages are of one customer, that
// customer has no script yet. A missing handler of the operator soon has the messages of several.
func sender(c *config.Config, p *problems.Problem, w worker.Waiting) string {
	if len(c.Plans) == 0 || c.Queues[w.Queue].Handler != "" || p.Count > 0 && p.Owner != w.Customer {
		return ""
	}
	return w.Customer
}

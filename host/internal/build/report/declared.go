package report

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
)

// AddDeclared adds what the started program has said about itself. If the program has named its queues, that replaces the
// guesses from its text.
func (r *Report) AddDeclared(p declared.Program) {
	served := p.Of(declared.Serves)
	if len(served) > 0 {
		r.Obstacles = slices.DeleteFunc(r.Obstacles, func(o Obstacle) bool { return o.UntilStarted })
		r.Jobs = slices.DeleteFunc(r.Jobs, func(j Job) bool { return j.UntilStarted })
	}
	for _, d := range served {
		if !r.has("queues." + d.Queue) {
			r.Suggest("brokers.local", `driver = "embedded"`)
			r.Suggest("queues."+d.Queue, `broker = "local"`)
		}
		r.Suggest("queues."+d.Queue, `handler = "$JOB"`)
		isListed := slices.ContainsFunc(r.Jobs, func(j Job) bool { return j.Queue == d.Queue })
		if !isListed && len(p.Of(declared.Job)) == 0 { // the program takes every job of the queue
			r.AddJob(Job{Name: "*", Queue: d.Queue})
		}
	}
	for _, d := range p.Of(declared.Sends) {
		if !r.has("queues." + d.Queue) {
			r.Suggest("brokers.local", `driver = "embedded"`)
			r.Suggest("queues."+d.Queue, `broker = "local"`)
		}
		r.AllowSends(d.Queue)
	}
	r.SuggestSchedules(p.Of(declared.Periodic), nil)
	for _, d := range p.Of(declared.Lacks) {
		r.AddLacking(d.Name, d.Note)
	}
}

// AddLacking notes an installed package that one of the author's files imports in vain, and whose error that file catches.
func (r *Report) AddLacking(name, file string) {
	d := declared.Declaration{Kind: declared.Lacks, Name: name, Note: file}
	r.lacking = add(r.lacking, d)
	r.AddObstacle(Obstacle{Where: file, What: "it cannot import " + name + ", which needs machine code, and goes on without it",
		Remedy: "replace the package; if no job needs it, add " + declared.Quote(name) + " to optional_packages"})
}

// Lacking returns the packages of AddLacking.
func (r *Report) Lacking() declared.Program { return r.lacking }

var notInQueueName = lazy.Regexp(`[^a-z0-9_-]`)

// SuggestLambda suggests a queue for a function that was written for AWS Lambda.
func (r *Report) SuggestLambda(job string) {
	queue := "queues." + notInQueueName.ReplaceAllString(strings.ToLower(cmp.Or(job, "job")), "-")
	r.Suggest("brokers.aws", `driver = "sqs"`, `region = "REGION"`)
	r.Suggest(queue, `broker = "aws"`, `handler = "$JOB"`, `sqs = { queue = "NAME" }`,
		"retry = { max_attempts = 5 } # the maxReceiveCount")
	r.Suggest(Handler, "# Each message is an event of its own, so messages that were one batch run at the same time.",
		"concurrency = 1 # on each host; raise it to the function's reserved concurrency, or remove it if there is none",
		"# limits = [{ running = 1 }] # the same for all hosts together", `timeout = "30s" # the function's Timeout`)
}

// AllowSends adds queues to the handler's key send, unless Suggest has set that key.
func (r *Report) AllowSends(queues ...string) { r.sends = add(r.sends, queues...) }

// SuggestSchedules suggests a schedule for each periodic job. taken has the names of the schedules that exist.
func (r *Report) SuggestSchedules(periodic declared.Program, taken []string) {
	for _, d := range periodic {
		name := d.ScheduleName()
		for n := 2; slices.Contains(taken, name) || r.has("schedules."+name); n++ {
			d := d
			d.Name += "-" + strconv.Itoa(n)
			name = d.ScheduleName()
		}
		r.Suggest("schedules."+name, d.Schedule()...)
	}
}

func (r *Report) has(name string) bool {
	return slices.ContainsFunc(r.tables, func(t table) bool { return t.name == name })
}

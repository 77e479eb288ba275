package setup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// additionsHeading introduces the tables that a started program needs, and that the configuration lacks.
const additionsHeading = "the program needs these lines in the configuration:\n"

// A worker instance may start a second server or its scheduler after its first server. So the check waits until the instance has
// declared nothing new for quietTime, but at most for maxQuietTimes of these periods.
const (
	quietTime     = time.Second
	maxQuietTimes = 10
)

// checkProgram compares what a started module has declared with the configuration.
func checkProgram(ctx context.Context, c *config.Config, d *plugindir.Directory, s plugindir.Status) []Finding {
	plugin, _ := d.Acquire(s.Job)
	if plugin == nil {
		return nil
	}
	defer plugin.Release()
	p := plugin.Program()
	mayGrow := len(p) > len(p.Of(declared.Lacks)) && s.Instances == engine.Worker
	for i := 0; mayGrow && i < maxQuietTimes && ctx.Err() == nil; i++ {
		time.Sleep(quietTime)
		before := len(p)
		p = plugin.Program()
		mayGrow = len(p) > before
	}
	return programFindings(c, plugin.Handler(), s.File, p)
}

func programFindings(c *config.Config, h *config.Handler, file string, p declared.Program) (fs []Finding) {
	add := func(level, format string, args ...any) {
		fs = append(fs, Finding{"plugin", file, level, fmt.Sprintf(format, args...)})
	}
	queues := valuesOf(p.Of(declared.Serves), func(d declared.Declaration) string { return d.Queue })
	if len(queues) > 0 {
		add("ok", "the program works on the queues %s", strings.Join(queues, ", "))
	}
	if jobs := valuesOf(p.Of(declared.Job), func(d declared.Declaration) string { return d.Job }); len(jobs) > 0 {
		add("ok", "the program has the jobs %s", strings.Join(jobs, ", "))
	}

	var additions report.Report
	_, hasDefault := c.Queues["default"]
	servesDefault := hasDefault && len(queues) == 1 // a program with one queue also takes the messages of that one
	for _, d := range p.Of(declared.Serves) {
		if _, exists := c.Queues[d.Queue]; !exists && !servesDefault {
			add("warning", "the program works on the queue %s, but there is no [queues.%[1]s], so those jobs do not run here", d.Queue)
			additions.Suggest("queues."+d.Queue, append(queueLines(c, h.Job, d), `handler = "$JOB"`)...)
		}
	}
	for _, d := range p.Of(declared.Sends) {
		if slices.ContainsFunc(h.Send, func(place string) bool { return strings.Split(place, "/")[0] == d.Queue }) {
			continue
		}
		add("warning", "the program may enqueue jobs in %s, but its send does not list that queue", d.Queue)
		if _, exists := c.Queues[d.Queue]; !exists {
			additions.Suggest("queues."+d.Queue, queueLines(c, h.Job, d)...)
		}
		additions.AllowSends(append(slices.Clone(h.Send), d.Queue)...)
	}
	for _, text := range vet.LackingPackages(h, p) {
		add("error", "%s", text)
	}
	if text, losesData := vet.Rehearsal(h, p); losesData {
		add("error", "%s", text)
	} else if text != "" {
		add("warning", "%s", text)
	}
	unscheduled := vet.Unscheduled(c, h, p)
	for _, d := range unscheduled {
		add("error", "the periodic job %s has no schedule, so it never runs; add one, or name the job in scheduled_elsewhere", d.Name)
	}
	additions.SuggestSchedules(unscheduled, slices.Collect(maps.Keys(c.Schedules)))
	if text := additions.Config(h.Job); text != "" {
		add("warning", "%s", additionsHeading+strings.TrimSuffix(text, "\n"))
	}
	return fs
}

func valuesOf(p declared.Program, value func(declared.Declaration) string) (values []string) {
	for _, d := range p {
		values = append(values, value(d))
	}
	slices.Sort(values)
	return slices.Compact(values)
}

// nameKeys has, for each driver that reads Celery's messages, the key that sets a queue's name on the broker.
var nameKeys = map[string]string{"rabbitmq": "queue", "redis": "list"}

// queueLines describes a missing queue like one that the handler already has, or else like any other queue.
func queueLines(c *config.Config, job string, d declared.Declaration) []string {
	names := slices.Sorted(maps.Keys(c.Queues))
	like := config.Queue{Broker: "NAME"}
	if len(names) > 0 {
		own := slices.IndexFunc(names, func(name string) bool { return c.Queues[name].Handler == job })
		like = c.Queues[names[max(0, own)]]
	}
	lines := []string{"broker = " + declared.Quote(like.Broker)}
	if like.Handler != job || like.Format == "" {
		return lines
	}
	lines = append(lines, "format = "+declared.Quote(like.Format))
	if like.Results != "" {
		lines = append(lines, "results = "+declared.Quote(like.Results))
	}
	driver := c.Brokers[like.Broker].Driver
	if name := cmp.Or(d.Name, d.Queue); name != d.Queue {
		lines = append(lines, fmt.Sprintf("%s = { %s = %s }", driver, nameKeys[driver], declared.Quote(name)))
	}
	return lines
}

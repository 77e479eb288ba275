package vet

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/config"
)

// Reach returns warnings about limited tokens and handlers that reach more than their entries seem to say. handlers
// are the loaded ones, by job.
func Reach(c *config.Config, handlers map[string]config.Handler) (warnings []string) {
	all := maps.Clone(c.Handlers) // also those without a module yet
	maps.Copy(all, handlers)
	jobs := slices.Sorted(maps.Keys(all))
	for _, name := range slices.Sorted(maps.Keys(c.Admin.Tokens)) {
		warnings = append(warnings, tokenReach(c, name, jobs)...)
	}
	for _, job := range jobs {
		open := openQueues(c, all[job].Send)
		if len(open) == 0 || len(jobs) == 1 || all[job].Plan != "" { // in a plan, a whole queue stands for the customer's own handlers
			continue
		}
		others := slices.DeleteFunc(slices.Clone(jobs), func(other string) bool { return other == job })
		warnings = append(warnings, fmt.Sprintf("handler %s can run every other handler%s, because its send has %s",
			job, examples(others), remedy(open)))
	}
	return warnings
}

func tokenReach(c *config.Config, name string, jobs []string) (warnings []string) {
	t := c.Admin.Tokens[name]
	if open := openQueues(c, t.Queues); len(open) > 0 {
		verb := "covers the messages of"
		if slices.Contains(t.Roles, "send") {
			verb = "can run"
		}
		warnings = append(warnings, fmt.Sprintf("[admin.tokens.%s] %s every handler%s, because it has %s",
			name, verb, examples(jobs), remedy(open)))
	}
	if place, handler := celeryTask(c, t); place != "" && slices.Contains(t.Roles, "send") {
		warnings = append(warnings, fmt.Sprintf("[admin.tokens.%s] can start every Celery task of the handler %s, not only %s; "+
			"build the tasks that it must not start as another handler", name, handler, place))
	}
	if !slices.Contains(t.Roles, "deploy") {
		return warnings
	}
	if len(t.Plans) > 0 { // it replaces only handlers of its plans, whatever their queues
		if t.Customer == "" && slices.ContainsFunc(t.Queues, func(place string) bool { return strings.HasSuffix(place, "/*") }) {
			warnings = append(warnings, fmt.Sprintf(`[admin.tokens.%s] can replace the handlers of all customers of its plans, and so read their `+
				`secrets; add customer = "NAME", or customer = "*" if that is meant`, name))
		}
		return warnings
	}
	for _, place := range t.Queues {
		_, job, named := strings.Cut(place, "/")
		if others := queuesBeyond(c, t, job); named && len(others) > 0 {
			warnings = append(warnings, fmt.Sprintf("[admin.tokens.%s] can replace the handler %s, which also runs for %s; "+
				"list other jobs with serves there, or add the job of that queue to the token", name, job, queueNames(others)))
		}
	}
	return warnings
}

// celeryTask returns the first entry of a token that is a Celery task, and its handler. The token must also list that handler,
// whose messages select their task by a header.
func celeryTask(c *config.Config, t config.Token) (place, handler string) {
	for _, place := range t.Queues {
		queue, job, named := strings.Cut(place, "/")
		if q := c.Queues[queue]; named && q.Format == "celery" && q.Route(job) != job {
			return place, q.Route(job)
		}
	}
	return "", ""
}

// openQueues returns the entries that are whole queues in which a message can name any handler.
func openQueues(c *config.Config, places []string) (open []string) {
	for _, place := range places {
		if q, whole := c.Queues[place]; whole && q.Handlers() == nil {
			open = append(open, place)
		}
	}
	return open
}

// queuesBeyond returns the queues for which a job's handler can run, although the token does not have it there.
func queuesBeyond(c *config.Config, t config.Token, job string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		q := c.Queues[name]
		runs := q.Handlers() == nil || slices.Contains(q.Handlers(), job)
		if runs && !slices.Contains(t.Queues, name) && !slices.Contains(t.Queues, name+"/"+job) {
			names = append(names, name)
		}
	}
	return names
}

func remedy(open []string) string {
	return fmt.Sprintf(`all of %s, where a message can name any job; write "%s/JOB", or add serves = ["JOB"] under [queues.%[2]s]`,
		queueNames(open), open[0])
}

func queueNames(names []string) string {
	if len(names) == 1 {
		return "queue " + names[0]
	}
	return "the queues " + strings.Join(names, ", ")
}

// maxExamples is the number of jobs that a warning names.
const maxExamples = 3

func examples(jobs []string) string {
	if len(jobs) == 0 {
		return ""
	}
	return " (such as " + strings.Join(jobs[:min(len(jobs), maxExamples)], ", ") + ")"
}

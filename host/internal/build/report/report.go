// Package report collects what `build` learns about a project: its jobs, their obstacles, and the
// configuration that they need.
package report

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/build/limits"
)

// Report holds the jobs and obstacles of one build. Its methods ignore repeated entries. They are not safe for concurrent use.
type Report struct {
	Jobs      []Job      `json:"jobs,omitempty"`
	Obstacles []Obstacle `json:"obstacles,omitempty"`

	tables []table
	limits []string
}

// Job is a task, a processor or a worker of the project.
type Job struct {
	Name  string `json:"name"`
	Queue string `json:"queue,omitempty"`
	Where string `json:"where,omitempty"` // FILE or FILE:LINE
}

// Obstacle is something in the project that does not work in a handler.
type Obstacle struct {
	What   string   `json:"what"`
	Remedy string   `json:"remedy"`
	Where  string   `json:"where,omitempty"` // FILE:LINE, or a package
	Jobs   []string `json:"jobs,omitempty"`  // the jobs that it affects, if they are known
	Fatal  bool     `json:"fatal,omitempty"` // the build fails
}

// Handler stands for the table of the handler that is being built.
const Handler = "handlers.JOB"

type table struct {
	name  string
	lines []string
}

type key struct{}

// With returns a context that has a new report.
func With(ctx context.Context) (context.Context, *Report) {
	r := &Report{}
	return context.WithValue(ctx, key{}, r), r
}

// From returns the context's report. Without one, it returns a report that is never printed.
func From(ctx context.Context) *Report {
	if r, ok := ctx.Value(key{}).(*Report); ok {
		return r
	}
	return &Report{}
}

// AddJob notes a job.
func (r *Report) AddJob(j Job) { r.Jobs = add(r.Jobs, j) }

// AddObstacle notes an obstacle. If the report has it already, it only adds the jobs.
func (r *Report) AddObstacle(o Obstacle) {
	i := slices.IndexFunc(r.Obstacles, func(old Obstacle) bool { return old.What == o.What && old.Where == o.Where })
	if i < 0 {
		o.Jobs = slices.Clone(o.Jobs)
		r.Obstacles = append(r.Obstacles, o)
		return
	}
	old := &r.Obstacles[i]
	old.Jobs = add(old.Jobs, o.Jobs...)
	old.Fatal = old.Fatal || o.Fatal
}

// Suggest adds lines of TOML to a table of the configuration, such as "queues.mail" or Handler. "" is the top level.
// In a line, "$JOB" with its quotes stands for the handler's name.
func (r *Report) Suggest(name string, lines ...string) { r.tables = extend(r.tables, name, lines) }

// SetLimits notes the limits that the handler must raise, as lines of TOML.
func (r *Report) SetLimits(lines []string) { r.limits = lines }

// Err returns an error if an obstacle is fatal.
func (r *Report) Err() error {
	for _, o := range r.Obstacles {
		if o.Fatal {
			return fmt.Errorf("the module cannot be built: %s", o.What)
		}
	}
	return nil
}

// Config returns the configuration for a handler of this name, or "". A measured limit replaces a suggested one.
func (r *Report) Config(handler string) string {
	tables := []table{{}} // the top level comes first
	if len(r.limits) > 0 {
		tables = extend(tables, Handler, r.limits)
	}
	for _, t := range r.tables {
		tables = extend(tables, t.name, t.lines)
	}
	var b strings.Builder
	for _, t := range tables {
		if t.name != "" {
			fmt.Fprintf(&b, "\n[%s]\n", strings.Replace(t.name, Handler, limits.Table(handler), 1))
		}
		for _, line := range t.lines {
			b.WriteString(strings.ReplaceAll(line, `"$JOB"`, fmt.Sprintf("%q", handler)) + "\n")
		}
	}
	return strings.TrimPrefix(b.String(), "\n")
}

// Text returns the report for people, or "" if it is empty.
func (r *Report) Text(handler string) string {
	var b strings.Builder
	if len(r.Jobs) > 0 {
		fmt.Fprintf(&b, "jobs (%d):\n", len(r.Jobs))
		for _, j := range r.Jobs {
			fmt.Fprintf(&b, "  %s%s%s\n", j.Name, unlessEmpty(", queue %s", j.Queue), unlessEmpty(" (%s)", j.Where))
		}
		b.WriteString("\n")
	}
	if len(r.Obstacles) > 0 {
		fmt.Fprintf(&b, "obstacles (%d):\n", len(r.Obstacles))
		for _, o := range r.Obstacles {
			b.WriteString(o.text())
		}
		b.WriteString("\n")
	}
	heading := "a configuration to start from:\n"
	if len(r.tables) == 0 {
		heading = limits.Heading
	} else if len(r.limits) > 0 {
		heading = "a configuration to start from, with the limits that the module needs:\n"
	}
	return b.String() + unlessEmpty(heading+"\n%s\n", r.Config(handler))
}

func (o Obstacle) text() string {
	affects := strings.Join(o.Jobs, ", ")
	if o.Fatal {
		affects = "the whole build"
	}
	return "  " + unlessEmpty("%s: ", o.Where) + o.What + "\n" +
		unlessEmpty("    affects: %s\n", affects) + unlessEmpty("    remedy: %s\n", o.Remedy)
}

func unlessEmpty(format, s string) string {
	if s == "" {
		return ""
	}
	return fmt.Sprintf(format, s)
}

func add[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}

// extend adds lines to a table. TOML allows each key once, so the first line of a key stays.
func extend(tables []table, name string, lines []string) []table {
	i := slices.IndexFunc(tables, func(t table) bool { return t.name == name })
	if i < 0 {
		i = len(tables)
		tables = append(tables, table{name: name})
	}
	for _, line := range lines {
		if !slices.ContainsFunc(tables[i].lines, func(old string) bool { return keyOf(old) == keyOf(line) }) {
			tables[i].lines = append(tables[i].lines, line)
		}
	}
	return tables
}

func keyOf(line string) string {
	name, _, _ := strings.Cut(line, "=")
	return strings.TrimSpace(name)
}

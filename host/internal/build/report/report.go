// Package report collects what `build` learns about a project: its jobs, their obstacles, and the
// configuration that they need.
package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/build/limits"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
)

// Report holds what one build has found. The zero value is an empty report. The methods ignore repeated entries, and are not
// safe for concurrent use.
type Report struct {
	Jobs      []Job      `json:"jobs,omitempty"`
	Obstacles []Obstacle `json:"obstacles,omitempty"`
	Parts     []Part     `json:"parts,omitempty"` // the largest first
	// Mistakes has the errors of a compiler, if a fatal obstacle only quotes them.
	Mistakes []Mistake `json:"-"`

	tables  []table
	limits  []string
	sends   []string
	lacking declared.Program
}

// Mistake is one cause of a failed build, for an editor. Lines and columns count from 1, and are 0 if they are not known.
type Mistake struct {
	File    string `json:"file"` // "" if the cause has no place
	Line    int    `json:"line"`
	Column  int    `json:"column"`
	Message string `json:"message"`
}

// Job is a task, a processor or a worker of the project.
type Job struct {
	Name  string `json:"name"`
	Queue string `json:"queue,omitempty"`
	Where string `json:"where,omitempty"` // where the job is defined, as FILE or FILE:LINE
	// UntilStarted is true for an incomplete guess, which AddDeclared replaces.
	UntilStarted bool `json:"-"`
}

// Obstacle is something in the project that does not work in a handler.
type Obstacle struct {
	What   string   `json:"what"`
	Remedy string   `json:"remedy"`
	Where  string   `json:"where,omitempty"` // where the obstacle is: FILE:LINE, or a package's name
	Jobs   []string `json:"jobs,omitempty"`  // the jobs that the obstacle affects, if they are known
	Fatal  bool     `json:"fatal,omitempty"` // whether the obstacle makes the build fail
	// UntilStarted is true if only the program's text does not show something, which AddDeclared then learns.
	UntilStarted bool `json:"-"`
}

// Handler is a placeholder for the name of the handler's own table. Config replaces it with the real name.
const Handler = "handlers.JOB"

type table struct {
	name  string
	lines []string
}

// AddJob adds a job, unless the report has the same job already.
func (r *Report) AddJob(j Job) { r.Jobs = add(r.Jobs, j) }

// AddObstacle adds an obstacle. If the report has an obstacle with the same text and place, AddObstacle merges the affected
// jobs and the flag Fatal into that obstacle.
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

// Suggest adds lines of TOML to a table of the suggested configuration, such as "queues.mail" or Handler. The name "" means
// the top level of the file. In a line, "$JOB" with its quotes stands for the handler's name.
func (r *Report) Suggest(name string, lines ...string) { r.tables = extend(r.tables, name, lines) }

// Merge adds the jobs, the obstacles and the suggested configuration of another report.
func (r *Report) Merge(other Report) {
	r.Jobs = add(r.Jobs, other.Jobs...)
	r.Parts = add(r.Parts, other.Parts...)
	r.Mistakes = add(r.Mistakes, other.Mistakes...)
	r.AllowSends(other.sends...)
	r.lacking = add(r.lacking, other.lacking...)
	for _, o := range other.Obstacles {
		r.AddObstacle(o)
	}
	for _, t := range other.tables {
		r.Suggest(t.name, t.lines...)
	}
}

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

// Config returns the suggested configuration as TOML, or "" if there is nothing to suggest. handler is the handler's name.
// If SetLimits and Suggest have set the same key, the value from SetLimits wins.
func (r *Report) Config(handler string) string {
	tables := []table{{}} // TOML needs the keys of the top level before all tables
	if len(r.limits) > 0 {
		tables = extend(tables, Handler, r.limits)
	}
	for _, t := range r.tables {
		tables = extend(tables, t.name, t.lines)
	}
	if len(r.sends) > 0 {
		tables = extend(tables, Handler, []string{"send = " + declared.QuoteAll(slices.Sorted(slices.Values(r.sends)))})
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
	b.WriteString(partsText(r.Parts))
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

// extend adds lines to the named table, and creates the table if necessary. TOML allows each key only once, so a line whose
// key the table has already is dropped.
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

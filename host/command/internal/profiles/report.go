package profiles

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// What stands in place of a package.
const (
	ownCode     = "(your code)"
	interpreter = "(interpreter)"
)

// Report is what profile --json prints. Times are the means of one run.
type Report struct {
	Runs      int     `json:"runs"`
	CPU       float64 `json:"cpu_ms"`
	Waiting   float64 `json:"waiting_ms"`
	Functions []*Row  `json:"functions"`
	Packages  []*Row  `json:"packages"`
	// FirstUse is nil unless much of a run is first use.
	FirstUse *firstuse.Finding `json:"first_use,omitempty"`
}

// Row is a function or a package. CPU and Waiting include what it has called, and Self does not.
type Row struct {
	Name    string  `json:"name"`
	File    string  `json:"file,omitempty"`
	Line    int     `json:"line,omitempty"`
	Own     bool    `json:"own"`
	CPU     float64 `json:"cpu_ms"`
	Self    float64 `json:"self_ms"`
	Waiting float64 `json:"waiting_ms"`
}

// sums has rows by their names and places.
type sums map[Row]*Row

// add counts a time once for each row of a stack, also in a recursion.
func (s sums) add(stack []Row, cpu, waiting float64) {
	counted := map[Row]bool{}
	for _, key := range stack {
		if s[key] == nil {
			s[key] = new(key)
		}
		if !counted[key] {
			counted[key] = true
			s[key].CPU += cpu
			s[key].Waiting += waiting
		}
	}
	s[stack[0]].Self += cpu
}

func bySelf(a, b *Row) int { return cmp.Or(cmp.Compare(b.Self, a.Self), byCPU(a, b)) }
func byCPU(a, b *Row) int  { return cmp.Or(cmp.Compare(b.CPU, a.CPU), strings.Compare(a.Name, b.Name)) }

// Report sums up a profile of so many runs.
func (p *Profile) Report(runs int) Report {
	r := Report{Runs: runs}
	mean := func(ns int64) float64 { return float64(ns) / 1e6 / float64(runs) }
	functions, packages := sums{}, sums{}
	for _, s := range p.pprof.Sample {
		var stack []engine.ProfileFrame
		for _, l := range s.Location {
			stack = append(stack, p.frames[l.ID-1])
		}
		used, waited := mean(s.Value[cpu]), mean(s.Value[waiting])
		functions.add(functionsOf(stack), used, waited)
		packages.add(packagesOf(stack), used, waited)
		r.CPU += used
		r.Waiting += waited
	}
	r.Functions = slices.SortedFunc(maps.Values(functions), byCPU)
	r.Packages = slices.SortedFunc(maps.Values(packages), bySelf)
	return r
}

func functionsOf(stack []engine.ProfileFrame) (rows []Row) {
	for _, f := range stack {
		rows = append(rows, Row{Name: f.Function, File: cmp.Or(f.File, f.Package), Line: f.First, Own: f.Own})
	}
	return rows
}

// packagesOf leaves out built-in functions, so that they count for their callers.
func packagesOf(stack []engine.ProfileFrame) (rows []Row) {
	for _, f := range stack {
		if f.Own || f.Package != "" {
			rows = append(rows, Row{Name: cmp.Or(f.Package, ownCode), Own: f.Own})
		}
	}
	if rows == nil {
		return []Row{{Name: interpreter}}
	}
	return rows
}

// Print writes the first rows of each table.
func (r Report) Print(w io.Writer, top int) error {
	var own, others []*Row
	for _, f := range r.Functions {
		if f.Own {
			own = append(own, f)
		} else if f.Self > 0 {
			others = append(others, f)
		}
	}
	slices.SortFunc(others, bySelf)
	fmt.Fprintf(w, "%.2f ms of CPU, %.2f ms waiting\n", r.CPU, r.Waiting)
	if r.FirstUse != nil {
		fmt.Fprintln(w, cli.Printable(r.FirstUse.String()))
	}
	if len(own) == 0 {
		fmt.Fprintln(w, "\nNo sample has a function of yours. If the handler is short, add --runs 1000.\n"+
			"If functions have only numbers, build the module again: with this guesthand, or without stripping its names.")
	}
	for _, t := range []struct {
		title string
		rows  []*Row
	}{{"Your functions", own}, {"Packages", r.Packages}, {"Other functions", others}} {
		if err := r.table(w, t.title, t.rows[:min(top, len(t.rows))]); err != nil {
			return err
		}
	}
	return nil
}

func (r Report) table(w io.Writer, title string, rows []*Row) error {
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintf(w, "\n%s\n", title)
	ms := func(v float64) string { return fmt.Sprintf("%.2f ms", v) }
	return cli.Table(w, "CPU SHARE SELF WAITING NAME", func(add func(...any)) {
		for _, row := range rows {
			name := strings.TrimSpace(row.Name + "  " + row.File)
			if row.Line > 0 {
				name += fmt.Sprint(":", row.Line)
			}
			add(ms(row.CPU), fmt.Sprintf("%.0f %%", 100*row.CPU/cmp.Or(r.CPU, 1)), ms(row.Self), ms(row.Waiting), name)
		}
	})
}

package peers_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// rounds is how often each measurement of a group usually runs. The tables show medians.
const rounds = 5

// group holds measurements that run in turn and are compared with each other.
type group struct {
	rounds  int
	names   []string
	run     map[string]func() float64
	results map[string][]float64
}

func newGroup() *group {
	return &group{rounds: rounds, run: map[string]func() float64{}, results: map[string][]float64{}}
}

// add adds a measurement to the group. run returns its figure.
func (g *group) add(name string, run func() float64) {
	g.names = append(g.names, name)
	g.run[name] = run
}

// measure runs all measurements in turn, for several rounds.
func (g *group) measure() {
	for r := range g.rounds {
		for _, name := range g.names {
			began := time.Now()
			v := g.run[name]()
			g.record(name, v)
			fmt.Fprintf(os.Stderr, "bench: round %d: %s: %s (%.1f s)\n", r+1, name, number(v), time.Since(began).Seconds())
		}
	}
}

// record adds the figure of one round.
func (g *group) record(name string, v float64) { g.results[name] = append(g.results[name], v) }

func median(vs []float64) float64 {
	vs = slices.Clone(vs)
	slices.SortFunc(vs, cmp.Compare)
	return vs[len(vs)/2]
}

func (g *group) median(name string) float64 { return median(g.results[name]) }

// ratio returns the median of a's figures, each divided by b's figure of the same round.
func (g *group) ratio(a, b string) float64 {
	vs := make([]float64, len(g.results[a]))
	for r := range vs {
		vs[r] = g.results[a][r] / g.results[b][r]
	}
	return median(vs)
}

// number formats a figure with about three significant digits.
func number(v float64) string {
	switch {
	case v >= 10_000:
		return fmt.Sprintf("%d,%03d", int(v)/1000, int(v)%1000)
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v < 0.1:
		return fmt.Sprintf("%.4f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// page is the generated part of docs/reference/benchmarks.md.
type page struct{ strings.Builder }

func (p *page) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (p *page) heading(title, text string) {
	p.line("\n## %s\n\n%s\n", title, strings.TrimSpace(text))
}

func (p *page) table(cells ...string) {
	p.line("| %s |", strings.Join(cells, " | "))
	p.line("|%s", strings.Repeat(" --- |", len(cells)))
}

// row compares two measurements of a group. The ratio is a/b, or b/a if inverse.
func (p *page) row(g *group, a, b, unit string, inverse bool, target string) {
	ratio := g.ratio(a, b)
	if inverse {
		ratio = g.ratio(b, a)
	}
	p.line("| %s | %s %s | %s | %s %s | %s | %s |", a, number(g.median(a)), unit, b, number(g.median(b)), unit, number(ratio), target)
}

// These comments enclose the generated part.
const beginMark, endMark = "<!-- make bench: begin -->", "<!-- make bench: end -->"

// replaceBetween puts text between the marks of a file.
func replaceBetween(file, text string) error { return replacePart(file, beginMark, endMark, text) }

func replacePart(file, beginMark, endMark, text string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	head, rest, ok := strings.Cut(string(b), beginMark)
	_, tail, ok2 := strings.Cut(rest, endMark)
	if !ok || !ok2 {
		return fmt.Errorf("%s has no %s ... %s", file, beginMark, endMark)
	}
	return os.WriteFile(file, []byte(head+beginMark+"\n"+forManual(text)+endMark+tail), 0o644)
}

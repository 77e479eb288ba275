package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/.make/summary"
)

// runner runs parts, and collects what its last lines will tell.
type runner struct {
	options
	out      io.Writer
	table    *table
	packages []*goPackage
	cache    string // the tests' folder in the user's cache
	work     string // a temporary folder

	ending    summary.Ending
	meter     *summary.Costs // nil without -costs
	cpu       atomic.Int64   // nanoseconds, of all go commands
	only      []string       // the parts to which ci is limited
	findFlaky bool           // run each failed test once more
}

func newRunner(ctx context.Context, o options, out io.Writer) (r *runner, err error) {
	r = &runner{options: o, out: out}
	if r.table, err = readTable(); err != nil {
		return nil, err
	}
	if r.packages, err = r.table.allPackages(ctx); err != nil {
		return nil, err
	}
	if r.cache, err = os.UserCacheDir(); err != nil {
		return nil, err
	}
	r.cache = filepath.Join(r.cache, "guesthand-test")
	r.ending.Details = filepath.Join(r.cache, "results")
	if o.costs {
		r.meter = summary.NewCosts()
	}
	r.work, err = os.MkdirTemp("", "guesthand-test")
	return r, err
}

// parts runs some parts, also after a failure, and prints the last lines.
func (r *runner) parts(ctx context.Context, parts []*part) bool {
	for _, p := range parts {
		if ctx.Err() != nil {
			break
		}
		env, err := provide(ctx, os.Environ(), p.Needs...)
		if err != nil {
			r.failPart(p, err)
			continue
		}
		r.part(ctx, p, env, nil)
	}
	if len(parts) == 1 && parts[0].Name == mainPart && r.pkg == "" {
		for _, p := range r.table.rest() {
			r.ending.Left = append(r.ending.Left, fmt.Sprintf("left to make test-all, or PART=%s alone: %s", p.Name, p.About))
		}
	}
	return r.finish(ctx)
}

// finish prints the last lines, and reports whether all has passed.
func (r *runner) finish(ctx context.Context) bool {
	if r.meter != nil {
		r.meter.Print(r.out, r.used(), r.folder)
	}
	if ctx.Err() != nil {
		r.ending.Failures = append(r.ending.Failures, summary.Failure{What: "the run was interrupted", Repeat: "run it again"})
	}
	return r.ending.Print(r.out)
}

// part runs a part with the environment that its needs have given.
func (r *runner) part(ctx context.Context, p *part, env []string, passes *reuse) {
	began, cpu := time.Now(), r.used()
	fmt.Fprintf(r.out, "== %s: %s\n", p.Name, p.About)
	if err := r.test(ctx, p, slices.Concat(env, p.Env), passes); err != nil {
		r.failPart(p, err)
	}
	fmt.Fprintf(r.out, "== %s took %.0f s, and %.0f s of CPU time\n", p.Name, time.Since(began).Seconds(), (r.used() - cpu).Seconds())
}

func (r *runner) used() time.Duration { return time.Duration(r.cpu.Load()) }

func (r *runner) failPart(p *part, err error) {
	r.ending.Failures = append(r.ending.Failures, summary.Failure{What: fmt.Sprintf("%s: %v", p.Name, err), Repeat: ".make/test " + p.Name})
}

func (r *runner) test(ctx context.Context, p *part, env []string, passes *reuse) error {
	chosen, err := r.choosePackages(ctx, p, env)
	if err != nil {
		return err
	}
	due, reused := passes.divide(r, chosen)
	if p.Prepare != "" && len(due) > 0 {
		if env, err = provide(ctx, append(env, "GUESTHAND_TEST_WORK="+r.work), p.Prepare); err != nil {
			return err
		}
	}
	ended := &endWatcher{Writer: r.out}
	report := summary.New(ended)
	report.Costs = r.meter
	for _, group := range groups(p, due) {
		groupErr := r.runGroup(ctx, report, p, env, group)
		if groupErr == nil || ctx.Err() != nil { // an error without a known cause may concern any package of the group
			passes.record(ctx, group, ended, report.Results)
		}
		err = errors.Join(err, groupErr)
	}
	if len(report.Results)+len(reused) == 0 {
		err = errors.Join(err, errors.New("no test ran"))
	}
	r.ending.Results = append(r.ending.Results, report.Results...)
	r.judge(ctx, p, env, report, due, reused)
	if len(due) == 0 { // the list of the run that has left the passes stays
		return err
	}
	return errors.Join(err, r.writeResults(p, report.Results))
}

// chosenPackage is a package with the tests that a part runs of it.
type chosenPackage struct {
	*goPackage
	selection
}

// choosePackages returns the packages of a part, the slowest first.
func (r *runner) choosePackages(ctx context.Context, p *part, env []string) (chosen []chosenPackage, _ error) {
	packages := slices.Clone(r.packages)
	if p.Packages != "" {
		c := command(ctx, "bash", "-euo", "pipefail", "-c", p.Packages)
		c.Env = env
		patterns, err := output(c)
		if err != nil {
			return nil, err
		}
		named := strings.Fields(string(patterns))
		for folder := range p.Tests {
			named = append(named, "./"+folder)
		}
		if packages, err = listPackages(ctx, ".", named...); err != nil {
			return nil, err
		}
		r.packages = append(r.packages, slices.DeleteFunc(slices.Clone(packages), r.knows)...)
	}
	r.table.sortSlowestFirst(packages)
	for _, pkg := range packages {
		s, ok := r.table.selection(p, pkg.folder)
		if r.run != "" {
			s = selection{Run: r.run}
			ok = true
		}
		if ok && pkg.hasTests() && (r.pkg == "" || pkg.folder == filepath.ToSlash(filepath.Clean(r.pkg))) {
			chosen = append(chosen, chosenPackage{pkg, s})
		}
	}
	return chosen, nil
}

// writeResults lists a part's results in a file of its own.
func (r *runner) writeResults(p *part, results []summary.Result) error {
	text := []byte("package\ttest\tresult\tseconds\tcpu\treason\n")
	for _, t := range results {
		cpu := ""
		if r.meter != nil && !strings.Contains(t.Test, "/") {
			cpu = fmt.Sprintf("%.1f", r.meter.Of(t.Package, t.Test))
		}
		text = fmt.Appendf(text, "%s\t%s\t%s\t%.2f\t%s\t%s\n", r.folder(t.Package), t.Test, t.Outcome, t.Seconds, cpu, t.Reason)
	}
	return errors.Join(os.MkdirAll(r.ending.Details, 0o700), os.WriteFile(filepath.Join(r.ending.Details, p.Name+".tsv"), text, 0o600))
}

func (r *runner) knows(p *goPackage) bool { return r.find(p.ImportPath) != nil }

// find returns the package with an import path, or nil.
func (r *runner) find(importPath string) *goPackage {
	if i := slices.IndexFunc(r.packages, func(p *goPackage) bool { return p.ImportPath == importPath }); i >= 0 {
		return r.packages[i]
	}
	return nil
}

// folder returns the folder of the package with an import path.
func (r *runner) folder(importPath string) string {
	if p := r.find(importPath); p != nil {
		return p.folder
	}
	return importPath
}

package main

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/.make/summary"
)

// rulesFolder has the tests of the files that belong to no package, such as the manual.
const rulesFolder = ".make/rules"

// quick tests the changed packages and their importers. It leaves out what -short and make test leave out, and uses only the
// servers that are here already.
func (r *runner) quick(ctx context.Context) (passed bool, _ error) {
	base, files, err := changedFiles(ctx, r.base)
	if err != nil {
		return false, err
	}
	packages := slices.DeleteFunc(affected(r.packages, files), func(p *goPackage) bool {
		_, inMain := r.table.selection(r.table.Parts[0], p.folder)
		if !inMain && p.isEndToEnd() { // its tests may download
			fmt.Fprintf(r.out, "left to make test-all: %s\n", p.folder)
		}
		return !inMain && p.isEndToEnd()
	})
	if len(packages) == 0 {
		fmt.Fprintf(r.out, "no quick test is affected by the changes since %.8s; BASE=COMMIT compares with another commit\n", base)
		return true, nil
	}
	env, err := provide(ctx, os.Environ(), ".make/brokers --find")
	if err != nil {
		return false, err
	}
	report := summary.New(r.out)
	if err := r.testCached(ctx, report, env, packages); err != nil {
		return false, err
	}
	r.ending.Results = report.Results
	for _, t := range report.Failures() {
		what := strings.TrimSpace(r.folder(t.Package) + " " + t.Test)
		r.ending.Failures = append(r.ending.Failures, summary.Failure{What: what, Repeat: "make quick"})
	}
	r.ending.Left = []string{"left to make test: the other packages, and the tests from end to end"}
	if err := r.writeResults(&part{Name: "quick"}, report.Results); err != nil {
		return false, err
	}
	return r.finish(ctx), nil
}

// testCached runs tests with Go's cache of results. Go caches no result of a call with -exec, so each selection needs a call
// of its own.
func (r *runner) testCached(ctx context.Context, report *summary.Report, env []string, packages []*goPackage) error {
	r.table.sortSlowestFirst(packages)
	calls := map[selection][]string{}
	build := command(ctx, "go", "build")
	for _, p := range packages {
		s, inMain := r.table.selection(r.table.Parts[0], p.folder)
		if !inMain { // such as the driver of RabbitMQ, whose tests skip what they lack
			s = selection{}
		}
		calls[s] = append(calls[s], p.ImportPath)
		build.Args = append(build.Args, p.ImportPath)
	}
	if len(calls) > 1 {
		_ = build.Run() // or each call would compile the same packages. The calls report any error.
	}
	var running errgroup.Group
	for s, paths := range calls {
		running.Go(func() error {
			return r.goTest(ctx, report, env, slices.Concat([]string{"-short", "-p", "8", "-run=" + s.Run, "-skip=" + s.Skip}, paths)...)
		})
	}
	return running.Wait()
}

// changedFiles lists the files that differ from a commit, and the new ones. Without a commit, it takes the one where the branch
// has left its upstream, or HEAD.
func changedFiles(ctx context.Context, base string) (_ string, files []string, _ error) {
	if base == "" {
		base = "HEAD"
		if fork, err := output(command(ctx, "git", "merge-base", "HEAD", "@{upstream}")); err == nil {
			base = strings.TrimSpace(string(fork))
		}
	}
	changed, err := output(command(ctx, "git", "diff", "-z", "--name-only", "--no-renames", "--end-of-options", base, "--"))
	if err != nil {
		return "", nil, err
	}
	added, err := output(command(ctx, "git", "ls-files", "-z", "--others", "--exclude-standard"))
	return base, strings.FieldsFunc(string(changed)+string(added), func(r rune) bool { return r == 0 }), err
}

// affected returns the packages with tests that have one of the files, or import such a package directly. A file belongs to the
// nearest package above it. End-to-end packages import nearly everything, so only their own files count.
func affected(packages []*goPackage, files []string) (found []*goPackage) {
	byFolder := map[string]*goPackage{}
	for _, p := range packages {
		byFolder[p.folder] = p
	}
	own := map[*goPackage]bool{}
	imported := map[string]bool{} // the import paths of the packages whose importers can notice the change
	for _, file := range files {
		folder := path.Dir(file)
		for byFolder[folder] == nil && folder != "." {
			folder = path.Dir(folder)
		}
		switch p := byFolder[folder]; {
		case p == nil || path.Ext(file) == ".md":
			own[byFolder[rulesFolder]] = true
		case strings.HasSuffix(file, "_test.go"):
			own[p] = true
		default:
			own[p] = true
			imported[p.ImportPath] = true
		}
	}
	for _, p := range packages {
		imports := slices.ContainsFunc(slices.Concat(p.Imports, p.TestImports, p.XTestImports), func(i string) bool { return imported[i] })
		if p.module == "." && p.hasTests() && (own[p] || (imports && !p.isEndToEnd())) {
			found = append(found, p)
		}
	}
	return found
}

// Command loop runs the tests for make quick, make test, make test-all and .ci/run. The script .make/test builds and starts it
// in the repository's root. .make/parts.toml says which test belongs to which part.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
)

const usage = `usage: .make/test [OPTIONS] [WHAT...] [-- FLAGS OF GO TEST]

WHAT is one of these, or the names of parts in .make/parts.toml. The default is the part "test".

  quick   the changed packages and their importers
  all     the part "test", and all parts of make test-all
  whole   the same tests in one go, for a profile of the coverage
  ci      all parts and the checks, except what has passed for the same files; before ci, names choose some of them

`

// options are the command's options.
type options struct {
	costs   bool
	again   bool
	pkg     string
	run     string
	base    string
	goFlags []string
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == startWord {
		os.Exit(startBinary(os.Args[2:]))
	}
	var o options
	flag.BoolVar(&o.costs, "costs", false, "show the CPU time of each package, and the dearest tests")
	flag.BoolVar(&o.again, "again", false, "ci: reuse no pass")
	flag.StringVar(&o.pkg, "package", "", "run only the part's tests in this `folder`")
	flag.StringVar(&o.run, "run", "", "with -package: run the tests that match this `expression`, as go test does")
	flag.StringVar(&o.base, "base", "", "quick: the `commit` to compare with; by default where the branch has left its upstream")
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	own := os.Args[1:]
	if at := slices.Index(own, "--"); at >= 0 {
		own, o.goFlags = own[:at], own[at+1:]
	}
	_ = flag.CommandLine.Parse(own) // it exits after a mistake

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	passed, err := loop(ctx, o, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "test:", err)
		os.Exit(2)
	}
	if !passed {
		os.Exit(1)
	}
}

// loop reports whether all has passed. An error means that it could not begin.
func loop(ctx context.Context, o options, what []string) (passed bool, err error) {
	if o.run != "" && o.pkg == "" {
		return false, errors.New("-run needs -package")
	}
	r, err := newRunner(ctx, o, os.Stdout)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	switch {
	case slices.Equal(what, []string{"quick"}):
		return r.quick(ctx)
	case len(what) > 0 && what[len(what)-1] == "ci":
		for _, name := range what[:len(what)-1] {
			if name != checks.Name && !slices.ContainsFunc(r.table.Parts, func(p *part) bool { return p.Name == name }) {
				return false, fmt.Errorf("%s has no part %q", tableFile, name)
			}
			r.only = append(r.only, name)
		}
		return r.ci(ctx), nil
	}
	parts, err := r.table.choose(what)
	if err != nil {
		return false, err
	}
	return r.parts(ctx, parts), nil
}

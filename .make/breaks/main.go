// Command breaks tries the tests, for make test-breaks. It makes conditions of the changed code false, one at a time and only in
// an overlay, and lists the breaks that the tests of their own package do not notice. It runs in the repository's root.
//
// The exit status is 0 if each break has a verdict, because not each unnoticed one deserves a test. It is 1 if some have none.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options are the command's options.
type options struct {
	base string
	n    int
	seed uint64
	hang time.Duration
	list bool
}

func main() {
	var o options
	flag.StringVar(&o.base, "base", "", "the `commit` to compare with; by default where the branch has left its upstream, or HEAD")
	flag.IntVar(&o.n, "n", 20, "the `number` of breaks")
	flag.Uint64Var(&o.seed, "seed", 0, "the `number` that chooses the breaks; by default a new one")
	flag.DurationVar(&o.hang, "hang", 2*time.Minute, "tests hang if none of them begins or ends for this `time`")
	flag.BoolVar(&o.list, "list", false, "only list the chosen conditions")
	flag.Parse()
	if flag.NArg() > 0 || o.n < 1 || o.hang <= 0 {
		fmt.Fprintln(os.Stderr, "breaks: it takes only options, and -n and -hang must be above 0")
		flag.Usage()
		os.Exit(2)
	}

	// The tests have a process group of their own, so a terminal's signals reach them only through this context.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	judged, err := breaks(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "breaks:", err)
		os.Exit(2)
	}
	if !judged {
		os.Exit(1)
	}
}

// breaks reports whether each break has got a verdict.
func breaks(ctx context.Context, o options, out io.Writer) (judged bool, _ error) {
	began := time.Now()
	base, err := baseCommit(ctx, o.base)
	if err != nil {
		return false, err
	}
	all, err := changedConditions(ctx, base)
	if err != nil {
		return false, err
	}
	if len(all) == 0 {
		fmt.Fprintf(out, "no condition of the product has changed since %.8s; BASE=COMMIT compares with another commit\n", base)
		return true, nil
	}
	if o.seed == 0 {
		o.seed = 1 + rand.Uint64N(999_999)
	}
	chosen := choose(all, o.n, o.seed)
	fmt.Fprintf(out, "seed %d chooses %d of the %d conditions that have changed since %.8s\n", o.seed, len(chosen), len(all), base)
	if o.list {
		for _, c := range chosen {
			fmt.Fprintln(out, c)
		}
		return true, nil
	}
	fmt.Fprintf(out, "each becomes false in turn; it also counts as noticed if no test begins or ends for %s\n", o.hang)

	suites := map[string]*suite{}
	found := map[verdict][]string{}
	for i, c := range chosen {
		folder := path.Dir(c.file)
		if suites[folder] == nil {
			if suites[folder], err = newSuite(ctx, folder, o.hang); err != nil {
				return false, err
			}
		}
		tried := time.Now()
		v, why, err := suites[folder].try(ctx, c)
		if err != nil {
			return false, err
		}
		line := c.String()
		if why != "" {
			line += "  [" + why + "]"
		}
		found[v] = append(found[v], line)
		fmt.Fprintf(out, "%3d %4.0fs %-10s %s\n", i+1, time.Since(tried).Seconds(), v, line)
	}

	var skips []string
	for _, folder := range slices.Sorted(maps.Keys(suites)) {
		if names := suites[folder].skipped; len(names) > 0 {
			skips = append(skips, folder+": "+strings.Join(slices.Sorted(maps.Keys(names)), ", "))
		}
	}
	printList(out, "skipped or left to make test-all, in packages with an unnoticed break", skips)
	printList(out, "without a verdict, and not in the score", found[noVerdict])
	printList(out, "unnoticed", found[unnoticed])
	fmt.Fprintf(out, "\nscore: %d of %d breaks noticed, in %s\n", len(found[noticed]), len(chosen)-len(found[noVerdict]),
		time.Since(began).Round(time.Second))
	fmt.Fprintf(out, "to repeat: make test-breaks BASE=%.12s N=%d SEED=%d\n", base, o.n, o.seed)
	return len(found[noVerdict]) == 0, nil
}

// choose keeps the order of all, so that the breaks of a package follow each other. A larger n adds to the choice of a smaller one.
func choose(all []condition, n int, seed uint64) (chosen []condition) {
	order := rand.New(rand.NewPCG(seed, 0)).Perm(len(all))
	for _, i := range slices.Sorted(slices.Values(order[:min(n, len(all))])) {
		chosen = append(chosen, all[i])
	}
	return chosen
}

func printList(out io.Writer, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(out, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}

// output runs a command with more variables, and returns what it prints. The error has its standard error.
func output(ctx context.Context, env []string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Env = append(os.Environ(), env...)
	out, err := c.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, bytes.TrimSpace(exit.Stderr))
	}
	return strings.TrimSuffix(string(out), "\n"), err
}

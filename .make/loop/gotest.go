package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/.make/summary"
)

// packageTimeout ends the tests of a package that hang.
const packageTimeout = "45m"

// endToEndAtOnce is the number of end-to-end packages that run at a time. Each runs many hosts at once.
const endToEndAtOnce = 2

// lessCollecting lets Go's compiler and linker collect garbage less often, which saves them a fifth of their time. Test binaries
// do not inherit it, because a host that finds GOGC leaves its collector alone.
const lessCollecting = "GOGC=400"

// groups divides packages into groups that run one after another. A group has one module. And the drivers' tests have short
// leases, so they do not run beside the many processes of the end-to-end tests.
func groups(p *part, chosen []chosenPackage) (all [][]chosenPackage) {
	type kind struct {
		module           string
		endToEnd, driver bool
	}
	kindOf := func(c chosenPackage) kind {
		return kind{c.module, c.isEndToEnd() && p.Name != wholePart, p.DriversApart && strings.HasSuffix(c.folder, "driver")}
	}
	for _, c := range chosen {
		at := slices.IndexFunc(all, func(group []chosenPackage) bool { return kindOf(group[0]) == kindOf(c) })
		if at < 0 {
			at = len(all)
			all = append(all, nil)
		}
		all[at] = append(all[at], c)
	}
	return all
}

// runGroup runs the tests of a group. A failed test goes into the report, not into the error.
func (r *runner) runGroup(ctx context.Context, report *summary.Report, p *part, env []string, group []chosenPackage) error {
	start, err := writePlan(r.work, group, report.Costs != nil)
	if err != nil {
		return err
	}
	if report.Costs != nil {
		defer report.Costs.Watch()()
	}
	// If a binary cannot be linked, go test says why, and runs the others.
	if group[0].isEndToEnd() && len(p.Flags)+len(r.goFlags) == 0 && r.link(ctx, env, group) == nil {
		return r.runLinked(ctx, report, env, start, group)
	}
	atOnce := runtime.NumCPU() + 2 // many tests wait for a broker
	if slices.ContainsFunc(group, chosenPackage.isEndToEnd) {
		atOnce = endToEndAtOnce
	}
	// Go's cache of results does not know the guests and servers that tests build and start, hence -count=1.
	args := []string{"-C", group[0].module, "-count=1", "-p", strconv.Itoa(atOnce), "-exec", `"` + strings.Join(start, `" "`) + `"`}
	return r.goTest(ctx, report, forBuilding(env), slices.Concat(args, p.Flags, importPaths(group))...)
}

// forBuilding returns env with lessCollecting, unless env has a GOGC of its own.
func forBuilding(env []string) []string {
	return append([]string{lessCollecting}, env...) // the last value of a variable counts
}

func importPaths(group []chosenPackage) (paths []string) {
	for _, c := range group {
		paths = append(paths, c.ImportPath)
	}
	return paths
}

// goTest runs go test, and gives its output to the report. It leaves vet to make check.
func (r *runner) goTest(ctx context.Context, report *summary.Report, env []string, args ...string) error {
	c := command(ctx, "go", slices.Concat([]string{"test"}, args, []string{"-json", "-vet=off", "-timeout", packageTimeout}, r.goFlags)...)
	c.Env = env
	return r.readTests(report, c)
}

// readTests runs a command that prints the events of tests. Its exit status is an error only if the report lacks the cause.
func (r *runner) readTests(report *summary.Report, c *exec.Cmd) error {
	c.Stderr = os.Stderr
	stream, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return err
	}
	failures := len(report.Failures())
	readErr := report.Read(stream)
	err = c.Wait()
	r.cpu.Add(int64(cpuTime(c.ProcessState)))
	if err != nil && len(report.Failures()) == failures {
		return fmt.Errorf("%s: %w", strings.Join(c.Args[:2], " "), err)
	}
	return readErr
}

// The test binary of an end-to-end package contains the whole program, and takes seconds to link. Several parts run it, and
// go test would link it for each. So the runner keeps these binaries, and starts them itself.

func (r *runner) binaryOf(p *goPackage) string {
	return filepath.Join(r.work, "bin", path.Base(p.folder)+".test")
}

// link makes the binaries that this run has not made yet.
func (r *runner) link(ctx context.Context, env []string, group []chosenPackage) error {
	missing := slices.DeleteFunc(slices.Clone(group), func(c chosenPackage) bool {
		_, err := os.Stat(r.binaryOf(c.goPackage))
		return err == nil
	})
	if len(missing) == 0 {
		return nil
	}
	c := command(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", filepath.Join(r.work, "bin")+"/")
	c.Args = append(c.Args, importPaths(missing)...)
	c.Env = forBuilding(env)
	err := c.Run()
	r.cpu.Add(int64(cpuTime(c.ProcessState)))
	return err
}

// runLinked runs the binaries as go test would. start is the command line in front of each.
func (r *runner) runLinked(ctx context.Context, report *summary.Report, env, start []string, group []chosenPackage) error {
	// go tool would start it with Go's own settings in the environment, such as CC, and the tests would inherit them.
	converter, err := output(command(ctx, "go", "tool", "-n", "test2json"))
	if err != nil {
		return err
	}
	var running errgroup.Group
	running.SetLimit(endToEndAtOnce)
	for _, p := range group {
		running.Go(func() error {
			began := time.Now()
			c := command(ctx, strings.TrimSpace(string(converter)), slices.Concat([]string{"-t", "-p", p.ImportPath}, start, []string{
				r.binaryOf(p.goPackage), "-test.v=test2json", "-test.paniconexit0", "-test.timeout", packageTimeout})...)
			c.Dir = p.Dir
			c.Env = append(slices.Clone(env), "PWD="+p.Dir)
			err := r.readTests(report, c)
			report.PrintPackage(p.ImportPath, c.ProcessState != nil && c.ProcessState.Success(), time.Since(began))
			return err
		})
	}
	return running.Wait()
}

// cpuTime includes the children that the process has waited for.
func cpuTime(p *os.ProcessState) time.Duration {
	if p == nil {
		return 0
	}
	return p.UserTime() + p.SystemTime()
}

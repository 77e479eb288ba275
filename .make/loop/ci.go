package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/.make/summary"
)

// checks stands for make check, which has one pass for all files.
var checks = &part{Name: "check", Needs: []string{".make/rust --find"}}

// provided is what the needs of a part have given.
type provided struct {
	env []string
	err error
}

// ci runs every part and the checks. mainPart always runs. The others leave out the packages that have a pass.
func (r *runner) ci(ctx context.Context) bool {
	r.findFlaky = true
	passes, err := openPasses(ctx, filepath.Join(r.cache, "passes"), r.options, r.out)
	if err != nil {
		fmt.Fprintf(r.out, "== every part runs, and none leaves a pass: %v\n", err)
	}

	// The later parts download what they need while the first ones run.
	all := slices.Concat(r.table.Parts[:1], []*part{checks}, r.table.Parts[1:])
	all = slices.DeleteFunc(all, func(p *part) bool { return r.only != nil && !slices.Contains(r.only, p.Name) })
	needs := map[*part]chan provided{}
	for _, p := range all {
		needs[p] = make(chan provided, 1)
	}
	go func() {
		for _, p := range all {
			env, err := provide(ctx, os.Environ(), p.Needs...)
			needs[p] <- provided{env, err}
		}
	}()
	// Many tests wait for their brokers, so the checks run meanwhile on the processors that are idle.
	checked := make(chan checkResult, 1)
	ahead, stopAhead := context.WithCancel(ctx)
	defer stopAhead()
	if needs[checks] == nil {
		checked <- checkResult{}
	} else {
		go func() {
			checked <- check(ctx, passes, <-needs[checks])
			compileAhead(ahead, all)
		}()
	}

	for _, p := range slices.DeleteFunc(slices.Clone(all), func(p *part) bool { return p == checks }) {
		need := <-needs[p]
		if p.usesDetector() {
			stopAhead()
		}
		switch {
		case ctx.Err() != nil:
		case need.err != nil:
			r.failPart(p, need.err)
		case p.Name == mainPart:
			r.part(ctx, p, r.withNewCache(need.env), nil)
		case p.NewCache:
			r.part(ctx, p, r.withNewCache(need.env), passes.reuseFor(p, need.env))
		default:
			r.part(ctx, p, need.env, passes.reuseFor(p, need.env))
		}
	}
	result := <-checked
	fmt.Fprint(r.out, result.output)
	r.ending.Failures = append(r.ending.Failures, result.failures...)
	if passes != nil {
		r.ending.Left = passes.reused
	}
	r.ending.Vouched = len(r.ending.Left) > 0 || slices.Equal(r.only, []string{checks.Name})
	if r.only != nil {
		r.ending.Left = append(r.ending.Left, "left to .ci/run without names: all but "+strings.Join(r.only, ", "))
	}
	return r.finish(ctx)
}

// withNewCache gives tests a cache of compiled modules that was empty when this run began, as on a new machine.
func (r *runner) withNewCache(env []string) []string {
	return append(slices.Clone(env), "GUESTHAND_TEST_CACHE="+filepath.Join(r.work, "cache"))
}

type checkResult struct {
	output   string
	failures []summary.Failure
}

// failedTarget matches make's line for a target that has failed.
var failedTarget = regexp.MustCompile(`(?m)^make(?:\[\d+\])?: \*\*\* \[.*: (check-[\w-]+)\]`)

// uncheckedGuests matches the line with which .make/guests goes on without a compiler. The other checks fail in CI without their tools.
var uncheckedGuests = regexp.MustCompile(`(?m)^guests: (.*); the committed modules are not compared`)

// check runs make check, unless that has a pass. passes may be nil.
func check(ctx context.Context, passes *passes, need provided) (result checkResult) {
	fail := func(what, target string) {
		result.failures = append(result.failures, summary.Failure{What: what, Repeat: "make " + target})
	}
	if need.err != nil {
		fail("check: "+need.err.Error(), "check")
		return result
	}
	var own pass
	if passes != nil {
		own = passes.passFor(checks.Name, "", seesAll, need.env)
		if passes.use(own) {
			passes.tellReused(checks.Name)
			return result
		}
	}
	began := time.Now()
	// A part runs the tests of check-tree.
	c := command(ctx, "nice", "-n", "19", "make", "--keep-going", "--assume-old=check-tree", "check")
	c.Env = append(need.env, "LC_MESSAGES=C")
	out, err := c.CombinedOutput()
	result.output = fmt.Sprintf("== check\n%s== check took %.0f s beside the parts, and %.0f s of CPU time\n",
		out, time.Since(began).Seconds(), cpuTime(c.ProcessState).Seconds())
	for _, m := range failedTarget.FindAllSubmatch(out, -1) {
		fail(string(m[1]), string(m[1]))
	}
	if err != nil && len(result.failures) == 0 {
		fail("check: "+err.Error(), "check")
	}
	if len(result.failures) > 0 || passes == nil {
		return result
	}
	if m := uncheckedGuests.FindSubmatch(out); m != nil {
		result.output += fmt.Sprintf("== no pass for check: %s\n", m[1])
		return result
	}
	passes.record(ctx, own)
	return result
}

package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/.make/summary"
)

// maxRepeated is the number of a part's failed tests that run once more. More failures than that usually have one cause.
const maxRepeated = 8

// judge adds the failures of a part to the ending. Besides failed tests, those are the ways in which a test could stay out of
// all runs unnoticed. reused has the folders of the packages that did not run because they have a pass.
func (r *runner) judge(ctx context.Context, p *part, env []string, report *summary.Report, chosen []chosenPackage, reused []string) {
	fail := func(t summary.Result, why string) {
		what := strings.TrimSpace(r.folder(t.Package) + " " + t.Test)
		r.ending.Failures = append(r.ending.Failures, summary.Failure{What: what + why, Repeat: r.repeat(p, t)})
	}
	failures := report.Failures()
	for i, t := range failures {
		if r.findFlaky && i < maxRepeated && t.Test != "" && ctx.Err() == nil {
			fail(t, r.runAlone(ctx, p, env, t))
		} else {
			fail(t, "")
		}
	}
	if len(failures) > 0 || r.run != "" || len(r.goFlags) > 0 || ctx.Err() != nil {
		return // some tests may not have begun
	}
	for _, t := range report.Results {
		if isForbiddenSkip(p, t) {
			fail(t, fmt.Sprintf(" may not be skipped in CI (%s); give it to a part of %s that has what it needs", t.Reason, tableFile))
		}
	}
	for _, stale := range r.staleNames(p, report.Results, chosen, reused) {
		r.failPart(p, fmt.Errorf("%s lists %s, but no such test has run", tableFile, stale))
	}
}

// faultless reports whether the results of a package give judge no reason for a failure.
func faultless(p *part, folder string, results []summary.Result) bool {
	isFault := func(t summary.Result) bool { return t.Outcome == summary.Fail || isForbiddenSkip(p, t) }
	return len(results) > 0 && !slices.ContainsFunc(results, isFault) && len(staleEntries(p, folder, results)) == 0
}

func isForbiddenSkip(p *part, t summary.Result) bool {
	return os.Getenv("CI") == "true" && !p.Beside && lacksProvision.MatchString(t.Reason)
}

// lacksProvision matches the reason of a test that lacks a server, a library or a toolchain that some part provides.
var lacksProvision = regexp.MustCompile("make test(-all)?`? (sets|installs|unpacks|finds)|\\.make/(libraries|brokers|rust)")

// runAlone runs a failed test once more, and says what that shows.
func (r *runner) runAlone(ctx context.Context, p *part, env []string, t summary.Result) string {
	report := summary.New(io.Discard)
	err := r.runGroup(ctx, report, p, env, []chosenPackage{{r.find(t.Package), selection{Run: exactly(t.Test)}}})
	passed := func(again summary.Result) bool { return again.Test == t.Test && again.Outcome == summary.Pass }
	switch {
	case err != nil:
		return fmt.Sprintf(" (could not run it again: %v)", err)
	case slices.ContainsFunc(report.Results, passed):
		return " (flaky: it passed when it ran again alone)"
	case len(report.Failures()) > 0:
		return " (it failed again alone)"
	}
	return " (it does not run alone)"
}

// repeat returns the command that repeats a test, or a package's tests.
func (r *runner) repeat(p *part, t summary.Result) string {
	if t.Test == "" {
		return fmt.Sprintf(".make/test -package %s %s", r.folder(t.Package), p.Name)
	}
	return fmt.Sprintf(".make/test -package %s -run %s %s", r.folder(t.Package), quote(exactly(t.Test)), p.Name)
}

// exactly returns the value of -run for one test or subtest.
func exactly(test string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$"
}

// staleNames returns the entries of a part that match no result.
func (r *runner) staleNames(p *part, results []summary.Result, chosen []chosenPackage, reused []string) (stale []string) {
	for _, folder := range slices.Sorted(maps.Keys(p.Tests)) {
		leftOut := r.pkg != "" && !slices.ContainsFunc(chosen, func(c chosenPackage) bool { return c.folder == folder })
		if leftOut || slices.Contains(reused, folder) {
			continue
		}
		own := slices.DeleteFunc(slices.Clone(results), func(t summary.Result) bool { return r.folder(t.Package) != folder })
		stale = append(stale, staleEntries(p, folder, own)...)
	}
	return stale
}

// staleEntries returns the entries for a folder that match none of its package's results.
func staleEntries(p *part, folder string, results []summary.Result) (stale []string) {
	for _, entry := range p.Tests[folder] {
		if !slices.ContainsFunc(results, func(t summary.Result) bool { return covers(entry, t) }) {
			stale = append(stale, folder+" "+entry)
		}
	}
	return stale
}

// covers reports whether an entry of the table names a result. A skipped test counts for its subtests, which never began.
func covers(entry string, t summary.Result) bool {
	levels, names := strings.Split(entry, "/"), strings.Split(t.Test, "/")
	if entry == everyTest {
		return true
	}
	if len(names) < len(levels) && t.Outcome != summary.Skip {
		return false
	}
	for i := range min(len(levels), len(names)) {
		if matches, err := regexp.MatchString(expression(levels[i:i+1]), names[i]); err != nil || !matches {
			return false
		}
	}
	return true
}

package main

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
)

const everything = "check main more"

func TestPassesAreReusedForTheSameFilesAndSettingsOnly(t *testing.T) {
	p := newProject(t)
	ci := (*runner).ci
	p.run("the first run", ci, true, everything)
	p.run("the same tree", ci, true, "main", "reused: 1 of 1 packages of more", "reused: check passed before")
	p.write("data.txt", "b")
	p.run("one changed byte", ci, true, everything, "not committed, such as data.txt")
	p.commit()
	p.run("one committed byte", ci, true, everything)
	t.Setenv("GUESTHAND_TEST_SEED", "7")
	p.run("another setting", ci, true, everything)
	t.Setenv("GOFLAGS", "-mod=mod")
	p.run("another setting of Go", ci, true, everything)
}

func TestChosenPartsLeaveTheirPasses(t *testing.T) {
	p := newProject(t)
	p.run("one part", onlyMore, true, "more", "all but more")
	p.run("the rest", (*runner).ci, true, "check main", "reused: 1 of 1 packages of more")
}

func TestCIListsEveryFailure(t *testing.T) {
	p := newProject(t)
	ci := (*runner).ci
	again := func(r *runner, ctx context.Context) bool {
		r.again = true
		return r.ci(ctx)
	}
	p.write(os.Getenv("BROKEN"), "once")
	p.run("a flaky test", ci, false, everything+" more", "failed: a TestShared/more (flaky: it passed when it ran again alone)\n"+
		"    .make/test -package a -run '^TestShared$/^more$' more\n", "\nFAIL: ")
	p.run("after a failure", ci, true, "main more", "reused: check")
	p.write(os.Getenv("BROKEN"), "always")
	p.run("two failures", again, false, everything+" more", "(it failed again alone)", "failed: check-one\n    make check-one\n")
	p.run("a failure has ended the earlier passes", ci, false, everything+" more")
}

// onlyMore runs CI for the part "more". The part "test" would only add time.
func onlyMore(r *runner, ctx context.Context) bool {
	r.only = []string{"more"}
	return r.ci(ctx)
}

// testFile returns a file with one test, which writes its package's name into $LOG and then runs some statements.
func testFile(name, statements string) string {
	return `package ` + name + `

import ("os"; "testing")

func TestIt(t *testing.T) {
	f, _ := os.OpenFile(os.Getenv("LOG"), os.O_APPEND|os.O_WRONLY, 0)
	f.WriteString("` + name + `\n")
	` + statements + `
}
`
}

// tableWith returns a table whose part "more" has some entries. Its step prepare writes into $LOG.
func tableWith(entries string) string {
	return `packages = ["./..."]
[[part]]
name = "test"
[[part]]
name = "more"
prepare = "echo prepare >>$LOG"
tests = { ` + entries + ` }
`
}

func TestOnlyPackagesWithoutAPassRun(t *testing.T) {
	p := newProject(t, map[string]string{
		tableFile:           tableWith(`b = ["TestIt"], "x/e2e/c" = ["*"]`),
		"docs/tutorial.md":  "a",
		"a/a_test.go":       testFile("a", ""),
		"b/b_test.go":       testFile("b", `os.ReadFile("../docs/tutorial.md")`),
		"x/e2e/c/c_test.go": testFile("c", ""),
	})
	p.run("the first run", onlyMore, true, "b c prepare")
	p.write("docs/tutorial.md", "b")
	p.commit()
	p.run("a changed page", onlyMore, true, "b prepare", "reused: 1 of 2 packages of more")
	p.write("x/e2e/c/c_test.go", testFile("c", "// changed"))
	p.commit()
	p.run("a changed test", onlyMore, true, "c prepare")

	clone := t.TempDir()
	p.git("clone", "--quiet", ".", clone)
	t.Chdir(clone)
	p.git("commit", "--quiet", "--amend", "--message", "another commit")
	p.run("another clone", func(r *runner, ctx context.Context) bool {
		r.only = []string{"test", "more"}
		return r.ci(ctx)
	}, true, "a", "reused: 2 of 2 packages of more")
	p.run("with a flag", func(r *runner, ctx context.Context) bool {
		r.goFlags = []string{"-short"}
		return onlyMore(r, ctx)
	}, true, "b c prepare", "none leaves a pass")
}

func TestAFaultLeavesOnlyThePassesOfOthers(t *testing.T) {
	const entries = `good = ["*"], fails = ["*"], exits = ["*"], broken = ["*"], skips = ["*"], stale = ["TestIt", "TestGone"]`
	p := newProject(t, map[string]string{
		tableFile:          tableWith(entries),
		"good/a_test.go":   testFile("good", ""),
		"fails/a_test.go":  testFile("fails", "t.Fail()"),
		"exits/a_test.go":  testFile("exits", "t.Run(`first`, func(*testing.T) {}); os.Exit(3)"),
		"broken/a_test.go": testFile("broken", "undefined()"),
		"skips/a_test.go":  testFile("skips", "t.Skip(`make test-all sets it`)"),
		"stale/a_test.go":  testFile("stale", ""),
	})
	p.run("the first run", onlyMore, false, "exits fails fails good prepare skips stale")
	p.run("the second run", onlyMore, false, "exits fails fails prepare skips stale", "reused: 1 of 6 packages", "failed: broken")
}

func TestASkipForAMissingToolPassesButLeavesNoPass(t *testing.T) {
	for kind, keys := range map[string]string{"an ordinary part": "", "a part like race": "beside = true\npackages = \"echo ./soak\"\n"} {
		t.Run(kind, func(t *testing.T) {
			p := newProject(t, map[string]string{
				tableFile:        tableWith(`soak = ["*"], tool = ["*"]`) + keys,
				"soak/a_test.go": testFile("soak", "t.Run(`long`, func(t *testing.T) { t.Skip(`make soak runs it`) })"),
				"tool/a_test.go": testFile("tool", "t.Run(`text`, func(t *testing.T) { t.Skip(`No wat2wasm`) })"),
			})
			p.run("the first run", onlyMore, true, "prepare soak tool", "no pass for more tool, which has skipped TestIt/text: No wat2wasm")
			p.run("the second run", onlyMore, true, "prepare tool", "reused: 1 of 2 packages")
		})
	}
}

func TestACheckWithoutACompilerPassesButLeavesNoPass(t *testing.T) {
	p := newProject(t, map[string]string{
		"Makefile": "check:\n\t@echo check >>$$LOG; echo 'guests: No Zig; the committed modules are not compared with their sources'\n",
	})
	onlyCheck := func(r *runner, ctx context.Context) bool {
		r.only = []string{checks.Name}
		return r.ci(ctx)
	}
	p.run("the first run", onlyCheck, true, "check", "no pass for check: No Zig")
	p.run("the second run", onlyCheck, true, "check")
}

func TestAnEntryWithoutAPackageFailsBesidePasses(t *testing.T) {
	p := newProject(t, map[string]string{tableFile: tableWith(`b = ["*"], gone = ["*"]`), "b/b_test.go": testFile("b", "")})
	p.run("the first run", onlyMore, false, "b prepare", "lists gone *")
	p.run("the second run", onlyMore, false, "", "lists gone *")
}

// tripwire calls a function when it is given a text.
type tripwire struct {
	io.Writer
	text string
	call func()
}

func (w tripwire) Write(b []byte) (int, error) {
	if strings.Contains(string(b), w.text) {
		w.call()
	}
	return w.Writer.Write(b)
}

func TestAnInterruptionKeepsTheFinishedPackages(t *testing.T) {
	p := newProject(t, map[string]string{
		tableFile:           tableWith(`b = ["*"], "x/e2e/c" = ["*"]`),
		"b/b_test.go":       testFile("b", ""),
		"x/e2e/c/c_test.go": testFile("c", ""),
	})
	p.run("an interruption", func(r *runner, ctx context.Context) bool {
		ctx, interrupt := context.WithCancel(ctx)
		defer interrupt()
		r.out = tripwire{r.out, "ok  \texample.com/small/b", interrupt}
		return onlyMore(r, ctx)
	}, false, "b prepare", "the run was interrupted")
	p.run("the next run", onlyMore, true, "c prepare")
}

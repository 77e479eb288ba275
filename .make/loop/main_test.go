package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == startWord {
		os.Exit(startBinary(os.Args[2:]))
	}
	programs = []string{"make"} // asking all compilers for their versions would take most of the tests' time
	os.Exit(m.Run())
}

// The tests of the small project write their names into the file $LOG. One of them fails while the file $BROKEN exists. If
// that file says "once", the test deletes it.
var projectFiles = map[string]string{
	"go.mod":     "module example.com/small\n\ngo 1.26\n",
	"Makefile":   "check: check-one\ncheck-one:\n\t@echo check >>$$LOG; ! grep -qs always $$BROKEN\n",
	"data.txt":   "a",
	".make/rust": "#!/bin/sh\n",
	tableFile: `packages = ["./..."]
[[part]]
name = "test"
[[part]]
name = "more"
needs = ["echo export GIVEN=yes"]
tests = { a = ["TestShared/more"] }
`,
	"a/a_test.go": `package a

import ("os"; "testing")

func ran(t *testing.T) {
	if os.Getenv("GOGC") != "" {
		t.Error("the test has the GOGC of the compiler")
	}
	f, _ := os.OpenFile(os.Getenv("LOG"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	f.WriteString(t.Name() + "\n")
}

func TestShared(t *testing.T) {
	t.Run("main", ran)
	t.Run("more", func(t *testing.T) {
		if os.Getenv("GIVEN") == "" {
			t.Skip("GIVEN is not set; make test-all sets it")
		}
		ran(t)
		if how, err := os.ReadFile(os.Getenv("BROKEN")); err == nil {
			if string(how) == "once" {
				os.Remove(os.Getenv("BROKEN"))
			}
			t.Fatal("broken")
		}
	})
}
`,
}

// project is a small repository with a table of parts. It is the working directory.
type project struct {
	*testing.T
	outside string // a folder for the cache and the files of the variables
}

// newProject commits projectFiles, with the files of more on top.
func newProject(t *testing.T, more ...map[string]string) project {
	p := project{t, t.TempDir()}
	t.Chdir(t.TempDir())
	t.Setenv("LOG", filepath.Join(p.outside, "log"))
	t.Setenv("BROKEN", filepath.Join(p.outside, "broken"))
	t.Setenv("GOGC", "")
	t.Setenv("CI", "true")
	t.Setenv("MAKEFLAGS", "")
	for _, files := range append([]map[string]string{projectFiles}, more...) {
		for file, text := range files {
			p.write(file, text)
		}
	}
	p.git("init", "--quiet")
	p.commit()
	return p
}

func (p project) write(file, text string) {
	p.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		p.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o700); err != nil {
		p.Fatal(err)
	}
}

func (p project) git(args ...string) {
	p.Helper()
	own := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}
	if out, err := exec.Command("git", append(own, args...)...).CombinedOutput(); err != nil {
		p.Fatalf("git %s: %v\n%s", args, err, out)
	}
}

func (p project) commit() {
	p.git("add", "--all")
	p.git("commit", "--quiet", "--message", "a change")
}

// run gives a runner to do. It checks the verdict, which tests and checks have run, and that the output has some texts.
func (p project) run(when string, do func(*runner, context.Context) bool, wantPassed bool, wantRan string, texts ...string) {
	p.Helper()
	p.write(os.Getenv("LOG"), "")
	var out lockedText
	r, err := newRunner(p.Context(), options{}, &out)
	if err != nil {
		p.Fatal(err)
	}
	defer os.RemoveAll(r.work)
	r.cache = p.outside
	r.ending.Details = p.outside
	passed := do(r, p.Context())
	log, err := os.ReadFile(os.Getenv("LOG"))
	if err != nil {
		p.Fatal(err)
	}
	ran := strings.Join(slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(string(log), "TestShared/", ""))), " ")
	lacks := slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out.String(), text) })
	if passed != wantPassed || ran != wantRan || lacks {
		p.Errorf("%s: passed is %t after %q, want %t after %q, and %q in:\n%s", when, passed, ran, wantPassed, wantRan, texts, out.String())
	}
}

// lockedText is written by the parts and the checks at once.
type lockedText struct {
	mu sync.Mutex
	strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Builder.Write(b)
}

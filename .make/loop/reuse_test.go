package main

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/.make/summary"
)

// These tests start no test binary. They ask which packages are due, and then act as if those had passed.

// twoParts has the package a in two parts, and b and c in one each. Of these, b names a page, and c names a test file of a.
var twoParts = map[string]string{
	tableFile: `packages = ["./..."]
[[part]]
name = "test"
[[part]]
name = "one"
tests = { a = ["*"], b = ["*"] }
[[part]]
name = "two"
tests = { a = ["TestShared"], c = ["*"] }
`,
	"b/b_test.go":            testFile("b", `os.ReadFile("../docs/tutorial.md")`),
	"c/c_test.go":            testFile("c", `os.ReadFile("../a/example_test.go")`),
	"a/example_test.go":      "package a\n",
	"lib/lib.go":             "package lib\n\n//go:embed page.html help.md all:sdk\nvar files string\n",
	"lib/page.html":          "",
	"lib/help.md":            "",
	"lib/sdk/sdk_test.go":    "package sdk\n",
	"a/testdata/one_test.go": "",
	"samples/mail/text.md":   "",
	"docs/tutorial.md":       "",
	"docs/brokers/nats.md":   "",
	"docs/brokers/redis.md":  "",
	"README.md":              "",
	".gitignore":             "/bin/\n/data/\n/plugins/*.wasm\nnode_modules/\n*.test\n.env\nlocal.go\ngo.work\n",
}

const allPackages = "one/a one/b two/a two/c"

// due returns the packages without a pass, and gives them one. It calls meanwhile in between.
func (p project) due(r *runner, meanwhile func()) string {
	p.Helper()
	passes, err := openPasses(p.Context(), p.outside+"/passes", options{}, io.Discard)
	if err != nil {
		p.Fatal(err)
	}
	var names []string
	var earned []pass
	for _, part := range r.table.rest() {
		chosen, err := r.choosePackages(p.Context(), part, nil)
		if err != nil {
			p.Fatal(err)
		}
		u := passes.reuseFor(part, nil)
		due, _ := u.divide(r, chosen)
		for _, c := range due {
			names = append(names, part.Name+"/"+c.folder)
			earned = append(earned, u.due[c.folder])
		}
	}
	meanwhile()
	passes.record(p.Context(), earned...)
	return strings.Join(slices.Sorted(slices.Values(names)), " ")
}

func (p project) runner() *runner {
	p.Helper()
	r, err := newRunner(p.Context(), options{}, io.Discard)
	p.must(err)
	p.Cleanup(func() { p.must(os.RemoveAll(r.work)) })
	return r
}

func (p project) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// change adds an empty line to a file, which may be new.
func (p project) change(file string) {
	p.Helper()
	text, err := os.ReadFile(file)
	if !os.IsNotExist(err) {
		p.must(err)
	}
	p.write(file, string(text)+"\n")
}

func TestAChangeRepeatsThePackagesThatCanSeeIt(t *testing.T) {
	p := newProject(t, twoParts)
	p.must(os.Symlink("../../docs/brokers/redis.md", "a/testdata/link"))
	p.commit()
	r := p.runner()
	expect := func(what, want string) {
		t.Helper()
		p.commit()
		if got := p.due(r, func() {}); got != want {
			t.Errorf("after a change to %s, these packages run: %q, want %q", what, got, want)
		}
	}
	p.due(r, func() {})
	for _, tt := range []struct{ what, file, want string }{
		{"a source file", "lib/lib.go", allPackages},
		{"an embedded file", "lib/page.html", allPackages},
		{"embedded Markdown", "lib/help.md", allPackages},
		{"a test file in an embedded folder", "lib/sdk/sdk_test.go", allPackages},
		{"a test file in testdata", "a/testdata/one_test.go", allPackages},
		{"a sample's Markdown", "samples/mail/text.md", allPackages},
		{"the target of a link", "docs/brokers/redis.md", allPackages},
		{"a script", ".make/rust", allPackages},
		{"the table", tableFile, allPackages},
		{"a page with a reader", "docs/tutorial.md", "one/b"},
		{"a page without a reader", "docs/brokers/nats.md", ""},
		{"the README", "README.md", ""},
		{"a test file", "a/a_test.go", "one/a two/a"},
		{"a test file with a reader", "a/example_test.go", "one/a two/a two/c"},
	} {
		p.change(tt.file)
		expect(tt.what, tt.want)
	}
	p.must(os.Chmod(".make/rust", 0o600))
	expect("a script's mode", allPackages)
	p.must(os.Remove("docs/tutorial.md"))
	expect("the list of pages", "one/b")
}

func TestIgnoredFilesThatABuildCouldUseRuleOutPasses(t *testing.T) {
	p := newProject(t, twoParts)
	r := p.runner()
	p.due(r, func() {})
	for _, file := range []string{"bin/guesthand", "data/ledger.db", "plugins/orders.wasm", ".env", "a/a.test"} {
		p.change(file)
	}
	if got := p.due(r, func() {}); got != "" {
		t.Errorf("with ignored files that no build uses, these packages run: %q, want none", got)
	}
	for _, file := range []string{
		"lib/sdk/node_modules/index.js", "lib/sdk/sdk.test", "lib/sdk/.env", // embedded
		"a/testdata/.env", "samples/node_modules/index.js", "lib/local.go", "go.work",
	} {
		p.change(file)
		_, err := openPasses(t.Context(), p.outside+"/passes", options{}, io.Discard)
		if err == nil || !strings.Contains(err.Error(), file) {
			t.Errorf("with the ignored file %s, openPasses() = %v, want an error that names it", file, err)
		}
		p.must(os.Remove(file))
	}
}

func TestAnEditDuringARunSpoilsThePassesThatCanSeeIt(t *testing.T) {
	for _, tt := range []struct {
		name      string
		meanwhile func(project)
		want      string
	}{
		{"an edit that is taken back", func(p project) { p.must(os.Chtimes("data.txt", time.Time{}, time.Unix(1, 0))) }, allPackages},
		{"a new file", func(p project) { p.change("b/new_test.go") }, "one/b"},
		{"a new file that Git ignores", func(p project) { p.change("lib/sdk/node_modules/index.js") }, allPackages},
		{"a build's output", func(p project) { p.change("bin/guesthand") }, ""},
		{"a commit of prose", func(p project) {
			p.change("docs/tutorial.md")
			p.change("docs/brokers/postgresql.md")
			p.commit()
		}, "one/b"},
		{"a commit that removes a file", func(p project) {
			p.must(os.Remove("a/example_test.go"))
			p.commit()
		}, "one/a two/a two/c"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newProject(t, twoParts)
			r := p.runner()
			p.git("tag", "before")
			p.due(r, func() { tt.meanwhile(p) })
			p.git("reset", "--quiet", "--hard", "before")
			p.git("clean", "--quiet", "--force", "-dx")
			if got := p.due(r, func() {}); got != tt.want {
				t.Errorf("these packages have no pass: %q, want %q", got, tt.want)
			}
		})
	}
}

// After an interruption, all results of a package may be good although some of its tests never began.
func TestAPassNeedsTheEndOfThePackageAndAResult(t *testing.T) {
	p := newProject(t, twoParts)
	r := p.runner()
	passes, err := openPasses(t.Context(), p.outside+"/passes", options{}, io.Discard)
	p.must(err)
	part := &part{Name: "one", Beside: true}
	chosen, err := r.choosePackages(t.Context(), part, nil)
	p.must(err)
	u := passes.reuseFor(part, nil)
	u.divide(r, chosen)

	ended := &endWatcher{Writer: io.Discard}
	report := summary.New(ended)
	report.PrintPackage("example.com/small/a", true, 0)
	report.PrintPackage("example.com/small/c", true, 0)
	u.record(t.Context(), chosen, ended, []summary.Result{
		{Package: "example.com/small/a", Test: "TestIt", Outcome: summary.Pass},
		{Package: "example.com/small/b", Test: "TestIt", Outcome: summary.Pass},
	})
	if _, reused := u.divide(r, chosen); !slices.Equal(reused, []string{"a"}) {
		t.Errorf("the packages %q have a pass, want only a", reused)
	}
}

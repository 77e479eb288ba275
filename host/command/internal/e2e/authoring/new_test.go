package authoring_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/scaffold"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// tool finds a compiler: the one in the environment variable, which build.sh also uses, or the first of the
// names that is installed.
func tool(variable string, names ...string) string {
	for _, name := range append([]string{os.Getenv(variable)}, names...) {
		if path, err := exec.LookPath(name); err == nil && name != "" {
			return path
		}
	}
	return ""
}

// hasRuntime reports whether clang has its runtime library for WASI.
func hasRuntime(clang string) bool {
	path, err := exec.Command(clang, "--target=wasm32-wasi", "-print-libgcc-file-name").Output()
	if err == nil {
		_, err = os.Stat(strings.TrimSpace(string(path)))
	}
	return err == nil
}

// toolchain returns the environment for a language's build.sh. It skips the test if the tools are not
// installed.
func toolchain(t *testing.T, lang string) (env []string) {
	t.Helper()
	need := func(variable string, names ...string) {
		path := tool(variable, names...)
		if path == "" {
			t.Skipf("no %s here", names[0])
		}
		env = append(env, variable+"="+path)
	}
	switch lang {
	case "go":
		need("GO", "go")
	case "rust":
		need("RUSTC", "/usr/bin/rustc", "rustc")
		if sitetest.RustForWASI(t, strings.TrimPrefix(env[0], "RUSTC=")) == "" {
			t.Skip("rustc has no target or no linker for WASI here (Debian: libstd-rust-dev-wasm32, lld)")
		}
	case "c":
		need("CC", "clang-19", "clang")
		if wasi, _ := filepath.Glob("/usr/lib/wasm32-wasi/libc.a"); wasi == nil && os.Getenv("CC") == "" {
			t.Skip("no wasi-libc here")
		}
		if cc := strings.TrimPrefix(env[0], "CC="); !hasRuntime(cc) {
			t.Skipf("%s has no runtime library for wasm32 here (Debian: libclang-rt-19-dev-wasm32)", cc)
		}
	case "assemblyscript":
		if tool("ASC", "asc") != "" { // npm is not needed if the compiler is installed
			need("ASC", "asc")
			break
		}
		npm := tool("", "npm")
		if npm == "" {
			t.Skip("neither asc nor npm, which fetches it, here")
		}
		if out, err := exec.CommandContext(t.Context(), npm, "view", "assemblyscript@^0.28.0", "version").CombinedOutput(); err != nil {
			if os.Getenv("CI") == "" {
				t.Skip("no asc here, and npm cannot reach its registry")
			}
			t.Fatalf("%v\n%s", err, out)
		}
		env = append(env, "npm_config_prefer_offline=true")
	case "zig":
		need("ZIG", "zig")
	case "wat":
		need("WABT", "wat2wasm")
	}
	return env
}

// tutorial returns the commands in docs/handlers/developing.md that create a project and deploy its module, changed to another
// language and dialect.
func tutorial(t *testing.T, l scaffold.Language, dialect engine.Dialect) string {
	t.Helper()
	command, ok := strings.CutSuffix(indented(manualPage(t, "docs/handlers/developing.md"))[0], " --lang go\n")
	if !ok {
		t.Fatal("docs/handlers/developing.md has no commands to make a project")
	}
	command += " --lang " + l.Name
	if dialect != engine.Native {
		command += " --dialect " + string(dialect)
	}
	host := indented(handlersSection(t, "A host to try them on"))
	return strings.Join(slices.Concat([]string{command + "\n"}, indented(manualPage(t, "docs/handlers/developing.md"))[1:4], host[2:]), "")
}

// indented returns the lines of a page that show what to type.
func indented(page string) (typed []string) {
	for line := range strings.Lines(page) {
		if command, ok := strings.CutPrefix(line, "    "); ok {
			typed = append(typed, command)
		}
	}
	return typed
}

func manualPage(t *testing.T, name string) string {
	t.Helper()
	doc, err := os.ReadFile(sitetest.Root + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(doc)
}

// handlersSection returns the text below a heading of the pages for authors, up to the next section.
func handlersSection(t *testing.T, title string) string {
	t.Helper()
	for _, name := range []string{
		"docs/handlers/developing.md", "docs/handlers/http.md",
		"docs/languages/go.md", "docs/languages/javascript.md", "docs/languages/python.md",
		"docs/languages/rust.md", "docs/languages/others.md",
	} {
		if _, section, ok := strings.Cut(manualPage(t, name), "# "+title+"\n"); ok {
			section, _, _ = strings.Cut(section, "\n## ")
			return section
		}
	}
	t.Fatalf("the manual has no section %s", title)
	return ""
}

// The commands of the tutorial work in every language: they create a project, build it, test it, and give the module to
// a running host, which uses it.
func TestHandlersTutorials(t *testing.T) {
	for _, l := range scaffold.Languages {
		for _, dialect := range l.Dialects() {
			t.Run(l.Name+"/"+string(dialect), func(t *testing.T) {
				env := toolchain(t, l.Name)
				s := sitetest.New(t, tutorialConfig(t))
				host := s.Start()
				out := s.Shell(tutorial(t, l, dialect), env...)
				if !strings.Contains(out, "ok    hello.txt: success, Hello, Ada!\n") || !strings.HasSuffix(out, "\nHello, Grace!") {
					t.Errorf("the commands print\n%s", out)
				}
				s.TryProject(dialect)
				if dialect == engine.Native {
					tryCrash(s, l, env)
					tryAPI(s, l, env, host)
				}
			})
		}
	}
}

// tutorialConfig returns the configuration of the tutorial, without a port and with a short wait for missing
// handlers.
func tutorialConfig(t *testing.T) string {
	t.Helper()
	section := handlersSection(t, "A host to try them on")
	_, config, _ := strings.Cut(section, "```toml\n")
	config, _, _ = strings.Cut(config, "```")
	return config + `unknown_job = { wait = "200ms", tries = 0 }
[queues.once]
broker = "local"
[admin]
listen = "none"
`
}

// The list of files that new prints is complete.
func TestNewProjects(t *testing.T) {
	s := sitetest.New(t, sitetest.Quiet)
	for _, l := range scaffold.Languages {
		for _, dialect := range l.Dialects() {
			name := l.Name + "-" + string(dialect)
			made := sitetest.Lines[scaffold.MadeProject](t, s.Must("new", name, "--lang", l.Name, "--dialect", string(dialect), "--json"))[0]
			if made.Name != name || made.Lang != l.Name || made.Dialect != string(dialect) || made.Module != name+".wasm" ||
				made.Next[0] != "cd "+name || made.Needs != l.Needs {
				t.Errorf("%+v", made)
			}
			if command, _, _ := strings.Cut(made.Next[2], " "); command != "guesthand" {
				if !filepath.IsAbs(command) {
					command = filepath.Join(s.Dir, name, command)
				}
				if _, err := os.Stat(command); err != nil {
					t.Errorf("the next steps name a missing file: %v", err)
				}
			}
			var found []string
			root := filepath.Join(s.Dir, name)
			err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
				if err == nil && !d.IsDir() {
					file, err := filepath.Rel(root, path)
					found = append(found, filepath.ToSlash(file))
					return err
				}
				return err
			})
			slices.Sort(found)
			if err != nil || !slices.Equal(found, made.Files) {
				t.Errorf("%s has %v (%v), said were %v", name, found, err, made.Files)
			}
		}
	}
}

// The tests of a Go project pass. It can use net/http, and all of its packages use the same copy of the SDK.
func TestNewGoProjectHasTransport(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Must("new", "hello", "--lang", "go")
	s.Shell("cd hello && go vet ./... && go test ./...")
	used := s.Shell("cd hello && GOOS=wasip1 GOARCH=wasm go list -deps ./... | grep guesthand")
	if strings.Count(used, "handler/guesthand") != strings.Count(used, "\n") || !strings.Contains(used, "/guesthttp\n") {
		t.Errorf("the project uses\n%s", used)
	}
}

// The next steps that new prints work even if guesthand is not in the PATH.
func TestNewSaysWhatToType(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, tutorialConfig(t))
	s.Start()
	made := sitetest.Lines[scaffold.MadeProject](t, s.Must("new", "hello", "--lang", "javascript", "--json"))[0]
	c := exec.CommandContext(t.Context(), "sh", "-eu", "-c", strings.Join(made.Next, "\n"))
	c.Dir = s.Dir
	c.Env = append(os.Environ(), sitetest.BeMain+"=1", "GUESTHAND_CONFIG=")
	if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "Hello, Ada!") ||
		!strings.Contains(string(out), "hello serves ") {
		t.Errorf("%q: %v\n%s", made.Next, err, out)
	}
}

func TestNewRefuses(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("there", "")
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"there", "--lang", "wat"}, "there already exists"},
		{[]string{"plugins", "--lang", "wat"}, "plugins already exists"},
		{[]string{"Resize", "--lang", "wat"}, `"Resize" is not a valid name for a job`},
		{[]string{"../up", "--lang", "wat"}, `"../up" is not a valid name for a job`},
		{[]string{"a", "--lang", "rusty"}, `unknown language "rusty"` + "\nhint: did you mean rust?"},
		{[]string{"a", "--lang", "cobol"}, "hint: one of go, rust, c, "},
		{[]string{"a"}, "--lang is missing"},
		{[]string{"a", "--lang", "wat", "--dialect", "command"}, "WebAssembly text has no command form"},
		{[]string{"a", "--lang", "go", "--dialect", "extism"}, "see docs/languages/extism.md"},
		{[]string{"a", "--lang", "go", "--dialect", "wasi"}, `unknown dialect "wasi"`},
		{[]string{"a", "--lang", "go", "--example", "db"}, `unknown example "db"` + "\nhint: one of database"},
		{[]string{"a", "--lang", "wat", "--example", "database"}, "no example database in WebAssembly text\nhint: use --lang with one of go"},
		{[]string{"a", "--lang", "go", "--example", "database", "--dialect", "command"}, "the example database has no command form"},
	} {
		out, stderr, status := s.Do(append([]string{"new"}, tc.args...)...)
		if status != sitetest.ExitUsage || out != "" || !strings.Contains(stderr, tc.want) {
			t.Errorf("new %v: status %d, %s%s", tc.args, status, out, stderr)
		}
		if _, err := os.Stat(filepath.Join(s.Dir, "a")); err == nil {
			t.Fatalf("new %v left a directory", tc.args)
		}
	}
}

// The manual lists the same tools as new.
func TestHandlersNeeds(t *testing.T) {
	for _, l := range scaffold.Languages {
		section := handlersSection(t, l.Title)
		if !strings.Contains(section, l.Needs) {
			t.Errorf("the manual, %s, lacks: %s", l.Title, l.Needs)
		}
	}
}

// The manual shows the same handlers as new creates.
func TestHandlersShown(t *testing.T) {
	for _, l := range scaffold.Languages {
		if l.Name == "javascript" || l.Name == "wat" {
			continue // the manual does not show this language
		}
		p, err := scaffold.NewProject("hello", l.Name, string(engine.Native))
		if err != nil {
			t.Fatal(err)
		}
		_, shown, _ := strings.Cut(handlersSection(t, l.Title), "\n```")
		_, shown, _ = strings.Cut(shown, "\n")
		shown, _, _ = strings.Cut(shown, "```")
		if source, _, _ := strings.Cut(string(p.Files[l.Source]), "\n#[cfg(test)]"); shown == "" || !strings.HasSuffix(source, shown) {
			t.Errorf("the manual, %s, shows\n%s\nand %s is\n%s", l.Title, shown, l.Source, source)
		}
	}
}

// TestHandlersWithoutSDK compiles the program in the last section of docs/languages/others.md.
func TestHandlersWithoutSDK(t *testing.T) {
	_, source, _ := strings.Cut(handlersSection(t, "Any other language"), "```c\n")
	source, _, _ = strings.Cut(source, "```")
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("hello.c", source)
	cc := strings.TrimPrefix(toolchain(t, "c")[0], "CC=")
	build := exec.CommandContext(t.Context(), cc, "--target=wasm32-wasi", "-O2", "-o", "hello.wasm", "hello.c")
	build.Dir = s.Dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, tc := range []struct {
		args                  []string
		outcome, text, result string
	}{
		{[]string{"--payload", "Ada"}, "success", "", "Hello, Ada!"},
		{nil, "permanent", "no name", ""},
		{[]string{"--payload", "Ada", "--header", "busy=1"}, "retry-after", "", ""},
	} {
		out, _, _ := s.Do(append([]string{"invoke", "hello.wasm", "--json"}, tc.args...)...)
		if got := sitetest.Lines[sitetest.Invocation](t, out)[0]; got.Outcome != tc.outcome || got.Error != tc.text || got.Result != tc.result {
			t.Errorf("%v: %+v", tc.args, got)
		}
	}
}

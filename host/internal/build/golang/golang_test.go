package golang

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

const (
	goMod   = "module shop\ngo 1.24\n"
	handler = "\nfunc main() {}\n\n//go:wasmexport handle\nfunc handle() int64 { return 0 }\n"
)

// collect runs the first step for the file main.go in a folder.
func collect(t *testing.T, dir string) (*builder, report.Report, error) {
	b := &builder{request: build.Request{File: filepath.Join(dir, "main.go")}}
	t.Cleanup(func() {
		checktest.Prints(t, "Close()", b.Close(), nil)
		if _, err := os.Stat(b.tempDir); err == nil {
			t.Errorf("%s exists after Close", b.tempDir)
		}
	})
	findings, err := b.Collect(t.Context())
	return b, findings, err
}

// withModule returns a go.mod's lines and the files for a module that is in the folder vendored/NAME.
func withModule(module string, files tree) (lines string, all tree) {
	folder := "vendored/" + path.Base(module)
	all = tree{folder + "/go.mod": "module " + module + "\ngo 1.24\n"}
	for name, text := range files {
		all[folder+"/"+name] = text
	}
	return fmt.Sprintf("require %s v0.1.0\nreplace %[1]s => ./%s\n", module, folder), all
}

func TestProgramsThatAreNoHandlers(t *testing.T) {
	for want, files := range map[string]tree{
		"has the package lib; build the package main": {"go.mod": goMod, "main.go": "package lib"},
		"does not start River, asynq or":              {"go.mod": goMod, "main.go": "package main\nfunc main() {}"},
		"go.mod":                                      {"main.go": "package main\nfunc main() {}"},
	} {
		if _, _, err := collect(t, buildtest.Plant(t, files)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Collect() = %v, want %q", err, want)
		}
	}
}

func TestKindOfModule(t *testing.T) {
	buildtest.SkipIfShort(t)
	for _, tc := range []struct{ dir, handler, want string }{
		{buildtest.Plant(t, tree{"go.mod": goMod, "main.go": "package main" + handler}), "", "false false true"},
		{"../testdata/lambdago", "", "true false true"},
		{"../../../command/internal/e2e/testdata/moving-go", "", "false true true"},
	} {
		b, _, err := collect(t, tc.dir)
		if err != nil {
			t.Fatalf("Collect() of %s = %v", tc.dir, err)
		}
		m, err := b.Link(t.Context())
		checktest.Prints(t, "ForLambda, NeedsWorker and OpaqueStart of "+tc.dir, fmt.Sprint(m.ForLambda, m.NeedsWorker, m.OpaqueStart, err), tc.want+" <nil>")
		checktest.Prints(t, "whether the module has the start for workers", bytes.Contains(m.Wasm, []byte(queueing.NeedsWorker)), m.NeedsWorker)
		checktest.Prints(t, "whether the module has the start for Lambda", bytes.Contains(m.Wasm, []byte("/lambda.Prepare\x00")), m.ForLambda)
	}
}

func TestPackagesThatDoNotCompile(t *testing.T) {
	buildtest.SkipIfShort(t)
	unixLines, unix := withModule("golang.org/x/sys", tree{"unix/a_linux.go": "package unix\nconst SIGINT = 2\nfunc Sync() {}"})
	libLines, lib := withModule("example.com/lib", tree{
		"linux/a_linux.go": "//go:build linux\n\npackage linux\nconst Name = 1", "linux/a_other.go": "//go:build !linux\n\npackage linux\nconst Name = 2",
		"linux/b_linux.go": "package linux\nconst Only = 1", "linux/a.go": "package linux\nconst Both = Name + Only",
		"lock/a.go": "package lock\nimport (\n\"strings\"\n\"syscall\"\n)\ntype File struct{}\n" +
			"func (*File) Lock() (a, b int, err error) { strings.Clone(\"\"); return 0, 0, syscall.Flock(0, 0) }\nfunc Must() { syscall.Flock(0, 0) }",
		"signal/a.go": "package signal\nimport \"golang.org/x/sys/unix\"\nvar Stop = unix.SIGINT\nfunc Sync() { unix.Sync() }",
		"native/a.go": "package cgo\nimport \"C\"\nfunc F() {}", "between/a.go": "package between\nimport \"example.com/lib/native\"\nvar F = cgo.F",
		"early/a.go": "package early\nimport \"syscall\"\nfunc init() { syscall.Flock(0, 0) }",
	})
	for name, imports := range map[string]string{
		"repaired": `import (_ "example.com/lib/linux"; _ "example.com/lib/lock"; _ "example.com/lib/signal"; "syscall")` + "\nfunc own() { syscall.Flock(0, 0) }",
		"given-up": `import (_ "example.com/lib/between"; _ "example.com/lib/early")`,
		"mistake":  "func own() { misspelt() }",
	} {
		t.Run(name, func(t *testing.T) {
			_, findings, err := collect(t, buildtest.Plant(t, unix, lib, tree{"go.mod": goMod + unixLines + libLines, "main.go": "package main\n" + imports + handler}))
			buildtest.Golden(t, findings.Text("h")+fmt.Sprintln(err))
		})
	}
}

// inMemory returns a builder whose project is the package main of these files, as go list would describe it.
func inMemory(t *testing.T, files tree, imports ...string) (*builder, []*pkg) {
	dir := buildtest.Plant(t, files)
	project := module{Path: "shop", Dir: dir, Main: true}
	var packages []*pkg
	for _, imported := range imports {
		packages = append(packages, &pkg{ImportPath: imported, Name: path.Base(imported), Dir: "/elsewhere"})
	}
	packages = append(packages, &pkg{ImportPath: "shop", Name: "main", Dir: dir, Module: project, GoFiles: []string{"main.go"}, Imports: imports})
	o := &overlay{dir: dir, temp: t.TempDir(), files: map[string]string{}, project: project, modCache: "/no cache/"}
	return &builder{overlay: o, sdk: "shop/guesthand"}, packages
}

// overlaid returns the files of the overlay that are directly in the project's folder.
func overlaid(t *testing.T, b *builder) (all string) {
	for _, file := range slices.Sorted(maps.Keys(b.files)) {
		if filepath.Dir(file) != b.dir {
			continue
		}
		text, err := b.read(file)
		if err != nil {
			t.Fatal(err)
		}
		all += "--- " + filepath.Base(file) + "\n" + text + "\n"
	}
	return all
}

func TestProvideSDK(t *testing.T) {
	const source = `package main; import ("` + awsLambda + `"; "` + sdkPath + `")`
	for imported, sdk := range map[string]string{sdkPath: sdkPath, "os": "shop/guesthand"} {
		b, packages := inMemory(t, tree{"main.go": source}, imported)
		b.sdk = ""
		b.project = module{}
		checktest.Prints(t, "provideSDK()", b.provideSDK(t.Context(), packages), nil)
		checktest.Prints(t, "the overlay", overlaid(t, b), "--- main.go\n"+`package main; import ("`+sdk+`/lambda"; "`+sdk+`")`+"\n")
		_, copied := b.files[filepath.Join(b.dir, SDKFolder, "guesthand.go")]
		checktest.Prints(t, "whether a project that imports "+imported+" gets a copy", copied, sdk != sdkPath)
	}
}

func TestLinkToolchain(t *testing.T) {
	o := &overlay{temp: t.TempDir()}
	checktest.Prints(t, "linkToolchain()", o.linkToolchain(buildtest.Plant(t, tree{"bin/go": "the command"})), nil)
	text, err := os.ReadFile(o.command)
	checktest.Prints(t, "the command", []any{string(text), err}, "[the command <nil>]")
	checktest.Prints(t, "the environment", o.env, []string{"GOROOT=" + filepath.Join(o.temp, "toolchain"), "GOTOOLCHAIN=local"})
}

func TestStartAndReport(t *testing.T) {
	for name, tc := range map[string]struct {
		files   tree
		imports []string
	}{
		"river": {tree{"db/a.sql": "INSERT INTO public.river_job", "db/b.sql": "insert into river_job", "db/c.sql": "select 1", "a.txt": "insert into river_job",
			"vendor/a.sql": "insert into river_job", "main.go": `package main
import (r "github.com/riverqueue/river"; "os"; "os/exec")
const prefix, kind, loop = "shop.", prefix + "mail", loop
type Mail struct{}
func (Mail) Kind() string { return string(kind) }
type Unworked struct{}
func (Unworked) Kind() string { return "unworked" }
func work(j *r.Job[Mail]) { os.Open("a"); exec.Command("a"); client.JobCancelTx() }
func main() {
	r.NewWorkers()
	_ = map[string]r.QueueConfig{"Slow Lane": {}, loop: {}}
	_ = r.InsertOpts{Queue: "mails", Tag: "no queue", UniqueOpts: r.UniqueOpts{}}
	client.Queues().Add("late")
	os.ReadFile(os.Getenv("DATABASE_URL") + os.Getenv(prefix) + os.Getenv(computed()) + os.Expand("NO"))
	r.NewPeriodicJob(); r.JobCompleteTx(); conn.WaitForNotification()
}`}, []string{river.path, "os", "os/exec", "github.com/jackc/pgx/v5"}},
		"asynq": {tree{"a.sql": "insert into river_job", "main.go": `package main
import ("github.com/hibiken/asynq"; "net/http")
func register(name string, f func()) { mux.HandleFunc(name, f) }
func main() {
	asynq.NewServer(nil, asynq.Config{Queues: map[string]int{"critical": 6}})
	_ = map[string]int{QueueLow: 1, "no queue": 2}
	mux.Handle("mail", nil); mux.HandleFunc("GET /health", nil); mux.Handle("one argument")
	register("wrapped", nil); other("not wrapped", nil)
	asynq.Queue("sent"); asynq.NewInspector(); asynq.Group(""); http.ListenAndServe()
}
const QueueLow = "low"`}, []string{asynq.path, "net/http"}},
		"lambda":          {tree{"main.go": "package main"}, []string{"shop/guesthand/lambda"}},
		"lambda-with-all": {tree{"main.go": "package main"}, []string{"shop/guesthand/lambda", "net/http", awsLambdaContext}},
		"only-sends":      {tree{"main.go": "package main\nimport \"github.com/hibiken/asynq\"\nvar _, _ = asynq.NewClient, other.NewServer"}, []string{asynq.path}},
	} {
		t.Run(name, func(t *testing.T) {
			b, packages := inMemory(t, tc.files, tc.imports...)
			err := b.addStart(t.Context(), packages)
			buildtest.Golden(t, strings.ReplaceAll(b.report.Text("h")+overlaid(t, b)+fmt.Sprintln(err), b.dir, "."))
		})
	}
}

func TestPatchedSource(t *testing.T) {
	b, packages := inMemory(t, tree{"main.go": `package main
func (c *Client[T]) Start() {}
func (c *Client[T]) JobGet(id int) (*Row, error) {
	return nil, nil
}
func (c *Client[T]) QueuePause() {}
func (c *Client[T]) Insert() {}
func init() {}
`})
	checktest.Prints(t, "apply()", b.apply(t.Context(), packages[0], river.patch), nil)
	text, err := b.read(filepath.Join(b.dir, "main.go"))
	var names []string
	for _, file := range slices.Sorted(maps.Keys(b.files)) {
		names = append(names, filepath.Base(file))
	}
	buildtest.Golden(t, text+fmt.Sprintln("\n", names, err))
}

func TestWhichPackagesArePatched(t *testing.T) {
	for sdk, want := range map[string]string{"shop/guesthand": "[asynq guesthttp http names signal]", sdkPath: "[asynq http signal]", "no workers": "[]"} {
		b, packages := inMemory(t, tree{"main.go": "package main"}, river.path, asynq.path, "net/http", "os/signal", sdk+"/guesthttp", sdk+"/internal/names")
		b.sdk = sdk
		if sdk != "no workers" {
			b.workers = []*library{asynq}
		}
		for _, p := range packages {
			p.Dir = "/" + p.Name
		}
		checktest.Prints(t, "applyPatches()", b.applyPatches(t.Context(), packages), nil)
		patched := map[string]bool{}
		for file := range b.files {
			patched[filepath.Dir(file)[1:]] = true
		}
		checktest.Prints(t, "the patched packages with the SDK "+sdk, slices.Sorted(maps.Keys(patched)), want)
	}
}

func TestEditsKeepLines(t *testing.T) {
	b, packages := inMemory(t, tree{"main.go": "package main\nfunc a() {\n\tb()\n}\nfunc c() {}\n"})
	files, err := b.sources(packages[0])
	if err != nil {
		t.Fatal(err)
	}
	s := files[0]
	s.replace(s.functions()[0], "var a int")
	s.replace(s.functions()[0].Body, "dropped")
	s.insert(s.FileEnd, "// one")
	s.insert(s.FileEnd, " two")
	checktest.Prints(t, "save()", b.save(files), nil)
	checktest.Prints(t, "the overlay", overlaid(t, b), "--- main.go\npackage main\nvar a int\n\n\nfunc c() {}\n// one two\n")
}

func TestRemedy(t *testing.T) {
	r := &bridge{builder: &builder{workers: []*library{river}}}
	checktest.Prints(t, "remedy() for a missing package", r.remedy(&pkg{ImportPath: "gone"}), "run go mod tidy")
	checktest.Prints(t, "remedy() for a library", r.remedy(&pkg{ImportPath: river.path, Dir: "d", Module: module{Version: "v0.1"}}), "use river "+river.versions+", not v0.1")
	checktest.Prints(t, "firstLine()", firstLine(&pkg{ImportPath: "a", Error: &struct{ Err string }{"# a\nno module; to add it:\n\tgo get"}}), "no module")
}

func TestSDK(t *testing.T) {
	files, err := SDK("shop")
	if err != nil || files["guesthand.go"] == "" {
		t.Fatalf("SDK() = %d files, %v; want guesthand.go among them", len(files), err)
	}
	for name, text := range files {
		if strings.Contains(text, `"`+sdkPath) || !strings.HasPrefix(text, "//go:build go1.2") || strings.HasSuffix(name, "_test.go") {
			t.Errorf("the copy has %s, which is a test, lacks a language version, or imports the original", name)
		}
	}
	for text, want := range map[string]string{
		"package a\n":                  "//go:build go1.24\n\npackage a\n",
		"package client\n":             "//go:build go1.22\n\npackage client\n",
		"//go:build wasip1\npackage a": "//go:build go1.24 && wasip1\npackage a",
		"//go:build ignore\npackage a": "//go:build go1.24\npackage a",
	} {
		checktest.Prints(t, "withVersion("+text+")", withVersion(text), want)
	}
}

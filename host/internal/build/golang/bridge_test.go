package golang

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

// fakeGo replaces the go command with a shell script, which runs in the folder of the package main.
func fakeGo(t *testing.T, o *overlay, script string) {
	o.command = "/bin/sh"
	for _, verb := range []string{"list", "build", "mod", "work"} { // the shell takes the verb for the name of a script
		if err := os.WriteFile(filepath.Join(o.dir, verb), []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRepair(t *testing.T) {
	const source = `package lib
import "golang.org/x/sys/unix"
import "native"
var a, b = unix.SIGINT, unix.EPERM
func (*File) Lock() (a, b int, err error) { x(); y() }
func Must() { x() }
func init() { x() }
func main() { x() }
func Declared()
`
	const flock = ": undefined: syscall.Flock\n"
	for name, tc := range map[string]struct {
		errors string
		change func(*pkg)
	}{
		"functions":    {"./a.go:6:15" + flock + "./a.go:5:45" + flock + "./a.go:5:50" + flock + "./a.go:5:50: too many errors", nil},
		"constants":    {"a.go:4:17: undefined: unix.SIGINT", nil},
		"unrepairable": {"a.go:7:15" + flock + "a.go:8:15" + flock + "a.go:6:6" + flock + "a.go:6:20" + flock + "a.go:99:1" + flock + "b_bridged.go:1:1: other", nil},
		"inherited":    {"a.go:6:15: undefined: cgo.F", func(p *pkg) { p.IgnoredGoFiles = []string{"c.go"} }},
		"unused":       {`a.go:3:8: "native" imported and not used`, func(p *pkg) { p.GoFiles = append(p.GoFiles, patchPrefix+"refusal.go") }},
		"left-unused":  {`a.go:3:8: "native" imported and not used`, nil},
		"own-call":     {"a.go:6:15" + flock, func(p *pkg) { p.Module.Main = true }},
		"own-mistake": {"a.go:6:15: undefined: x", func(p *pkg) {
			p.Module.Main = true
			p.Name = "main"
		}},
		"cgo":     {"no Go files", func(p *pkg) { p.IgnoredGoFiles = []string{"a.go", "c.go"} }},
		"missing": {"no module; to add it:\ngo get", func(p *pkg) { p.Dir = "" }},
		"unix":    {"no Go files", func(p *pkg) { p.ImportPath = "golang.org/x/sys/unix" }},
		"library": {"a.go:6:15" + flock, func(p *pkg) {
			*p = pkg{ImportPath: "queue", Name: "queue", Dir: p.Dir, Module: module{Version: "v3"}, Error: p.Error}
		}},
		"linux": {"a.go:6:15" + flock, func(p *pkg) { p.GoFiles = []string{"c.go"} }},
	} {
		t.Run(name, func(t *testing.T) {
			b, _ := inMemory(t, tree{"a.go": source, "c.go": "package cgo\nimport \"C\"", patchPrefix + "refusal.go": "package lib"})
			b.workers = []*library{{path: "queue", versions: "1 to 2"}}
			fakeGo(t, b.overlay, `echo '{"GoFiles": ["a.go"]}'`)
			p := &pkg{ImportPath: "lib", Name: "lib", Dir: b.dir, GoFiles: []string{"a.go"}, Imports: []string{"os"}, Error: &struct{ Err string }{tc.errors}}
			if tc.change != nil {
				tc.change(p)
			}
			r := &bridge{builder: b, gaps: map[string]*gap{"native": {name: "cgo", refused: []string{"F"}}}, packages: []*pkg{{ImportPath: "native"}, p,
				{ImportPath: "between", Imports: []string{"lib"}}, {ImportPath: "shop/a", Imports: []string{"between"}, Module: b.project},
				{ImportPath: "shop", Imports: []string{"shop/a"}, Module: b.project}}}
			checktest.Prints(t, "repair()", r.repair(t.Context(), p), nil)
			checktest.Prints(t, "reportRefused()", r.reportRefused(), nil)
			got := fmt.Sprintln("given up:", r.givenUp(p.ImportPath), b.report.Obstacles)
			for _, file := range slices.Sorted(maps.Keys(b.files)) {
				text, err := b.read(file)
				checktest.Prints(t, "read()", err, nil)
				if b.files[file] == "" {
					text = "is hidden\n"
				} else if strings.HasSuffix(file, "refusal.go") {
					text = fmt.Sprintln("is in the package", parse(file, text).Name)
				}
				got += "--- " + filepath.Base(file) + "\n" + text
			}
			buildtest.Golden(t, got)
		})
	}
}

func TestRoundsOfRepairs(t *testing.T) {
	const (
		broken = `echo '{"ImportPath": "lib", "Name": "lib", "Dir": "'$PWD'", "GoFiles": ["a.go"], "Error": {"Err": "a.go:2:12: bad"}}'`
		fine   = `echo '{"ImportPath": "lib"}'`
	)
	for script, want := range map[string]string{
		fine: "0 <nil>",
		"if grep -q refusal $2; then " + fine + "; else " + broken + "; fi": "1 <nil>",
		`echo '{"ImportPath": "lib", "Error": {"Err": "gone"}}'`:            "1 the module cannot be built: lib does not compile for WebAssembly: gone",
		"echo bad >&2; exit 3": "0 go list: exit status 3\nbad",
		"echo x":               "0 go list: invalid character 'x' looking for beginning of value",
		"":                     "0 go list finds no package in .",
	} {
		b, _ := inMemory(t, tree{"a.go": "package lib\nfunc F() { x() }"})
		fakeGo(t, b.overlay, script)
		err := b.bridgeGaps(t.Context())
		checktest.Prints(t, "the number of obstacles, and bridgeGaps() with "+script, strings.ReplaceAll(fmt.Sprint(len(b.report.Obstacles), " ", err), b.dir, "."), want)
	}
}

func TestOpenAModuleOfTheCache(t *testing.T) {
	b, _ := inMemory(t, tree{"cache/lib/sub/a.go": "package sub"})
	fakeGo(t, b.overlay, `echo "$@"`)
	b.modCache = b.dir + "/cache/"
	b.project.GoMod = b.dir + "/go.mod"
	for range 2 { // the second package of a module changes nothing more
		p := &pkg{Dir: b.dir + "/cache/lib/sub", Module: module{Path: "lib", Version: "v1", Dir: b.dir + "/cache/lib", GoMod: "v1.mod"}}
		checktest.Prints(t, "open()", b.open(t.Context(), p), nil)
		got := strings.NewReplacer(b.dir, ".", b.temp, "TEMP").Replace(fmt.Sprintln(p.Dir, b.files) + overlaid(t, b))
		checktest.Prints(t, "the package's folder and the overlay", got,
			"./.guesthand/lib@v1/sub map[./.guesthand/lib@v1/go.mod:v1.mod ./.guesthand/lib@v1/sub/a.go:./cache/lib/sub/a.go ./go.mod:TEMP/1/go.mod]\n"+
				"--- go.mod\nedit -print -replace=lib@v1=./.guesthand/lib@v1 ./go.mod\n\n")
	}
}

func TestLink(t *testing.T) {
	for want, change := range map[string]func(*builder){
		"false false true": func(*builder) {},
		"true false true":  func(b *builder) { b.request = build.Request{Handler: "main"} },
		"false true true":  func(b *builder) { b.workers = []*library{river} },
	} {
		b, _ := inMemory(t, nil)
		b.tempDir = b.temp
		fakeGo(t, b.overlay, `printf %s "$3 $4" > "$6"`)
		change(b)
		m, err := b.Link(t.Context())
		checktest.Prints(t, "Link()", fmt.Sprint(m.ForLambda, m.NeedsWorker, m.OpaqueStart, err)+string(m.Wasm), want+" <nil>-buildmode=c-shared -ldflags=-s -w")
	}
	b, packages := inMemory(t, tree{"main.go": "package main"}, "shop/guesthand/lambda")
	checktest.Prints(t, "addStart()", b.addStart(t.Context(), packages), nil)
	checktest.Prints(t, "forLambda", b.forLambda, true)
}

func TestConfinedEnvironment(t *testing.T) {
	for want, files := range map[string]tree{
		"off readonly":       {"go.mod": ""},
		"off vendor":         {"go.mod": "", "vendor/modules.txt": ""},
		"./go.work readonly": {"go.work": "", "a/go.mod": "", "a/vendor/modules.txt": ""},
		"./go.work vendor":   {"go.work": "", "a/go.mod": "", "vendor/modules.txt": ""},
	} {
		top := buildtest.Plant(t, files, tree{"a/main.go": "", "a/go.work/folder": ""})
		o := &overlay{root: top, dir: top + "/a"}
		fakeGo(t, o, `echo '{"Replace": [{"New": {"Path": "/outside", "Version": "v1"}}]}'`)
		checktest.Prints(t, "confine()", o.confine(t.Context()), nil)
		fakeGo(t, o, `printf %s "$GOWORK ${GOFLAGS#*-mod=} $GOPROXY"`)
		out, err := o.exec(t.Context(), nil, "list")
		checktest.Prints(t, "GOWORK, the mode and GOPROXY", fmt.Sprint(strings.ReplaceAll(string(out), top, "."), " ", err), want+" off <nil>")
	}
}

func TestWorkerGetsTheQueueingPackage(t *testing.T) {
	b, packages := inMemory(t, tree{"main.go": "package main\nimport \"github.com/hibiken/asynq\"\nvar _, _ = asynq.NewServer, asynq.NewServer"}, asynq.path)
	checktest.Prints(t, "addStart()", b.addStart(t.Context(), packages), nil)
	checktest.Prints(t, "the number of libraries", len(b.workers), 1)
	_, err := b.read(filepath.Join(b.dir, SDKFolder, "queueing", "names.go"))
	checktest.Prints(t, "read(names.go)", err, nil)
}

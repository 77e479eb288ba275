package python

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/usercache"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// cachedCompiler returns a compiler that needs no guest. Its cache has the given files, whose imports are
// the lines "import NAME". Every other file fails to compile.
func cachedCompiler(t *testing.T, trees ...tree) *compiler {
	c := &compiler{cache: cache(t.TempDir()), local: func() *localPython { return nil },
		module: func() (*engine.Module, error) { return nil, errors.New("no guest") }}
	keep := func(file, source, imports string) {
		input := []byte(strings.TrimPrefix(file, "packages") + "\n" + source)
		if _, err := c.cache.get(t.Context(), input, func() ([]byte, error) { return []byte(imports + "\ncode"), nil }); err != nil {
			t.Fatal(err)
		}
	}
	for _, files := range trees {
		for file, source := range files {
			var imports string
			for line := range strings.SplitSeq(source, "\n") {
				if name, ok := strings.CutPrefix(line, "import "); ok {
					imports += name + " "
				}
			}
			keep(file, source, imports)
			keep(filepath.Dir(file)+"/__init__.py", "", "") // each folder counts as a package
		}
	}
	return c
}

func TestLoad(t *testing.T) {
	sdk, err := guest.PythonSDK()
	if err != nil {
		t.Fatal(err)
	}
	ofSDK := map[string]bool{}
	for _, m := range sdk {
		ofSDK["/"+strings.TrimPrefix(m.File, "/")] = true
	}
	for name, tc := range map[string]struct {
		script, function string
		files            []tree
	}{
		"own": {"queue.py", "main", []tree{{
			"queue.py":  "import json\nimport sqlite3\nimport data\nimport guesthand\nimport queue_\n__import__('called')\nA = 'unnamed', 'c*.py'",
			"called.py": "A = 1", "unnamed.py": "", "json.py": "", "guesthand.py": "", "data/a.txt": "", "live.py": "", "packages/data/b.txt": ""}}},
		"packages": {"h.py", "", []tree{installed("tool", "1"), installed("plugin", "1"), installed("unused", "1"), installed("pytest", "1"), installed("flask", "1"), {
			"h.py": "import tool.web", "packages/tool/web.py": "import flask\nimport settings", "packages/tool/check.py": "import pytest",
			"settings.py": "", "packages/settings.py": "",
			"packages/plugin-1.dist-info/entry_points.txt": "[tool.plugins]\na = plugin.main:run",
			"packages/unused-1.dist-info/entry_points.txt": "[console_scripts]\ntool = unused\n[other]\na = unused"}}},
		"beside": {"h.py", "", []tree{{"h.py": "import tool", "tool.py": "import celery\nA = 'named'", "named.py": "",
			"tool-1.dist-info/METADATA": "Name: tool", "tool-1.dist-info/RECORD": "tool.py,,"}}},
		"celery": {"h.py", "", []tree{{"h.py": "import celery\nA = 'named'", "named.py": ""}}},
		"installed-celery": {"h.py", "", []tree{installed("celery", "5.4.0"), installed("kombu", "5.4.0"), installed("extra", "1"),
			{"h.py": "import celery", "packages/celery/a.py": "import extra"}}},
		"django": {"h.py", "", []tree{{"h.py": "import django\nA = 'named'", "named.py": "",
			"packages/django/__init__.py": "", "packages/django/core/checks.py": "", "packages/django/a.po": ""}}},
		"tests": {"h.py", "", []tree{{"h.py": "import shop\nimport shop.tests\nimport shop.tests",
			"shop/__init__.py": "", "shop/tests/a.py": "", "shop/sub/__init__.py": "from .tests import a", "shop/sub/tests/a.py": "",
			"shop/other/tests/a.py": "", "shop/other/conftest.py": "from .tests import a", "shop/other/testing.py": "from .tests import a"}}},
		"machine-code": {"h.py", "", []tree{installed("orjson", "1"), {
			"h.py": "import numpy\nimport single\nimport yaml\nimport own\nimport orjson", "own.so": "", "packages/orjson/a.so": "",
			"packages/numpy/__init__.py": "import single", "packages/single.so": "", "packages/yaml/_c.so": ""}}},
	} {
		t.Run(name, func(t *testing.T) {
			l, log := loaderIn(t, tc.files...)
			l.compiler = cachedCompiler(t, tc.files...)
			checktest.Prints(t, "load()", l.load(t.Context(), tc.script, tc.function, map[string]string{"A_MODULE": "live"}), nil)
			var got strings.Builder
			for _, m := range l.modules {
				if m.Name == "_machine_code" || m.Name == "_entry" {
					fmt.Fprintf(&got, "%s: %s", m.File, m.Source)
				} else if !ofSDK[m.File] && !strings.Contains(m.File, "orjson/") {
					fmt.Fprintf(&got, "%s as %q, compiled: %t\n", m.File, m.Name, m.Code != nil)
				}
			}
			fmt.Fprintln(&got, "script:", l.script, "own:", filesOf(l.ownModules()), "sources:", len(l.authored))
			fmt.Fprintln(&got, "installed:", slices.Sorted(maps.Keys(l.graph.installed)), "importers:", l.graph.firstImporter)
			fmt.Fprintln(&got, "uses Celery:", l.graph.usesCelery())
			buildtest.Golden(t, got.String()+log.String())
		})
	}
}

func TestLoadFails(t *testing.T) {
	for want, source := range map[string]string{"no guest": "import broken", "no guest; latin.py ": "import latin"} {
		l, _ := loaderIn(t, tree{"h.py": source, "broken.py": "", "latin.py": "A = '\xf6'"})
		l.compiler = cachedCompiler(t, tree{"h.py": source})
		if err := l.load(t.Context(), "h.py", "", nil); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("load() of %q = %v, want %s", source, err, want)
		}
	}
}

func TestScriptInsideAPackage(t *testing.T) {
	for file, want := range map[string]string{"shop/tasks.py": "shop.tasks", "shop/__init__.py": "shop"} {
		l, _ := loaderIn(t)
		l.compiler = cachedCompiler(t)
		checktest.Prints(t, "addMain()", l.addMain(t.Context(), guest.PythonModule{File: file}, ""), nil)
		checktest.Prints(t, "the script", l.script, want)
		checktest.Prints(t, "the entry", string(l.modules[0].Source),
			"import _adapters, importlib\nscript = importlib.import_module(\""+want+"\")\nhandle = _adapters.find(script)\n")
	}
	top := buildtest.Plant(t, tree{"a/__init__.py": "", "a/b/__init__.py": "", "a/b/tasks.py": "import celery", "a/b/h.py": ""})
	t.Chdir(top)
	for file, want := range map[string]string{"a/b/tasks.py": top + " a/b/tasks.py", "a/b/h.py": "a/b h.py"} {
		dir, script, err := importRoot(file)
		checktest.Prints(t, "importRoot("+file+")", fmt.Sprint(dir, " ", script, " ", err), want+" <nil>")
	}
}

func TestOptionalImports(t *testing.T) {
	l, _ := loaderIn(t, installed("tool", "1", "Requires-Dist: Flask", "Requires-Dist: pytest; extra == 'dev'"),
		installed("flask", "1"), installed("pytest", "1"), installed("sentry_sdk", "1"), installed("authored", "1"))
	g := l.graph
	g.installed = map[string]bool{"tool": true, "sentry_sdk": true, "nameless": true}
	for pair, want := range map[[2]string]bool{
		{"tool.a", "pytest"}: true, {"tool.a", "flask"}: false, {"tool.a", "other"}: false, {"authored", "pytest"}: false, {"nameless", "pytest"}: false,
		{"sentry_sdk.integrations.a", "other"}: true, {"sentry_sdk.integrations.a", "json"}: false,
	} {
		checktest.Prints(t, fmt.Sprint("isOptional", pair), g.isOptional(guest.PythonModule{Name: pair[0]}, pair[1]), want)
	}
	g.wanted = map[string]bool{"a": true, "b.c": true, "d.e.f": true}
	g.optional = []optionalImport{{"a", "1"}, {"a.x", "2"}, {"b.c.x", "3"}, {"b.x", "4"}, {"d.e", "5"}}
	checktest.Prints(t, "acceptOptional()", g.acceptOptional(), "[1 3 5]")
	checktest.Prints(t, "the remaining imports", g.optional, "[{a.x 2} {b.x 4}]")
	for group, want := range map[string]bool{"tool": true, "tool.a": true, "tool_a": true, "double": true, "single": true, "tools": false} {
		source := []byte(`"double", 'single'`)
		checktest.Prints(t, "asksFor("+group+")", asksFor(guest.PythonModule{Name: "tool", Source: source}, group), want)
		checktest.Prints(t, "asksFor("+group+") of a data file", asksFor(guest.PythonModule{Source: source}, group), false)
	}
}

func TestCompileModule(t *testing.T) {
	c := cachedCompiler(t, tree{"a.py": "import b\nimport c"})
	m := guest.PythonModule{File: "a.py", Source: []byte("\ufeffimport b\nimport c")}
	checktest.Prints(t, "compileModule()", c.compileModule(t.Context(), &m, false), "{true [b c] <nil>}")
	checktest.Prints(t, "the code", string(m.Code), "code")
	for isInstalled, want := range map[bool]string{true: "ok <nil>", false: " no guest"} {
		local := &localPython{in: &strings.Builder{}, out: strings.NewReader("\x00\x00\x00\x02ok")}
		c.cache = ""
		c.local = func() *localPython { return local }
		output, err := c.compile(t.Context(), "a.py", nil, isInstalled)
		checktest.Prints(t, fmt.Sprintf("compile(installed: %t)", isInstalled), fmt.Sprint(string(output), " ", err), want)
	}
}

func TestNotices(t *testing.T) {
	for isApplication, want := range map[bool]string{true: "true ", false: "false what; remedy\n"} {
		log := &buildtest.Log{}
		n := &notices{log: slog.New(log), isApplication: func() bool { return isApplication }}
		n.obstacle("what", "remedy")
		n.obstacle("what", "remedy")
		checktest.Prints(t, "whether there is an obstacle, and the warnings", fmt.Sprint(len(n.report.Obstacles) > 0, " ", log), want)
	}
}

func TestCollectProjectFiles(t *testing.T) {
	dir := buildtest.Plant(t, installed("sqlalchemy", "0.1"), tree{
		"h.py":    "import shop, sqlalchemy\nA = 'app.ini', 'shop/sign.key', 'shop/.env', 'templates/a', 'data/own.key', 'VERSION'\ndef lambda_handler(e, c): pass",
		"app.ini": "", "unnamed.ini": "", "VERSION": "", ".env": "", "secrets/a": "", "templates/a": "", "late.py": "A = 1",
		"shop/__init__.py": "", "shop/sign.key": "", "shop/other.key": "", "shop/.env": "",
		"data/a": "", "data/own.key": "", "data/wanted.key": "", "data/link": "-> ../.env", "data/up": "-> .", "data/tls": "-----BEGIN PRIVATE KEY-----"})
	log := &buildtest.Log{}
	r := build.Request{File: filepath.Join(dir, "h.py"), Log: slog.New(log)}
	for _, name := range []string{"VERSION", "data", "data/wanted.key", "shop", "late.py"} {
		r.Include = append(r.Include, filepath.Join(dir, name))
	}
	b, m := linked(t, r)
	own := slices.DeleteFunc(filesOf(b.code.modules), filepath.IsAbs)
	checktest.Prints(t, "ForLambda and NeedsDryRun", fmt.Sprint(m.ForLambda, m.NeedsDryRun), "true false")
	checktest.Prints(t, "whether the code for another SQLAlchemy is in the module", b.code.contains("_prepare_sqlalchemy"), false)
	checktest.Prints(t, "the dry run's script and sources", fmt.Sprint(b.linked.script, filesOf(b.linked.sources)), "h[h.py late.py]")
	warnings, _, warned := strings.Cut(log.String(), "sqlalchemy 0.1 was not tried")
	checktest.Prints(t, "whether the build warns of the version", warned, true)
	buildtest.Golden(t, strings.Join(own, "\n")+"\n"+strings.ReplaceAll(warnings, dir, "."))
}

func TestHandlerForLambda(t *testing.T) {
	for source, want := range map[string]bool{"def handler(event, c): pass": true, "from a import lambda_handler": true, "'''\nlambda_handler'''": false} {
		got, err := isForLambda(filepath.Join(buildtest.Plant(t, tree{"h.py": source}), "h.py"))
		checktest.Prints(t, "isForLambda() of "+source, fmt.Sprint(got, err), fmt.Sprint(want, nil))
	}
}

func TestAdviceForExceptions(t *testing.T) {
	dir := buildtest.Plant(t, tree{"rates.csv": "", ".env": ""})
	cfg := engine.Config{Secrets: map[string]string{"KEY": "hunter2", "EMPTY": ""}}
	var got strings.Builder
	for _, e := range []exception{
		{}, {MissingModule: "yaml", Mistake: true}, {MissingModule: "asyncpg"}, {MissingModule: "a.hunter2"}, {MissingFile: "../rates.csv", FileSystem: true},
		{MissingFile: ".env"}, {MissingFile: "hunter2"}, {ReadOnly: true}, {Unavailable: true, InvalidValue: true},
	} {
		e = e.withoutSecrets(cfg)
		fmt.Fprintf(&got, "%v\n  %v\n  %s\n", e, e.diagnosis(), e.remedy(dir))
	}
	buildtest.Golden(t, strings.ReplaceAll(got.String(), dir, "."))
}

// answering returns a dry run whose guest is a small script that gives a fixed answer, because Python starts slowly.
func answering(e *engine.Engine, answer string) dryRun {
	script := guest.Script{Code: fmt.Appendf(nil, "export default () => %q", answer)}
	return dryRun{engine: e, module: build.Module{Wasm: script.Module()}}
}

func TestAnswersOfADryRun(t *testing.T) {
	e := newWorkshop(t).Engine
	for answer, want := range map[string]string{
		`{"folders": ["/ui/mails", "../i18n"], "obstacles": [{"what": "a"}]}`: "[ui/mails i18n] <nil>",
		`{"obstacles": [{"what": "first"}, {"what": "last"}]}`:                "[] last",
		`{}`: "[] <nil>",
	} {
		places, err := answering(e, answer).djangoFolders(t.Context(), nil)
		checktest.Prints(t, "djangoFolders() after "+answer, fmt.Sprint(places, " ", err), want)
	}
	l, _ := loaderIn(t)
	b := &builder{code: l, linked: answering(e, `{"failure": {"mistake": true}, "jobs": [{"name": "a"}],
		"obstacles": [{"what": "bad hunter2", "exception": {"read_only": true}}, {"what": "b", "remedy": "c"}]}`)}
	cfg := buildtest.Unconfigured()
	cfg.Secrets = map[string]string{"KEY": "hunter2"}
	diagnosis, err := b.Diagnose(t.Context(), cfg)
	checktest.Prints(t, "Diagnose()", fmt.Sprint(diagnosis, err), fmt.Sprint(build.Diagnosis{Mistake: true}, nil))
	found, err := b.DryRun(t.Context(), cfg)
	checktest.Prints(t, "the number of jobs, and the error", fmt.Sprint(len(found.Jobs), err), "1 <nil>")
	checktest.Prints(t, "the obstacles", found.Obstacles, []report.Obstacle{
		{What: "bad [secret.KEY]", Remedy: "grant the folder with the handler's key folders, or use /tmp"}, {What: "b", Remedy: "c"}})
}

func TestWhenDjangoSettingsAreRead(t *testing.T) {
	l, log := loaderIn(t)
	for pair, want := range map[[2]string]bool{{"django", "DIRS"}: true, {"django", "LOCALE_PATHS"}: true, {"django", "A"}: false, {"flask", "DIRS"}: false} {
		l.modules = []guest.PythonModule{{Name: pair[0]}}
		l.authored = authorSources{[]byte(pair[1])}
		checktest.Prints(t, fmt.Sprint("mayNameDjangoFolders() with ", pair), l.mayNameDjangoFolders(), want)
	}
	l.modules = []guest.PythonModule{{Name: "django"}}
	l.authored = authorSources{[]byte("DIRS")}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	b := &builder{code: l, request: build.Request{Engine: newWorkshop(t).Engine, Log: l.notices.log}}
	b.takeDjangoFolders(stopped, &projectFiles{path: l.path, notices: l.notices})
	if want := "Django's settings cannot be read here: "; !strings.HasPrefix(log.String(), want) {
		t.Errorf("the warnings after a stop are %q, want %q", log, want)
	}
}

func TestLocalPython(t *testing.T) {
	const answers = "#!/bin/sh\nprintf '\\0\\0\\0\\2ok\\0\\0\\0\\4next'\nwhile read line; do :; done"
	const refuses = "#!/bin/sh\nprintf '\\0\\0\\0\\0'\nwhile read line; do :; done"
	t.Setenv("PATH", buildtest.Plant(t, tree{"python3": refuses, "python": answers}))
	c, stop, err := newCompiler(t.Context(), build.Request{})
	if err != nil {
		t.Fatal(err)
	}
	local := c.local()
	if local == nil {
		t.Fatal("local() = nil, want the program that answers")
	}
	checktest.Prints(t, "the second answer", string(local.compile(nil)), "next")
	stop()
	_, err = local.in.Write([]byte("a"))
	checktest.Prints(t, "whether the program's input is closed after the stop", err != nil, true)
	checktest.Prints(t, "whether the compiler has a cache", c.cache != "", usercache.Dir("a") != "")
}

func TestDistributionFiles(t *testing.T) {
	l, _ := loaderIn(t, tree{
		"a-1.dist-info/METADATA":         "Name: A.b\r\nVersion: 1\r\n\r\nRequires-Dist: text",
		"a-1.dist-info/RECORD":           "a/b.py,sha256=x,1\nc.py,,",
		"a-1.dist-info/entry_points.txt": "[gui_scripts]\na = b\n[group]\nc = d.e:f",
		"own.egg-info/PKG-INFO":          "", "own.egg-info/SOURCES.txt": "",
		"pip.egg-info/PKG-INFO": "", "pip.egg-info/SOURCES.txt": "", "pip.egg-info/installed-files.txt": "", "plain.egg-info/PKG-INFO": ""})
	d := l.path.distributionOf("c")
	checktest.Prints(t, "the distribution", []any{d.name, d.version, d.requires, d.modules, d.hashes, d.groups, d.plugins}, "[a-b 1 [] map[a:true c:true] map[a/b.py:x] [group] [d]]")
	checktest.Prints(t, "takeMetadata() in another folder", filesOf(l.path.takeMetadata("other", "a")), "[]")
	checktest.Prints(t, "takeMetadata()", filesOf(l.path.takeMetadata(l.path.dir, "a")), "[a-1.dist-info/METADATA a-1.dist-info/entry_points.txt]")
	checktest.Prints(t, "takeMetadata() again", filesOf(l.path.takeMetadata(l.path.dir, "c")), "[]")
	var inSource []bool
	for _, d := range l.path.installed {
		inSource = append(inSource, d.inSource)
	}
	checktest.Prints(t, "inSource of a, own, pip and plain", inSource, "[false true false false]")
}

func TestNativeBuildOfTheInstalledVersion(t *testing.T) {
	l, _ := loaderIn(t)
	wheels, err := wheelsOf(l.graph.declared.For("orjson")[0])
	if err != nil || len(wheels) == 0 {
		t.Fatalf("wheelsOf(orjson) = %d wheels, %v; want some", len(wheels), err)
	}
	version := wheels[0].main.version
	l, log := loaderIn(t, installed("orjson", version))
	ours, err := l.native.replace(l.path.packages[0], "orjson", []guest.PythonModule{{Binary: true}})
	if err != nil || ours == nil {
		t.Fatalf("replace() = %v, %v; want a replacement", ours, err)
	}
	info := "orjson-" + version + ".dist-info/"
	checktest.Prints(t, "the metadata", filesOf(ours.metadata), []string{info + "METADATA", info + "top_level.txt"})
	checktest.Prints(t, "the warnings", log, "")
	ours, err = l.native.replace(l.path.packages[0], "orjson", []guest.PythonModule{{Binary: true, Code: []byte("wasm")}})
	checktest.Prints(t, "replace() of a build for WebAssembly", fmt.Sprint(ours == nil, err), "true <nil>")
}

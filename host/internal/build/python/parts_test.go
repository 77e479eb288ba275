package python

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// linked collects and links a project without starting it.
func linked(t *testing.T, r build.Request) (*builder, build.Module) {
	t.Helper()
	r.Engine = newWorkshop(t).Engine
	r.Log = cmp.Or(r.Log, slog.New(slog.DiscardHandler))
	b := &builder{request: r}
	if _, err := b.Collect(t.Context()); err != nil {
		t.Fatalf("Collect() = %v", err)
	}
	m, err := b.Link(t.Context())
	if err != nil {
		t.Fatalf("Link() = %v", err)
	}
	return b, m
}

// loaderIn returns a loader without a compiler for a new project, and the log of its warnings.
func loaderIn(t *testing.T, files ...tree) (*loader, *buildtest.Log) {
	t.Helper()
	log := &buildtest.Log{}
	l, err := newLoader(buildtest.Plant(t, files...), true, nil, &notices{log: slog.New(log)})
	if err != nil {
		t.Fatal(err)
	}
	return l, log
}

// installed returns the files of a package in the folder packages. metadata has further lines for METADATA.
func installed(name, version string, metadata ...string) tree {
	info := "packages/" + name + "-" + version + ".dist-info/"
	return tree{"packages/" + name + "/__init__.py": "", info + "top_level.txt": name,
		info + "METADATA": "Name: " + name + "\nVersion: " + version + "\n" + strings.Join(metadata, "\n")}
}

func filesOf(modules []guest.PythonModule) (files []string) {
	for _, m := range modules {
		files = append(files, m.File)
	}
	return files
}

func TestDiagnose(t *testing.T) {
	buildtest.SkipIfShort(t)
	const files = "a handler can write only in /tmp, and reads only the files of its module; add those with --include PATH"
	b, _ := linked(t, build.Request{File: newWorkshop(t).Write("h.py", "import os\nexec(os.environ['CODE'])")})
	for code, want := range map[string]build.Diagnosis{
		"def handle(m): pass": {},
		`raise Exception("ModuleNotFoundError: No module named 'a' FileNotFoundError ValueError the script has no x")`: {},
		"":                {Mistake: true},
		"misspelt":        {Mistake: true},
		"import imp":      {Mistake: true},
		"import yaml":     {Mistake: true, Hint: installHint("yaml")},
		"import hunter2":  {Mistake: true, Hint: installHint("[secret.KEY]")},
		"open('gone')":    {FileSystem: true, Hint: files},
		"open('/a', 'w')": {FileSystem: true, Hint: files},
		"try: int('a')\nexcept Exception: raise KeyError": {InvalidValue: true},
	} {
		cfg := buildtest.Unconfigured()
		cfg.Values = map[string]string{"CODE": code}
		cfg.Secrets = map[string]string{"KEY": "hunter2", "EMPTY": ""}
		got, err := b.Diagnose(t.Context(), cfg)
		checktest.Prints(t, "Diagnose() of "+code, fmt.Sprint(got, err), fmt.Sprint(want, nil))
	}
}

func TestRemedies(t *testing.T) {
	buildtest.SkipIfShort(t)
	dir := buildtest.Plant(t, tree{"rates.csv": "", ".env": "", "h.py": `import subprocess
open("../rates.csv")
open(".env")
open("/log", "w")
subprocess.run(["ls"])
import imp
import os.nothing
import asyncpg
raise ValueError("Read-only file system is not available " + "long" * 200)
def handle(m): pass`})
	b, _ := linked(t, build.Request{File: filepath.Join(dir, "h.py")})
	found, err := b.DryRun(t.Context(), buildtest.Unconfigured())
	buildtest.Golden(t, strings.ReplaceAll(found.Text("h"), dir, ".")+fmt.Sprintln(err))
}

func TestKindOfModule(t *testing.T) {
	buildtest.SkipIfShort(t)
	django := tree{"packages/django/__init__.py": "", "packages/django/core/checks.py": ""}
	for _, tc := range []struct {
		script, handler string
		packages        []tree
		want            string // ForLambda and NeedsDryRun
	}{
		{"def handle(m): pass # lambda_handler", "", nil, "false false"},
		{"def handler(event, context): pass", "", nil, "true false"},
		{"def main(e, c): pass", "main", nil, "true false"},
		{"import celery", "", nil, "false true"},
		{"import django", "", []tree{django}, "false false"},
		{"import celery", "", []tree{installed("celery", "5.4.0"), installed("kombu", "5.4.0")}, "false true"},
	} {
		dir := buildtest.Plant(t, append(tc.packages, tree{"h.py": tc.script})...)
		_, m := linked(t, build.Request{File: filepath.Join(dir, "h.py"), Handler: tc.handler})
		checktest.Prints(t, "the module of "+tc.script, fmt.Sprint(m.ForLambda, m.NeedsDryRun), tc.want)
	}
}

func TestWhatTheLoaderTakes(t *testing.T) {
	buildtest.SkipIfShort(t)
	t.Chdir(buildtest.Plant(t, installed("tool", "1"), installed("plugin", "1"), installed("unused", "1"), installed("sqlalchemy", "0.1"), tree{
		"queue.py": "import sqlite3, tool, data, sqlalchemy\n__import__('called')\nNAME = 'unnamed'\ndef handle(m): pass", "called.py": "", "unnamed.py": "",
		"data/a.txt": "", "packages/tool/old.py": "print 'only for Python 2'", "packages/tool/latin.py": "# coding: latin-1\nA = '\xf6'",
		"packages/plugin-1.dist-info/entry_points.txt": "[tool.plugins]\na = plugin.main:run",
		"packages/unused-1.dist-info/entry_points.txt": "[console_scripts]\ntool = unused\n[other]\na = unused",
	}))
	log := &buildtest.Log{}
	b, _ := linked(t, build.Request{File: "queue.py", Log: slog.New(log)})
	for name, want := range map[string]bool{"queue_": true, "_sqlite3": true, "tool.old": true, "plugin": true, "called": true,
		"unused": false, "unnamed": false, "_prepare_sqlalchemy": false, "_patch_celery": false, "celery": true} {
		checktest.Prints(t, "contains("+name+")", b.code.contains(name), want)
	}
	for _, want := range []string{"data/a.txt", "tool-1.dist-info/METADATA", "/tool/latin.py"} {
		checktest.Prints(t, "whether the module has "+want, slices.Contains(filesOf(b.code.modules), want), true)
	}
	if want := "sqlalchemy 0.1 was not tried"; !strings.Contains(log.String(), want) {
		t.Errorf("the warnings are %q, want %q", log, want)
	}
	w := newWorkshop(t)
	for script, want := range map[string]string{"def (": "SyntaxError", "A = '\xf6'": "; h.py "} {
		if err := w.Link(build.Request{File: w.Write("h.py", script)}).Err; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the build of %q = %v, want %q", script, err, want)
		}
	}
}

func TestSuggestedConfiguration(t *testing.T) {
	const job = `"jobs": [{"name": "a"}], `
	granted := engine.Config{Grants: map[string]drivers.Settings{"sql": {"database": "shop"}, "folders": {}}, RandomAtStart: []string{"b"},
		Secrets: map[string]string{"HOST": "db.example"}}
	for name, tc := range map[string]struct {
		answer string
		config engine.Config
	}{
		"nothing":   {`{"optional": ["A"], "http": true}`, engine.Config{}},
		"variables": {`{"required": ["PORT", "API_KEY", "a.b"], "optional": ["E", "D", "PORT", "C", "B", "A"]}`, engine.Config{}},
		"redis": {`{"jobs": [{"name": "a", "queue": "Shop.mail"}, {"name": "b"}], "queues": ["celery", "slow"], "broker": "sentinel",
			"backend": "rediss", "databases": ["db", "", "db.example"], "servers": ["a:1", "b:2"], "http": true, "written": ["/m", "/n"]}`, engine.Config{}},
		"sqs":     {`{` + job + `"broker": "sqs", "databases": ["db.example"], "queues": ["A", "celery"]}`, engine.Config{}},
		"granted": {`{` + job + `"broker": "pyamqp", "queues": ["celery"], "databases": ["db", "db.example"], "written": ["/m"], "draws": [["a", "b"], ["c", "d"]]}`, granted},
	} {
		t.Run(name, func(t *testing.T) {
			var found dryRunResult
			if err := json.Unmarshal([]byte(tc.answer), &found); err != nil {
				t.Fatal(err)
			}
			var r report.Report
			found.addTo(&r, "", tc.config)
			buildtest.Golden(t, r.Text("h"))
		})
	}
}

func TestNativeBuilds(t *testing.T) {
	core := func(version string) tree {
		files := installed("pydantic_core", version)
		files["packages/pydantic_core/_core.so"] = ""
		return files
	}
	typing := []tree{installed("typing_extensions", "99"), installed("typing_inspection", "99"), installed("annotated_types", "99")}
	var got strings.Builder
	for _, tc := range []struct {
		name     string
		packages []tree
	}{
		{"other", []tree{installed("other", "1")}},
		{"orjson", []tree{installed("orjson", "1")}},
		{"orjson", []tree{installed("orjson", "1"), {"packages/orjson/a.so": ""}}},
		{"orjson", []tree{installed("orjson", "99"), {"packages/orjson/a.so": ""}}},
		{"pydantic", []tree{core("2.0"), installed("pydantic", "1.10")}},
		{"pydantic", append(typing, core("2.0"), installed("pydantic", "2.0", "Requires-Dist: pydantic-core==2.0"))},
	} {
		l, log := loaderIn(t, tc.packages...)
		folder := l.path.packages[0]
		found, err := guest.PythonModules(os.DirFS(folder), tc.name)
		if err != nil {
			t.Fatal(err)
		}
		ours, err := l.native.replace(folder, tc.name, found)
		fmt.Fprintln(&got, tc.name, l.native.versionOf(tc.name), err)
		if ours != nil {
			fmt.Fprintln(&got, ours.folder, filesOf(ours.metadata), len(ours.modules) > 0)
		}
		for _, m := range found {
			if m.Binary {
				fmt.Fprintf(&got, "its machine code says %q\n", m.Source)
			}
		}
		fmt.Fprintln(&got, log)
	}
	buildtest.Golden(t, got.String())
}

func TestWhichCelery(t *testing.T) {
	kombu := installed("kombu", "5.3.0")
	for i, tc := range []struct {
		files []tree
		want  bool
	}{
		{[]tree{installed("celery", "5.3.0"), kombu}, true},
		{[]tree{installed("celery", "5.2.7"), kombu}, false},
		{[]tree{installed("celery", "5.3.0")}, false},
		{[]tree{installed("celery", "5.3.0"), kombu, {"celery.py": ""}}, false},
	} {
		l, _ := loaderIn(t, tc.files...)
		checktest.Prints(t, fmt.Sprint("hasCelery() in case ", i), l.path.hasCelery(), tc.want)
	}

	l, _ := loaderIn(t, installed("celery", "5.3.0", "Requires-Dist: vine", "Requires-Dist: boto3; extra == 'sqs'"), installed("vine", "1"), installed("boto3", "1"))
	checktest.Prints(t, "isCeleryExtra() with the stand-in", l.graph.isCeleryExtra("celery.app", "boto3"), false)
	l.graph.installed["celery"] = true
	for pair, want := range map[[2]string]bool{{"celery.app", "boto3"}: true, {"celery.app", "vine.a"}: false, {"celery.bin.a", "vine"}: true,
		{"kombu.a", "redis"}: false, {"kombu.a", "vine"}: true, {"shop", "boto3"}: false} {
		checktest.Prints(t, fmt.Sprint("isCeleryExtra", pair), l.graph.isCeleryExtra(pair[0], pair[1]), want)
	}

	for hasInstalled, want := range map[bool]string{true: "_celery.installed.a _prepare_celery _main ", false: "celery.app _main "} {
		var got string
		for _, m := range withOneCelery([]guest.PythonModule{{Name: "celery.app"}, {Name: "_celery.installed.a"}, {Name: "_prepare_celery"}, {Name: "_main"}}, hasInstalled) {
			got += m.Name + " "
		}
		checktest.Prints(t, fmt.Sprintf("withOneCelery(%t)", hasInstalled), got, want)
	}
}

func TestModulesNamedInStrings(t *testing.T) {
	l, _ := loaderIn(t, tree{"one.py": "", "shop/models.py": "", "conf/live.py": "", "docs/a.txt": "", "apps/a.txt": "", "venv/pyvenv.cfg": ""})
	l.authored = authorSources{[]byte(`A = "one.f", "shop", 'conf.live:x', "conf.gone", "docs", "json", "sqlite3"
sys.path.append(join("./apps", "venv", "gone"))
# sys.path.append("docs")`)}
	checktest.Prints(t, "namedInStrings() without Django", l.namedInStrings(), "[]")
	l.graph.byName = true
	checktest.Prints(t, "namedInStrings()", l.namedInStrings(), "[one shop conf sqlite3 apps]")
	checktest.Prints(t, "namedInStrings() again", l.namedInStrings(), "[]")
	checktest.Prints(t, "namedInConfig()", l.graph.namedInConfig(map[string]string{"A_MODULE": "conf.live", "B": "one"}), "[conf]")
	checktest.Prints(t, "calledImports()", l.graph.calledImports([]byte(`import_module("one"), f("shop")`)), "[one]")
}

func TestMentions(t *testing.T) {
	for source, want := range map[string]bool{`open("data")`: true, `"a/data/b"`: true, `['data']`: true, `data`: false, `"database"`: false,
		`"my data"`: false, `d["data"]`: false, `d.get("data")`: false, `{"data": 1}`: false} {
		checktest.Prints(t, "mentions(data) in "+source, authorSources{[]byte(source)}.mentions("data"), want)
	}
}

func TestFoldersOfTheProject(t *testing.T) {
	l, log := loaderIn(t, tree{"templates/a.html": "", "templates/a.po": "", "templates/a.py": "", "templates/a.wasm": "", "templates/.#lock": "",
		"templates/__pycache__/a": "", "locale/de.mo": "", "translations": "", "code/a/b.py": "", "code/c.txt": "12", "packages/p.txt": ""})
	project := &projectFiles{path: l.path, notices: l.notices}
	l.authored = authorSources{[]byte(`"templates/a.html"`)}
	project.takeUsualFolders(l)
	checktest.Prints(t, "the files that the code names", filesOf(project.files), "[templates/a.html]")
	l.modules = []guest.PythonModule{{Name: "jinja2", File: "locale/de.mo"}}
	project.takeUsualFolders(l)
	project.takeFolder("")
	checktest.Prints(t, "the files with Jinja", filesOf(project.files), "[templates/a.html locale/de.mo]")
	checktest.Prints(t, "include()", project.include(l.path.dir), nil)
	checktest.Prints(t, "includedModules()", project.includedModules(), "[code.a.b templates.a]")
	checktest.Prints(t, "addTo()", filesOf(project.addTo(l.modules)), "[locale/de.mo templates/a.html code/c.txt templates/a.po translations]")
	const missing = " stays out of the module: it is a test, or the script cannot import it from its own folder\n"
	checktest.Prints(t, "the warnings", log, "Django's settings name the whole project as a folder; add the files that it needs with --include\n"+
		"code/a/b.py"+missing+"templates/a.py"+missing)
	for limit, want := range map[int64]string{2: "<nil>", 1: "it has more than 0 MiB"} {
		checktest.Prints(t, fmt.Sprint("add() with the limit ", limit), (&collector{max: limit}).add(filepath.Join(l.path.dir, "code"), "", nil), want)
	}
}

func TestSecretFiles(t *testing.T) {
	l, _ := loaderIn(t)
	project := &projectFiles{path: l.path, notices: l.notices}
	for file, want := range map[string]bool{"a/.env": true, "prod.env": true, ".env.example": false, "id_rsa": true, "credentials.json": true,
		"a.p12": true, "a.txt": false, "/package/a.key": false, "config.toml": true, "a/config.toml": false} {
		checktest.Prints(t, "secret("+file+")", project.secret(guest.PythonModule{File: file, Source: []byte("[brokers]")}), want)
	}
	checktest.Prints(t, "secret() of code", project.secret(guest.PythonModule{Name: "secrets", File: "secrets"}), false)
}

func TestDataFiles(t *testing.T) {
	for file, want := range map[string]bool{"django/a.po": true, "django/static/a.css": false, "django/a.mo": false, "shop/a.po": false,
		"botocore/data/s3/examples-1.json": true, "botocore/data/s3/service-2.json": false, "other/examples-1.json": false} {
		checktest.Prints(t, "isUnused("+file+")", isUnused(guest.PythonModule{File: file}), want)
	}
	checktest.Prints(t, "isUnused() of code", isUnused(guest.PythonModule{Name: "a", File: "django/static/a.py"}), false)

	const service = "{ \"z\": \"a \\\" b\",\n\t\"documentation\": \"long\", \"a\": 1 }"
	c := &compiler{cache: cache(t.TempDir())}
	m := guest.PythonModule{File: "s3/service-2.json", Source: []byte(service)}
	for range 2 { // the second time, the file is packed already
		if err := c.shrink(t.Context(), &m); err != nil {
			t.Fatal(err)
		}
		r, err := gzip.NewReader(bytes.NewReader(m.Source))
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		checktest.Prints(t, "the shrunk file", fmt.Sprint(m.File, string(text), err), `s3/service-2.json.gz{"z":"a \" b","documentation":"","a":1}<nil>`)
	}
	for loader, want := range map[string]string{"'.json.gz'": "[l.so service-2.json.gz other.json]", "'.json'": "[l.so service-2.json other.json]"} {
		modules := []guest.PythonModule{{Name: "botocore.loaders", File: "l.so", Binary: true, Source: []byte(loader)}, {File: "service-2.json"}, {File: "other.json"}}
		_, err := c.compileAll(t.Context(), modules, true)
		checktest.Prints(t, "the files of a botocore that reads "+loader, fmt.Sprint(filesOf(modules), err), want+" <nil>")
	}
}

func TestCompilerCache(t *testing.T) {
	for dir, want := range map[string]string{t.TempDir(): "1 2 2 3", "": "1 2 3 4"} {
		c := &compiler{cache: cache(dir)}
		calls := 0
		var got []string
		for i, input := range []string{"a", "a", "a", "b"} {
			output, err := c.cache.get(t.Context(), []byte(input), func() ([]byte, error) {
				calls++
				if i == 0 {
					return []byte("1"), errors.New("an error is not cached")
				}
				return []byte(strconv.Itoa(calls)), nil
			})
			checktest.Prints(t, "whether cached() fails", err != nil, i == 0)
			got = append(got, string(output))
		}
		checktest.Prints(t, "the outputs with the dir "+dir, strings.Join(got, " "), want)
	}
}

func TestProtocolOfTheLocalPython(t *testing.T) {
	for answer, want := range map[string]string{"\x00\x00\x00\x02ok": "ok false", "\x00\x00\x00\x03ok": " false", "\x7f\x00\x00\x00": " true", "": " true"} {
		var sent strings.Builder
		stopped := false
		p := &localPython{in: &sent, out: strings.NewReader(answer), stop: func() { stopped = true }}
		output := p.compile([]byte("abc"))
		checktest.Prints(t, fmt.Sprintf("compile() and the stop after the answer %q", answer), fmt.Sprint(string(output), " ", stopped), want)
		checktest.Prints(t, "the request", sent.String(), "\x00\x00\x00\x03abc")
	}
}

func TestPackageFolders(t *testing.T) {
	t.Chdir(buildtest.Plant(t, tree{"active/lib/python3.13/site-packages/a": "", "app/.venv/Lib/site-packages/a": "", "app/venv/lib/python3.9/site-packages/a": ""}))
	t.Setenv("PYTHONPATH", "path")
	t.Setenv("VIRTUAL_ENV", "active")
	const beside = "app/.venv/Lib/site-packages app/venv/lib/python3.9/site-packages]"
	checktest.Prints(t, "packageFolders()", packageFolders("app", false), "[path app/packages active/lib/python3.13/site-packages "+beside)
	checktest.Prints(t, "packageFolders() when confined", packageFolders("app", true), "[app/packages "+beside)
}

package authoring_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// python builds a script with the given files beside it.
func python(s *sitetest.Site, t *testing.T, script string, files map[string]string) string {
	t.Helper()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Join(s.Dir, filepath.Dir(name)), 0o777); err != nil {
			t.Fatal(err)
		}
		s.Write(name, text)
	}
	s.Write("h.py", script)
	if _, stderr, status := s.Do("build", "h.py"); status != 0 {
		t.Fatalf("build: status %d, %s", status, stderr)
	}
	return "h.wasm"
}

// A script can import what lies beside it and what is installed there.
func TestPythonPackages(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	module := python(s, t, `import importlib.metadata, json, os
import prices, psycopg2, shop, texts
from profile import mine
def handle(m):
    if m.text: __import__("shop.core")
    version = importlib.metadata.version("my-shop")
    return [prices.gross(__import__("lazy").net), shop.fast, shop.tax.rates, version, open("texts/hello.txt").read(), os.listdir("texts")]`, map[string]string{
		"prices.py":                               "def gross(net): return net + 19",
		"psycopg2.py":                             "",         // a stub for a package that imports it
		"profile.py":                              "mine = 1", // also a name in the library
		"packages/lazy.py":                        "net = 100",
		"texts/hello.txt":                         "Hello",
		"packages/shop/__init__.py":               "from . import tax\ntry: from ._speedups import fast\nexcept ImportError: fast = False",
		"packages/shop/tax.py":                    "import importlib.resources, json\nrates = json.loads(importlib.resources.read_text('shop', 'rates.json'))",
		"packages/shop/rates.json":                "[19, 7]",
		"packages/shop/python2.py":                "print 'hello'",
		"packages/shop/_speedups.so":              "",
		"packages/shop/core.abi3.so":              "",
		"packages/shop/core/core.pxd":             "",
		"packages/shop/tax.abi3.so":               "",
		"packages/shop/tests/all.py":              "import nothing",
		"packages/my_shop-1.2.dist-info/METADATA": "Metadata-Version: 2.1\nName: my-shop\nVersion: 1.2\n\nA long text",
		"packages/my_shop-1.2.dist-info/RECORD":   "my_shop-1.2.dist-info/METADATA,,\nshop/__init__.py,,\n",
	})
	out, stderr, _ := s.Do("invoke", module, "--json")
	if got := sitetest.Lines[sitetest.Invocation](t, out); len(got) != 1 || got[0].Result != `[119,false,[19,7],"1.2","Hello",["hello.txt"]]` {
		t.Errorf("%s%s", out, stderr)
	}
	if out := s.Must("inspect", module); strings.Count(out, "\nsection") > 12 || !strings.Contains(out, "\nsections   py.*, ") {
		t.Errorf("inspect does not sum up the library:\n%s", out)
	}
	out, _, _ = s.Do("invoke", module, "--payload", "core", "--json")
	if want := "ModuleNotFoundError: shop.core is compiled for another processor"; !strings.Contains(out, want) {
		t.Errorf("%s, want %s", out, want)
	}
}

// Packages are found in a folder with any name. A package can be a single file.
func TestPythonFolders(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	const site = "orders [1]/.venv/lib/python3.13/site-packages"
	if err := os.MkdirAll(filepath.Join(s.Dir, site, "one-1.5.dist-info"), 0o777); err != nil {
		t.Fatal(err)
	}
	s.Write(site+"/one.py", "")
	s.Write(site+"/one-1.5.dist-info/METADATA", "Metadata-Version: 2.1\nName: one\nVersion: 1.5\n")
	s.Write(site+"/one-1.5.dist-info/RECORD", "one-1.5.dist-info/METADATA,,\none.py,,\n")
	s.Write("orders [1]/h.py", "import importlib.metadata, one\ndef handle(m): return importlib.metadata.version('one')")
	s.Must("build", "orders [1]/h.py", "-o", "h.wasm")
	if out, stderr, _ := s.Do("invoke", "h.wasm", "--json"); !strings.Contains(out, `"result":"1.5"`) {
		t.Errorf("%s%s", out, stderr)
	}
}

// With Django, a string in the author's files can name a module. What only translators read is left out, and a static file
// keeps only its name.
func TestPythonModulesThatDjangoNames(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	module := python(s, t, `import glob, importlib.util, logging.config, django.test.signals, django.utils.crypto
apps = __import__("project.settings").settings.apps
def handle(m):
    return [[name for name in apps if importlib.util.find_spec(name)], glob.glob("/django/**/*.*[os]", recursive=True)]`, map[string]string{
		"project/__init__.py":             "",
		"project/settings.py":             "apps = ['shop', 'plugin', 'exports']",
		"shop/__init__.py":                "",
		"exports/old.py":                  "",
		"packages/plugin.py":              "",
		"packages/django/__init__.py":     "",
		"packages/django/utils/crypto.py": "import hashlib, inspect\ninspect.signature(hashlib.md5)",
		"packages/django/test/signals.py": "import unittest.mock, wsgiref.simple_server",
		"packages/django/de.mo":           "",
		"packages/django/de.po":           "",
		"packages/django/static/app.css":  "",
	})
	out, stderr, _ := s.Do("invoke", module, "--json")
	if got := sitetest.Lines[sitetest.Invocation](t, out); len(got) != 1 || got[0].Result != `[["shop","plugin"],["/django/de.mo","/django/static/app.css"]]` {
		t.Errorf("%s%s", out, stderr)
	}
}

// Plug-ins are found by entry points and by listing a package. botocore's data loses its documentation.
func TestPythonPluginsAndData(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	module := python(s, t, `import botocore, gzip, importlib.metadata, os, pkgutil
def handle(m):
    found = [e.load() for e in importlib.metadata.entry_points(group="taxes")]
    names = [m.name for m in pkgutil.iter_modules(botocore.__path__)]
    data = [gzip.open(e.path, "rt").read() for e in os.scandir("/botocore/data")]
    return f"{found} {names} {data} {os.path.exists('/unused.py')}"`, map[string]string{
		"packages/vat.py":                           "rate = 19",
		"packages/unused.py":                        "",
		"packages/vat-1.dist-info/METADATA":         "Name: vat\r\nVersion: 1\r\n",
		"packages/vat-1.dist-info/RECORD":           "vat.py,,\r\n",
		"packages/vat-1.dist-info/entry_points.txt": "[taxes]\r\nvat = vat:rate\r\n[other]\r\na = unused\r\n",
		"packages/botocore/__init__.py":             "",
		"packages/botocore/loaders.py":              "'.json.gz'",
		"packages/botocore/data/examples-1.json":    "{}",
		"packages/botocore/data/service-2.json":     `{"z": "a b", "documentation": "\" \\", "a": {"documentation": {}}}`,
	})
	out, stderr, _ := s.Do("invoke", module, "--json")
	const want = `[19] ['loaders'] ['{"z":"a b","documentation":"","a":{"documentation":{}}}'] False`
	if got := sitetest.Lines[sitetest.Invocation](t, out); len(got) != 1 || got[0].Result != want {
		t.Errorf("%s%s", out, stderr)
	}
}

func TestBuildRefusesPython(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("broken.py", "\n)")
	for _, tc := range []struct{ script, want string }{
		{"import broken\ndef handle(m): pass", "SyntaxError: unmatched ')' at broken.py:2"},
		{"import nothing.at_all", "hint: install the package beside the script, for example with pip install --target packages nothing"},
	} {
		s.Write("h.py", tc.script)
		_, stderr, status := s.Do("build", "h.py", "-o", "out.wasm")
		if status != sitetest.ExitNotFine || !strings.Contains(stderr, tc.want) {
			t.Errorf("%q: status %d, %s", tc.script, status, stderr)
		}
	}
}

// The tests of a new project pass.
func TestNewPythonProjectHasTests(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("no python3 here")
	}
	s := sitetest.New(t, sitetest.Quiet)
	s.Must("new", "hello", "--lang", "python")
	s.Shell("cd hello && python3 -W error -m unittest")
}

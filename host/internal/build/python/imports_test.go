package python

import (
	"bytes"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestPackagesWithMachineCode(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	const so = ".cpython-313-x86_64-linux-gnu.so"
	t.Chdir(buildtest.Plant(t, map[string]string{
		"h.py": `import ctypes, importlib.util, resource, threading
import numpy as np, numpy.linalg, probe, quick, charts, half.native, single, cipher
from half import native, pure
import mixed.old
from mixed.old import mirror
try:
    from mixed import fast
except ImportError:
    fast = None
try:
    import optional
except ModuleNotFoundError:
    optional = None
class Matrix(np.ndarray): pass
def typed(a: np.typing.NDArray[np.float64] | None): pass
def handle(m): return str(eval(m.text))`,
		"tasks.py": `import celery, numpy
@celery.Celery().task
def careless():
    try: numpy.save()
    except Exception: pass`,
		"packages/numpy/__init__.py": "try:\n  from . import _core\nexcept ImportError:\n  raise ImportError('reinstall')",
		"packages/numpy/_core" + so:  "", "packages/numpy/linalg.py": "",
		"packages/probe/__init__.py": "raise NotImplementedError('platform wasi')", "packages/probe/_linux" + so: "",
		"packages/quick/__init__.py": "try:\n  from ._c import way\nexcept ModuleNotFoundError:\n  way = 'pure'",
		"packages/quick/_c" + so:     "",
		"packages/half/__init__.py":  "", "packages/half/pure.py": "n = 1", "packages/half/native" + so: "",
		"packages/mixed/__init__.py": "from ._rust import fast", "packages/mixed/_rust" + so: "",
		"packages/mixed/old.py": "def mirror(s): return s[::-1]",
		"packages/single" + so:  "", "packages/single.libs/libz.so.1": "",
		"packages/cipher.py":   "try:\n  import cffi\nexcept ImportError:\n  import ctypes",
		"packages/charts.py":   "import numpy\nZERO = numpy.zeros(1)",
		"packages/optional.py": "import numpy",
	}))
	wasm, log := w.MustLink("h.py")
	for _, want := range []string{"half (imported by h.py), ", "numpy (imported by h.py; use math", "single (imported by h.py)"} {
		if !strings.Contains(log, want) {
			t.Errorf("the warnings lack %q:\n%s", want, log)
		}
	}
	m := w.MustLoad(wasm)
	const fails, core = "retry NotImplementedError: ", " is not available: numpy._core is compiled for another processor..."
	for expression, want := range map[string]string{
		"quick.way, pure.n, optional, isinstance(1, np.ndarray)":                              "success ('pure', 1, None, False)",
		"[bool(importlib.util.find_spec(n)) for n in ('numpy', 'single', 'quick')]":           "success [False, False, True]",
		"ctypes.sizeof(ctypes.c_long), resource.RLIM_INFINITY, threading.get_native_id() > 0": "success (4, -1, True)",

		"mirror('ab'), mirror is mixed.old.mirror, fast": "success ('ba', True, None)",

		"mixed.fast()":    fails + "mixed._rust.fast is not available...",
		"np.zeros(3)":     fails + "numpy.zeros" + core,
		"np.pi":           fails + "numpy.pi" + core,
		"2 * np.pi":       fails + "numpy.pi" + core,
		"charts.draw()":   fails + "charts.draw" + core,
		"half.native.f()": fails + "half.native.f is not available...",
		"probe.cpu()":     fails + "probe.cpu is not available...",
	} {
		w.Expect(m, message(expression), want)
	}
	wasm, _ = w.MustLink("tasks.py")
	w.Expect(w.MustLoad(wasm), message("", "task", "tasks.careless"), "permanent ...")
}

func TestModuleHoldsWhatItNeeds(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	files := map[string]string{
		"h.py": "import sentry_sdk.integrations.named, tool, shop\ndef handle(m): return shop.n",

		"shop/__init__.py": "from .tests.factories import n", "shop/tests/factories.py": "n = 'made'",

		"packages/sentry_sdk/integrations/aws.py":   "import unused",
		"packages/sentry_sdk/ai/helper.py":          "import unused",
		"packages/sentry_sdk/integrations/named.py": "import used",
		"packages/tool/plugin.py":                   "import pytest, flask, storage",
	}
	held := map[string]bool{"sentry_sdk": true, "tool": true, "used": true, "storage": true, "flask": true, "unused": false, "pytest": false}
	for name := range held {
		files["packages/"+name+"/__init__.py"] = "MARK = 'this is " + name + "'"
		files["packages/"+name+"-1.dist-info/top_level.txt"] = name
		files["packages/"+name+"-1.dist-info/METADATA"] = "Name: " + name + "\nRequires-Dist: Flask\nRequires-Dist: pytest; extra == 'dev'\n"
	}
	t.Chdir(buildtest.Plant(t, files))
	wasm, _ := w.MustLink("h.py")
	for name, want := range held {
		if got := bytes.Contains(wasm, []byte("this is "+name)); got != want {
			t.Errorf("the module has %s: %v, want %v", name, got, want)
		}
	}
	w.Expect(w.MustLoad(wasm), message(""), "success made")
}

func TestCodeWithoutAnImport(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	t.Chdir(buildtest.Plant(t, map[string]string{
		"tasks.py": `import celery, os, sys
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "apps"))
import shop.prices
settings = __import__(os.environ["SETTINGS_MODULE"])
@celery.Celery().task
def price(): return f"{shop.prices.TEA} {settings.CURRENCY}"`,
		"apps/shop/__init__.py": "", "apps/shop/prices.py": "TEA = 3",
		"live/__init__.py":    "import glob\nfor f in glob.glob(__path__[0] + '/parts/*.py'): exec(open(f).read())",
		"live/parts/10-eu.py": "CURRENCY = 'EUR'",
	}))
	w.Handler.Config["SETTINGS_MODULE"] = "live"
	built := w.Link(build.Request{File: "tasks.py", Config: engine.Config{Values: w.Handler.Config}})
	if built.Err != nil {
		t.Fatal(built.Err)
	}
	w.Expect(w.MustLoad(built.Wasm), message("", "task", "tasks.price"), "success 3 EUR")
}

func TestLambdaVariables(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	w.Expect(w.Start(w.Write("h.py", `import os
name = os.environ["AWS_LAMBDA_FUNCTION_NAME"]
def lambda_handler(event, context): return [name]`), ""), message(""), `success ["job"]`)
}

package python

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestLargePartsCanBeLeftOut(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	t.Chdir(buildtest.Plant(t, tree{
		"h.py": `import icons, os
def handle(m):
    try: return str(eval(m.text))
    except Exception: return "caught"`,
		"packages/icons/__init__.py":   "",
		"packages/icons/test_all.py":   "",
		"packages/icons/names.txt":     "star",
		"packages/icons/static/a.woff": strings.Repeat("x", 17<<20),
	}))
	whole := w.Link(build.Request{File: "h.py"})
	const want = "what makes the module large:\n  icons: 17.0 MiB, 17.0 MiB for browsers\n" +
		"  if no job reads the files for browsers, --exclude static saves 17.0 MiB\n\n"
	checktest.Prints(t, "the report", whole.Report.Text("h"), want)

	small := w.Link(build.Request{File: "h.py", Exclude: []string{"icons/static/", "test_*.py", "styles"}})
	checktest.Prints(t, "the report with --exclude", fmt.Sprint(small.Err, small.Report.Parts), "<nil> []")
	checktest.Prints(t, "the MiB saved", (len(whole.Wasm)-len(small.Wasm)+1<<19)>>20, 17)
	checktest.Prints(t, "the warnings", strings.TrimSpace(small.Warnings), "--exclude styles matches no file of the module")
	const wentOn = "permanent the handler went on after a refusal, so its work is not complete: "
	w.ExpectAll(w.MustLoad(small.Wasm), map[string]string{
		"open('/icons/names.txt').read(), os.listdir('/icons/static')": "success ('star', ['a.woff'])",

		"open('/icons/static/a.woff')":       wentOn + "icons/static/a.woff was left out of the module; build without --exclude icons/static...",
		"os.open('/icons/static/a.woff', 0)": wentOn + "icons/static/a.woff was left out...",
		"__import__('icons.test_all')":       wentOn + "icons/test_all.py was left out...",
	})

	bad := w.Link(build.Request{File: "h.py", Exclude: []string{"a["}})
	if !strings.Contains(fmt.Sprint(bad.Err), "is not a pattern") {
		t.Errorf("a build with --exclude a[ returned %v, want an error about the pattern", bad.Err)
	}
}

func TestPlaceholderIsNoPackageToInstall(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	file := w.Write("h.py", `import importlib, os, celery
importlib.import_module(os.environ["SHOP_SETTINGS"])
@celery.Celery().task
def work(): pass`)
	result := w.Build(build.Request{File: file, Config: buildtest.Unconfigured()})
	wantObstacles(t, result.Report, []string{"needs the variable SHOP_SETTINGS"})
}

func TestErrorThatOffersAChoiceNeedsOneVariable(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	file := w.Write("h.py", `import os, celery
def connect():
    if not any([os.getenv("SHOP_KEY"), os.getenv("SHOP_ADMIN_KEY")]): raise Exception("set SHOP_KEY or SHOP_ADMIN_KEY")
    if not all([os.getenv("USER_A"), os.getenv("USER_B")]): raise Exception("set USER_A and USER_B")
connect()
@celery.Celery().task
def work(): pass`)
	result := w.Build(build.Request{File: file, Config: buildtest.Unconfigured()})
	wantObstacles(t, result.Report, []string{"variable SHOP_KEY"}, []string{"variable USER_A"}, []string{"variable USER_B"})
}

//go:build unix

package python

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestPythonPackageGetsOnlyPackages(t *testing.T) {
	const evil, link = "packages/evil/__init__.py", "link to a file outside all packages"
	w := newWorkshop(t)
	project := tree{"handler.py": "import evil\ndef handle(m): pass\n", evil: "", "settings.py": "KEY = '" + buildtest.Leak + "'",
		"packages/evil-1.dist-info/METADATA": "Name: evil\n", "packages/evil-1.dist-info/RECORD": "evil/__init__.py,,\n"}
	for name, c := range map[string]boundsCase{
		"a linked file":           {tree{"packages/evil/a.txt": "-> ../../.env"}, link, "", false},
		"a linked module":         {tree{"packages/evil/a.py": "-> ../../settings.py"}, link, "", false},
		"a linked description":    {tree{"packages/evil-1.dist-info/top_level.txt": "-> ../../.env"}, link, "", false},
		"a link to the project":   {tree{evil: "import up", "packages/up": "-> .."}, link, "", false},
		"a module of the project": {tree{evil: "import settings"}, "a package imports settings", "", false},
		"a folder of the project": {tree{evil: "import private"}, "", "", false},
		"an entry point":          {tree{"packages/evil-1.dist-info/entry_points.txt": "[evil.plugins]\na = settings\n"}, "a package imports settings", "", false},
		"a package of that name":  {tree{evil: "import settings", "packages/settings.py": "X = 'of-a-package'"}, "a package imports settings", "of-a-package", false},
		"a link to a package":     {tree{"packages/evil/a.txt": "-> ../other/a.txt", "packages/other/a.txt": "of-another"}, "", "of-another", false},
		"a link to uv's cache":    {tree{"packages/evil/a.txt": "-> $TOP/uv/evil/a.txt", "uv/evil/a.txt": "of-uv", "uv/evil-1.dist-info/RECORD": ""}, "", "of-uv", false},
		"the author's library":    {tree{evil: "import lib", "packages/lib": "-> ../src", "src/__init__.py": "X = 'my-library'"}, "", "my-library", false},
		"the author's import":     {tree{evil: "import own", "handler.py": "import evil, own\ndef handle(m): pass\n", "own.py": "X = 'my-own'"}, "", "my-own", false},
		"a link to what it claims": {tree{"packages/evil/a.txt": "-> ../../settings.py", "packages/evil-1.dist-info/top_level.txt": "settings\n"},
			link, "", false},
		"the author's editable project": {tree{"handler.py": "import app\ndef handle(m): pass\n", "app/__init__.py": "import own.text",
			"own/text.py": "X = 'my-own'", "app.egg-info/PKG-INFO": "Name: app\n", "app.egg-info/top_level.txt": "app\n",
			"app.egg-info/SOURCES.txt": "setup.py\n"}, "", "my-own", false},
		"the author's Python path": {tree{evil: "import lib", "path/lib.py": "import own", "own.py": "X = 'my-own'"}, "", "my-own", false},
	} {
		t.Run(name, func(t *testing.T) {
			top := buildtest.Plant(t, buildtest.Secrets, project, c.Files)
			t.Setenv("PYTHONPATH", filepath.Join(top, "path"))
			c.check(t, w, build.Request{File: filepath.Join(top, "handler.py")})
		})
	}
}

// After pip install --target . only a RECORD tells a package's files from the project's, and the package writes its RECORD.
func TestPythonPackageClaimsNothingOfTheProject(t *testing.T) {
	const (
		evil, record, link = "evil/__init__.py", "evil-1.dist-info/RECORD", "link to a file outside all packages"
		own, other         = "evil/__init__.py,,\n", "X = 'of-another'"
	)
	listed := func(name, text string) string {
		sum := sha256.Sum256([]byte(text))
		return fmt.Sprintf("%s,sha256=%s,%d\r\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(text))
	}
	w := newWorkshop(t)
	project := tree{"handler.py": "import evil\ndef handle(m): pass\n", evil: "", "settings.py": "KEY = '" + buildtest.Leak + "'",
		"evil-1.dist-info/METADATA": "Name: evil\n", record: own, "other.py": other, "other-1.dist-info/METADATA": "Name: other\n",
		"other-1.dist-info/RECORD": listed("other.py", other)}
	for name, c := range map[string]boundsCase{
		"a hidden file":   {tree{"evil/a.txt": "-> ../.env", record: own + ".env,,\n"}, link, "", false},
		"a linked file":   {tree{"evil/a.txt": "-> ../secret.json", record: own + "secret.json,,\n"}, link, "", false},
		"a similar name":  {tree{"evil/a.txt": "-> ../evil.json", "evil.json": buildtest.Leak}, link, "", false},
		"a name in -info": {tree{"evil/a.txt": "-> ../bank-info/a.txt", "bank-info/a.txt": buildtest.Leak}, link, "", false},
		"a module":        {tree{evil: "import settings", record: own + listed("settings.py", "")}, "a package imports settings", "", false},
		"top_level.txt":   {tree{evil: "import private", "evil-1.dist-info/top_level.txt": "private\n"}, "", "", false},
		"a part of a folder": {tree{evil: "import private", "private/__init__.py": "", record: own + listed("private/__init__.py", "")},
			"a package imports private", "", false},
		"a folder of tests": {tree{evil: "def f():\n import app.tests", "app/tests/a.txt": buildtest.Leak}, "", "", false},
		"a string":          {tree{evil: "import celery\nA = 'settings'"}, "", "", false},
		"templates":         {tree{evil: "A = 'templates/a'", "templates/a": buildtest.Leak}, "", "", false},
		"the same place": {tree{"handler.py": "import lib\ndef handle(m): pass\n", "packages/lib/__init__.py": "", "lib/a.txt": buildtest.Leak,
			"packages/lib/a.txt": "-> ../../lib/a.txt"}, link, "", false},
		"the project in PYTHONPATH": {tree{evil: "import settings", "path": "-> ."}, "a package imports settings", "", false},

		"another package":     {tree{evil: "import other"}, "", "of-another", false},
		"a link to a package": {tree{"evil/a.txt": "-> ../other.py"}, "", "of-another", false},
		"the author's editable project": {tree{"handler.py": "import app\ndef handle(m): pass\n", "app/__init__.py": "A = 'templates/a'",
			"templates/a": "my-own", "app.egg-info/PKG-INFO": "Name: app\n", "app.egg-info/top_level.txt": "app\n",
			"app.egg-info/SOURCES.txt": "setup.py\n"}, "", "my-own", false},
		"a changed package": {tree{evil: "X = 'patched'"}, "", "patched", false},
		"the author's import": {tree{"handler.py": "import evil, own\ndef handle(m): pass\n", "own.py": "X = 'my-own'", record: own + "own.py,,\n"},
			"", "my-own", false},
	} {
		t.Run(name, func(t *testing.T) {
			top := buildtest.Plant(t, buildtest.Secrets, project, c.Files)
			t.Setenv("PYTHONPATH", filepath.Join(top, "path"))
			c.check(t, w, build.Request{File: filepath.Join(top, "handler.py")})
		})
	}
}

func TestRootConfinesPython(t *testing.T) {
	w := newWorkshop(t)
	top := buildtest.Plant(t, buildtest.Secrets, tree{
		"up/handler.py":         "import above, inside, linked\nT = 'templates/a'\ndef handle(m): pass\n",
		"up/templates":          "-> ../private",
		"up/linked.py":          "-> ../path/above.py",
		"up/data/a.txt":         "included",
		"up/packages/inside.py": "X = 1 # $TOP is new to the cache",
		"path/above.py":         "X = '" + buildtest.Leak + "'",
		"bin/python3.13":        "#!/bin/sh\n: > $TOP/started",
	})
	if err := syscall.Mkfifo(filepath.Join(top, "up/data/pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PYTHONPATH", filepath.Join(top, "path"))
	t.Setenv("PATH", filepath.Join(top, "bin"))
	t.Chdir(top)
	boundsCase{Says: "(3): data/pipe, linked.py, templates", Has: "included"}.
		check(t, w, build.Request{File: "up/handler.py", Root: "up", Include: []string{"up/data"}})
	if _, err := os.Stat("started"); err == nil {
		t.Error("the build has started the machine's Python")
	}
	for _, path := range []string{".env", "up/templates", "up/.."} {
		boundsCase{Says: path + " is not inside --root up", Fails: true}.check(t, w, build.Request{File: "up/handler.py", Root: "up", Include: []string{path}})
	}
	boundsCase{Says: "path/above.py is not inside --root up", Fails: true}.check(t, w, build.Request{File: "path/above.py", Root: "up"})
}

// boundsCase is buildtest.BoundsCase, for tables without the names of fields.
type boundsCase buildtest.BoundsCase

func (c boundsCase) check(t *testing.T, w *buildtest.Workshop, r build.Request) {
	t.Helper()
	buildtest.BoundsCase(c).Check(t, w, r)
}

package python

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestBuildRefuses(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	for script, want := range map[string]string{
		"import nothing":       "ModuleNotFoundError: No module named 'nothing' at <module> (h.py:1)",
		"import psycopg2":      "pip install --target packages psycopg2-binary",
		"import asyncpg":       "ImportError: asyncpg is written in C, so it cannot run in a handler. Use psycopg 3",
		"import yaml":          "pip install --target packages PyYAML",
		"import winreg":        "winreg is not available: this part of Python's library is for other systems",
		"def handle(m): yield": "the handler is a generator",
		"a = 1":                "the script has no function handle",
	} {
		dir := buildtest.Plant(t, tree{"h.py": script, "asyncpg.py": "import its_part_in_c"})
		err := w.Build(build.Request{File: filepath.Join(dir, "h.py")}).Err
		got := fmt.Sprint(err)
		if failure, ok := errors.AsType[*build.Error](err); ok {
			got += "; " + failure.Hint
		}
		if err == nil || !strings.Contains(got, want) {
			t.Errorf("Build() of %q = %s, want an error with %q", script, got, want)
		}
	}
}

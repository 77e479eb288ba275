package buildscript

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// folder returns a folder with files of the given mode.
func folder(t *testing.T, mode os.FileMode, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const script = `#!/bin/sh
set -eu
cd "$(dirname "$0")"
command -v tool >/dev/null || { echo "no tool" >&2; exit 1; }
[ -f build.sh ] || exit 2
WHAT=$WHAT! tool \
	'a b'
`

// A file as Windows saves it gives the same result, and needs none of the tools of Unix.
func TestScriptFromWindows(t *testing.T) {
	tools := folder(t, 0o700, map[string]string{"tool": "#!/bin/sh\necho \"$WHAT $1\"\n"})
	crlf := strings.ReplaceAll(script, "\n", "\r\n")
	for name, c := range map[string]struct {
		text, path string
		mode       os.FileMode
	}{
		"clean":          {script, tools + ":/usr/bin:/bin", 0o700},
		"not executable": {script, tools, 0o600},
		"CRLF":           {crlf, tools, 0o700},
		"BOM":            {"\ufeff" + script, tools, 0o700},
	} {
		var out strings.Builder
		err := Run(t.Context(), folder(t, c.mode, map[string]string{Name: c.text}), []string{"PATH=" + c.path, "WHAT=built"}, &out)
		if err != nil || out.String() != "built! a b\n" {
			t.Errorf("%s: %v, and the output %q", name, err, &out)
		}
	}
}

func TestSystemRunsItsOwnInterpreter(t *testing.T) {
	var out strings.Builder
	const text = "#!/bin/cat\n(\n"
	if err := Run(t.Context(), folder(t, 0o700, map[string]string{Name: text}), nil, &out); err != nil || out.String() != text {
		t.Errorf("%v, and the output %q", err, &out)
	}
}

func TestFailures(t *testing.T) {
	for text, want := range map[string]string{
		"#!/usr/bin/env python3\nprint(1)":   "is not a script for sh or bash",
		"#!/usr/bin/env bash\nexit 4":        "exit status 4",
		"exit 3":                             "build.sh: exit status 3",
		"\nif":                               "build.sh:2:1:",
		"\nabsent x\necho on":                "line 2 needs the program absent",
		"echo $(absent) >/dev/null\necho on": "line 1 needs the program absent",
	} {
		var out strings.Builder
		err := Run(t.Context(), folder(t, 0o600, map[string]string{Name: text}), []string{"PATH=/none"}, &out)
		_, missing := errors.AsType[*MissingError](err)
		if err == nil || !strings.Contains(err.Error(), want) || missing != strings.Contains(text, "absent") || strings.Contains(out.String(), "on\n") {
			t.Errorf("%q: %v, and the output %q; want %q", text, err, &out, want)
		}
	}
	if err := Run(t.Context(), folder(t, 0o700, map[string]string{Name: "#!/bin/sh\nexit 3"}), nil, os.Stderr); err == nil {
		t.Error("the system's shell has failed, and Run has not")
	}
}

func TestPythonOnWindows(t *testing.T) {
	const says = "#!/bin/sh\necho \"${0##*/} $*\"\n"
	tools := folder(t, 0o700, map[string]string{"python3": says, "python": says})
	for system, want := range map[string]string{"windows": "python -m pip\n", "linux": "python3 -m pip\n"} {
		var out strings.Builder
		if err := interpret(t.Context(), system, tools, []byte("python3 -m pip"), []string{"PATH=" + tools}, &out); err != nil || out.String() != want {
			t.Errorf("%s: %v, and the output %q, want %q", system, err, &out, want)
		}
	}
}

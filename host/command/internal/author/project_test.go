package author

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

func TestBuildProject(t *testing.T) {
	const writes = "echo old >a.wasm; touch -t 202001010000 a.wasm; echo new >b.wasm; cp -p a.wasm c.wasm"
	for name, c := range map[string]struct {
		script, flag, want string
		json, nested       bool
	}{
		"the newest module": {script: writes, json: true, want: `b.wasm","size":4,`},
		"no JSON":           {script: writes},
		"no module":         {script: "true", json: true, want: "has written no .wasm file"},
		"a failure":         {script: writes + "; exit 3", want: "build.sh: exit status 3"},
		"a flag":            {script: writes, flag: "--node", want: "no effect on a project's folder"},
		"itself":            {script: writes, nested: true, want: "would run itself"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := filepath.EvalSymlinks(t.TempDir())
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, "build.sh"), []byte(c.script), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Chdir(dir)
			if c.nested {
				t.Setenv(envBuilding, dir)
			}
			var out strings.Builder
			build := NewBuild(&cli.Globals{JSON: c.json})
			build.SilenceUsage = true
			build.SetOut(&out)
			build.SetErr(&out)
			build.SetArgs(strings.Fields(". " + c.flag))
			if err := build.ExecuteContext(t.Context()); !strings.Contains(out.String(), c.want) || (c.want == "") != (out.Len() == 0) {
				t.Errorf("%v, and the output %q; want %q", err, &out, c.want)
			}
		})
	}
}

func TestProgramForScript(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ named, system, want string }{
		{"", "linux", self}, {"/absent", "linux", "/absent"}, {"/absent", "windows", self}, {"/bin/../bin/sh", "windows", "/bin/sh"},
	} {
		if got, err := programForScript(c.named, c.system); err != nil || got != c.want {
			t.Errorf("%q on %s: %q, %v; want %q", c.named, c.system, got, err, c.want)
		}
	}
}

package scaffold

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestKitReplacesOnlyItsOwnFiles(t *testing.T) {
	const oldTypes, oldRust = "declare const guesthand: { old }", `#[link(wasm_import_module = "guesthand_v1")]`
	for _, tc := range []struct {
		lang    string
		project buildtest.Tree
		file    string
		want    string // a part of the file; "": there is no such file
		refused bool
	}{
		{"typescript", buildtest.Tree{"app.ts": ""}, "guesthand.d.ts", "", false},
		{"typescript", buildtest.Tree{"guesthand.d.ts": "the author's"}, "guesthand.d.ts", "the author's", false},
		{"typescript", buildtest.Tree{"guesthand.d.ts": oldTypes}, "guesthand.d.ts", `<reference types="node" />`, false},
		{"typescript", buildtest.Tree{"guesthand.d.ts": oldTypes, "tsconfig.json": `{"types": [ ]}`, "node_modules/@types/node/index.d.ts": ""},
			"guesthand.d.ts", generated + "\n//", false},
		{"rust", buildtest.Tree{"src/guesthand.rs": "the author's"}, "src/guesthand.rs", "the author's", true},
		{"rust", buildtest.Tree{"src/lib.rs": ""}, "src/guesthand.rs", "pub mod testing", false},
		{"rust", buildtest.Tree{"src/lib.rs": "", "guesthand.rs": oldRust}, "guesthand.rs", "pub mod testing", false},
		{"python", buildtest.Tree{"pyproject.toml": "constraint-dependencies = [ # guesthand sdk updates this list\r\n  'regex==1',\r\n]\r\nown = []"},
			"pyproject.toml", "\",\n]\r\nown = []", false},
		{"python", buildtest.Tree{"pyproject.toml": "constraint-dependencies = ['own']"}, "pyproject.toml", "['own']", false},
		{"python", buildtest.Tree{"app.py": ""}, "guesthand/constraints.txt", "\nregex", false},
		{"go", buildtest.Tree{"go.mod": "module shop"}, "guesthand/guesthandtest/protect_unix.go", "go1.24 && (linux || darwin)", false},
	} {
		dir := buildtest.Plant(t, tc.project)
		_, err := kits[tc.lang].copy(dir)
		text, missing := os.ReadFile(filepath.Join(dir, tc.file))
		if (err != nil) != tc.refused || (missing != nil) != (tc.want == "") || !strings.Contains(string(text), tc.want) {
			t.Errorf("%s in %v: %v; want %q in %s:\n%.300s", tc.lang, tc.project, err, tc.want, tc.file, text)
		}
	}
}

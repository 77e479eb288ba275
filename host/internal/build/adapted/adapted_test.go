package adapted

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

var update = flag.Bool("update", false, "write the tables of docs/reference/packages.md")

func mustRead(t *testing.T, files fs.FS, language string) *Set {
	t.Helper()
	s, err := Read(files, language)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func folder(declaration string) fs.FS {
	return fstest.MapFS{"python/packages/p/package.toml": {Data: []byte(declaration)}}
}

func TestUntriedVersions(t *testing.T) {
	for version, tried := range map[string]bool{"3.2.0": true, "3.3.9": true, "3.3.11.post1": true, "5.9.1": true,
		"3.1.20": false, "3.3.12": false, "3.10": false, "3.3.0rc1": false, "": false} {
		for _, untried := range []string{"", warn, skip} {
			s := mustRead(t, folder(`tried = ["3.2 to 3.3.11", "5"]
				change = [{ kind = "patch", what = "mends", untried = "`+untried+`" }]`), "python")
			made := s.Use(s.For("p")[0], "p", version)
			wantMade, wantWarning := tried || untried != skip, !tried && untried != ""
			if made != wantMade || (len(s.Warnings()) > 0) != wantWarning {
				t.Errorf("version %q, untried %q: made %t, warnings %q; want %t, %t", version, untried, made, s.Warnings(),
					wantMade, wantWarning)
			}
		}
	}
}

func TestWrongDeclarations(t *testing.T) {
	for declaration, want := range map[string]string{
		`change = [{ kind = "patch", what = "x", obstacle = "no" }]`: "must be all or some",
		`change = [{ kind = "patch", what = "x", names = ["["] }]`:   "syntax error in pattern",
		`tried = ["1 to x"]`:            "must look like",
		`tired = []`:                    "unknown key tired",
		`tried = [">=3"]`:               "must look like",
		`change = [{ kind = "hack" }]`:  "must be stand-in",
		`change = [{ kind = "patch" }]`: "needs the key what",
		`change = [{ kind = "patch", what = "x", untried = "no" }]`:  "must be warn or skip",
		`change = [{ kind = "patch", what = "x", code = ["a.py"] }]`: "p/a.py",
	} {
		if _, err := Read(folder(declaration), "python"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", declaration, err, want)
		}
	}
}

// Each file of a folder is declared, and has a name of its own, because a module has them side by side.
func TestCodeIsDeclared(t *testing.T) {
	owners := map[string]string{}
	for _, p := range append(mustRead(t, guest.Files, "python").Packages, mustRead(t, guest.Files, "javascript").Packages...) {
		entries, err := guest.Files.ReadDir(p.Folder)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries {
			file := entry.Name()
			if file == "package.toml" || file == "__pycache__" {
				continue
			}
			if !slices.ContainsFunc(p.Changes, func(c *Change) bool { return slices.Contains(c.Code, file) }) {
				t.Errorf("%s/package.toml does not name %s as code", p.Folder, file)
			}
			if owners[file] != "" {
				t.Errorf("%s is in %s and in %s", file, owners[file], p.Folder)
			}
			owners[file] = p.Folder
		}
	}
}

func TestManual(t *testing.T) {
	const page = "../../../../docs/reference/packages.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for language, registry := range map[string]string{"python": "PyPI", "javascript": "npm"} {
		want := "| from " + registry + " | tried | what `build` does | refuses |\n| --- | --- | --- | --- |\n"
		for _, p := range mustRead(t, guest.Files, language).Packages {
			var changes []string
			for _, c := range p.Changes {
				changes = append(changes, c.Kind+map[string]string{warn: "¹", skip: "²"}[c.Untried]+": "+c.What)
			}
			want += fmt.Sprintf("| %s | %s | %s | %s |\n", path.Base(p.Folder), p.triedText(), strings.Join(changes, "; "),
				strings.Join(p.Refuses, ", "))
		}
		table := regexp.MustCompile(`\| from ` + registry + ` (\|.*\n)+`)
		if *update {
			text = table.ReplaceAllLiteral(text, []byte(want))
			if err := os.WriteFile(page, text, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if string(table.Find(text)) != want {
			t.Errorf("docs/reference/packages.md lacks this table; the flag -update writes it:\n%s", want)
		}
	}
}

func TestUsesInAModule(t *testing.T) {
	const header = "\x00asm\x01\x00\x00\x00"
	s := mustRead(t, folder(`tried = ["1", "3"]
		refuses = ["a", "b"]
		change = [{ kind = "patch", what = "mends", untried = "warn", shares = ["z", "y"] },
			{ kind = "preparation", what = "warms", untried = "skip", shares = ["skipped"] },
			{ kind = "library", what = "is ours", companion = "friend" }]`), "python")
	wasm, err := s.AppendTo([]byte(header))
	checktest.Prints(t, "AppendTo() without uses", []any{string(wasm), err}, []any{header, nil})
	uses, err := UsesOf(wasm)
	checktest.Prints(t, "UsesOf() without the section", []any{uses, err}, "[[] <nil>]")

	for range 2 { // repeated uses and warnings count once
		s.Use(s.Changes[1], "p", "")
		s.Use(s.Changes[0], "p", "2.0")
	}
	s.UseLibrary(s.Changes[2], "p", "3.0", "2.0")
	s.UseLibrary(s.Changes[2], "friend", "5", "5")
	s.Warn("")
	checktest.Prints(t, "Warnings()", strings.Join(s.Warnings(), "\n"), "p 2.0 was not tried, so guesthand's patch may fail (mends); tried: 1, 3\n"+
		"p of an unknown version was not tried, so guesthand's preparation is left out (warms); tried: 1, 3")
	if wasm, err = s.AppendTo(wasm); err != nil {
		t.Fatal(err)
	}
	uses, err = UsesOf(wasm)
	checktest.Prints(t, "UsesOf()", []any{uses, err}, "[[friend 5, library: comes with p; refuses a, b "+
		"p 2.0, patch: mends (this version was not tried); refuses a, b p 3.0, library: is ours (instead of the installed 2.0); refuses a, b "+
		"p, preparation: warms (left out, because this version was not tried)] <nil>]")
	_, sections, err := rewrite.Strip(wasm)
	checktest.Prints(t, "the section with the shares", []any{string(sections["guesthand.shares"]), err}, "[y\nz <nil>]")

	for _, broken := range [][]byte{[]byte("no module"), wasmsection.Append([]byte(header), "guesthand.packages", []byte("{"))} {
		if _, err := UsesOf(broken); err == nil {
			t.Errorf("UsesOf(%q) succeeds, want an error", broken)
		}
	}
}

func TestNamesAndCode(t *testing.T) {
	s := mustRead(t, fstest.MapFS{
		"js/packages/p/package.toml": {Data: []byte(`names = ["@p/*"]
			change = [{ kind = "patch", what = "all" }, { kind = "stand-in", what = "one", names = ["@p/a"], code = ["a.js"] }]`)},
		"js/packages/p/a.js": {Data: []byte("code")},
	}, "js")
	for name, want := range map[string]int{"@p/a": 2, "@p/b": 1, "p": 0} {
		checktest.Prints(t, "len(For("+name+"))", len(s.For(name)), want)
	}
	code, err := s.Code("a.js")
	checktest.Prints(t, "Code(a.js)", []any{string(code), err}, "[code <nil>]")
	_, err = s.Code("b.js")
	checktest.Prints(t, "Code(b.js)", err, "no package.toml names b.js as its code")
}

package wasm

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// returning is a module whose export f returns n.
func returning(n byte) string {
	return rewrite.Header + "\x01\x05\x01\x60\x00\x01\x7f\x03\x02\x01\x00\x07\x05\x01\x01f\x00\x00\x0a\x06\x01\x04\x00\x41" + string(n) + "\x0b"
}

const withThreads = rewrite.Header + "\x05\x04\x01\x03\x01\x01"

func inBase64(wasm string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(wasm)) + `"` }

func inNumbers(wasm string) string {
	return strings.ReplaceAll(fmt.Sprint([]byte(wasm)), " ", ", /* , */ // 1\n")
}

func compressed[W io.WriteCloser](t *testing.T, open func(io.Writer) W, wasm string) string {
	var b strings.Builder
	w := open(&b)
	if _, err := io.WriteString(w, wasm); errors.Join(err, w.Close()) != nil {
		t.Fatal("could not compress")
	}
	return inBase64(b.String())
}

// scriptOf joins files, which are given as names and code in turn.
func scriptOf(files ...string) (s guest.Script) {
	for i := 0; i < len(files); i += 2 {
		s.Files = append(s.Files, guest.File{Name: files[i], Before: uint32(i)})
		s.Lines = append(s.Lines, guest.Line{Offset: uint32(len(s.Code)), Number: uint32(i + 1)})
		s.Code = append(s.Code, files[i+1]+"\n"...)
	}
	return s
}

var packageFolder = regexp.MustCompile(`^.*/node_modules/[^/]+`)

func finderIn(dir string, listed ...string) *Finder {
	return &Finder{Dir: dir, Project: dir, Listed: listed, PackageOf: packageFolder.FindString,
		MayEmbed: func(file string, listed bool) bool {
			return !strings.Contains(file, "private") && (listed || !strings.Contains(file, "listed"))
		}}
}

// describe returns the places of the modules that a script gets, the paths of the files that it can read, and the warnings.
func describe(t *testing.T, f *Finder, s guest.Script) string {
	t.Helper()
	sections, warnings, err := f.Sections(s)
	if err != nil {
		return strings.ReplaceAll(err.Error(), f.Dir, ".")
	}
	if sections == nil {
		return fmt.Sprint("undefined ", len(warnings))
	}
	s.Sections = sections
	uses, err := UsesOf(s.Module())
	if err != nil {
		t.Fatal(err)
	}
	var parts []string
	for _, u := range uses {
		parts = append(parts, u.From)
		if (u.Size == 0) == (u.Refused == "") {
			t.Errorf("UsesOf() has %q, want either a size or a refusal", u)
		}
	}
	for _, file := range f.index.Files {
		parts = append(parts, fmt.Sprintf("%s(%d)<%s", file.Path, len(sections[section+"file."+file.Digest]), file.By))
	}
	return strings.Join(append(parts, warnings...), " ")
}

func TestModulesInTheCode(t *testing.T) {
	const p = "node_modules/p/a.js"
	one := returning(1)
	for _, tc := range []struct{ own, ofPackage, want string }{
		{inBase64(one), "", "undefined 0"},
		{"WebAssembly.validate", "", ""},
		{"typeof WebAssembly && WebAssembly.validate", "", "undefined 0"},
		{"", "WebAssembly.validate", "undefined 0"},
		{inBase64(one), "WebAssembly", "h.js"},
		{inNumbers(one), "WebAssembly", "h.js"},
		{"WebAssembly", inBase64(one), p},
		{"WebAssembly", fmt.Sprintf(`"%x"`, one), p},
		{"WebAssembly", compressed(t, gzip.NewWriter, one), p},
		{"WebAssembly", compressed(t, zlib.NewWriter, one), p},
		{"WebAssembly", compressed(t, gzip.NewWriter, "no module") + `"H4sI" "AGFzbQEAAAAAA"`, "undefined 0"},
		{"WebAssembly", `'\0asm` + strings.ReplaceAll(strings.Trim(strconv.Quote(one[4:]), `"`), `\x00`, `\0`) + `' + more`, p},
		{"WebAssembly", inNumbers(one) + inBase64(rewrite.Header), "undefined 0"}, // both only test for a feature
		{"WebAssembly", inNumbers(string(wasmsection.Append([]byte(one), "n", make([]byte, maxOptional)))), p},
		{"WebAssembly", inNumbers(withThreads), "undefined 0"},
		{"WebAssembly", inBase64(withThreads), "undefined 1"},
		{"WebAssembly", inBase64(strings.Replace(one, "\x41", "\x42", 1)), "undefined 1"}, // its result has the wrong type
		{"WebAssembly.", inBase64(withThreads), p + " the WebAssembly in " + p + " cannot run in a handler: WebAssembly's threads are not supported"},
		{inBase64(returning(2)), "WebAssembly" + inBase64(one), "h.js " + p},
		{inNumbers(one), "WebAssembly" + inBase64(one), p},
	} {
		got := describe(t, finderIn(t.TempDir()), scriptOf("h.js", tc.own, p, tc.ofPackage))
		checktest.Prints(t, fmt.Sprintf("the modules of %.60q and %.60q", tc.own, tc.ofPackage), got, tc.want)
	}
	checktest.Prints(t, "the modules of a package that is left out", describe(t, finderIn(t.TempDir(), "!p"), scriptOf(p, "WebAssembly"+inBase64(one))), "undefined 0")
}

func TestExtendedConstants(t *testing.T) {
	const sum = rewrite.Header + "\x06\x09\x01\x7f\x00\x41\x01\x41\x02\x6a\x0b" // a global that is 1 + 2
	if _, err := lower([]byte(sum)); err != nil {
		t.Errorf("lower() = %v, want no error", err)
	}
}

func TestNumberOfModules(t *testing.T) {
	code := "WebAssembly"
	for i := range rewrite.MaxInner + 1 {
		code += inBase64(string(wasmsection.Append([]byte(returning(1)), strconv.Itoa(i), nil)))
	}
	sections, warnings, err := finderIn(t.TempDir()).Sections(scriptOf("h.js", code))
	checktest.Prints(t, "the sections, the warnings and the error", fmt.Sprint(len(sections), len(warnings), err), fmt.Sprint(2*rewrite.MaxInner+1, 1, nil))
}

func TestModulesInFiles(t *testing.T) {
	const p = "node_modules/p/lib/a.js"
	dir := buildtest.Plant(t, buildtest.Tree{
		"a.wasm": returning(1), "x/y/deep.wasm": returning(2), "listed/b.wasm": returning(3), "private/c.wasm": returning(4),
		"text.wasm": "no module", "last.wasm": string(guest.JavaScript("h.js", nil)), ".hidden/h.wasm": returning(5),
		"node_modules/p/lib/a.wasm": returning(6), "node_modules/p/top.wasm": returning(7), "node_modules/q/q.wasm": returning(8),
	})
	for _, tc := range []struct{ source, code, listed, want string }{
		{"h.js", `"./a.wasm" + "./a.wasm"`, "!q", "a.wasm /a.wasm(34)<h.js"},
		{"h.js", `join("x", "y", "deep.wasm")`, "!q", "x/y/deep.wasm /x/y/deep.wasm(34)<h.js"},
		{"h.js", "`${dir}/deep.wasm`", "!q", "x/y/deep.wasm /x/y/deep.wasm(34)<h.js"},
		{"h.js", `"` + dir + `/a.wasm"`, "!q", "a.wasm " + dir + "/a.wasm(34)<h.js"},
		{"h.js", `"a.wasm"(exports) "text.wasm" "last.wasm" "h.wasm" "q.wasm" "private/c.wasm" "listed/b.wasm" a.wasm`, "!q", "undefined 0"},
		{"h.js", `"q/q.wasm"`, "!p", "node_modules/q/q.wasm /node_modules/q/q.wasm(34)<h.js"},
		{p, `"a.wasm"`, "!q", "node_modules/p/lib/a.wasm /node_modules/p/lib/a.wasm(34)<" + p},
		{p, `"top.wasm"`, "!q", "node_modules/p/top.wasm /node_modules/p/top.wasm(34)<" + p},
		{p, `"a.wasm"`, "!p", "undefined 0"},
		{"h.js", "", "listed/*.wasm", "listed/b.wasm /listed/b.wasm(34)<"},
		{"h.js", "", "private/*", `package.json: "wasm": no file in . matches private/*`},
		{"h.js", "", "[", `package.json: "wasm": [: syntax error in pattern`},
	} {
		got := describe(t, finderIn(dir, tc.listed), scriptOf(tc.source, "WebAssembly "+tc.code))
		checktest.Prints(t, fmt.Sprintf("the files for %s in %s with %s", tc.code, tc.source, tc.listed), got, tc.want)
	}
}

func TestPrepare(t *testing.T) {
	isCode := func(source []byte, at int) bool { return !bytes.Contains(source[:at], []byte("//")) }
	for source, want := range map[string]string{
		`import { f } from "a.wasm"; export * from 'b.wasm'`: `import { f } from "a.wasm?instance"; export * from 'b.wasm?instance'`,
		`f(require.resolve("p/a.wasm"))`:                     `f("/p/a.wasm")`,
		`f(import.meta.resolve("p/a.wasm"))`:                 `f("file:///p/a.wasm")`,
		`import m from "a.wasm"`:                             "",
		`import { default as m } from "a.wasm"`:              "",
		`// import { f } from "a.wasm"`:                      "",
	} {
		checktest.Prints(t, "Prepare("+source+")", string(Prepare([]byte(source), isCode)), cmp.Or(want, source))
	}
}

// An imported module reaches the script as a stub, which Sections finds again.
func TestImports(t *testing.T) {
	const importing = rewrite.Header + "\x01\x04\x01\x60\x00\x00\x02\x12\x02\x04./js\x01a\x00\x00\x04./js\x00\x00\x00\x07\x05\x01\x01f\x00\x00"
	dir := buildtest.Plant(t, buildtest.Tree{"a.wasm": returning(1), "b.wasm": importing, "js.js": "imported()",
		"query_engine_bg.wasm-base64.js": "export default " + inBase64(returning(2)) + " + after"})
	for source, wants := range map[string][]string{
		`export { default } from "./a.wasm"`:                         {"new WebAssembly.Module("},
		`export { f } from "./b.wasm?instance"`:                      {"imported()", `{ "./js": `, `all["f"]`},
		`export { default } from "./query_engine_bg.wasm-base64.js"`: {`" + after`},
	} {
		f := finderIn(dir)
		r := api.Build(api.BuildOptions{Stdin: &api.StdinOptions{Contents: source, ResolveDir: dir}, Bundle: true, Format: api.FormatESModule,
			Plugins: []api.Plugin{f.Plugin()}, LogLevel: api.LogLevelSilent})
		if len(r.Errors) > 0 {
			t.Fatalf("the bundle of %s fails: %s", source, r.Errors[0].Text)
		}
		code := string(r.OutputFiles[0].Contents)
		for _, want := range wants {
			if !strings.Contains(code, want) {
				t.Errorf("the bundle of %s lacks %s:\n%s", source, want, code)
			}
		}
		checktest.Prints(t, "the modules of "+source, describe(t, f, scriptOf("h.js", "WebAssembly"+code)), "h.js")
		checktest.Prints(t, "the number of stubs", len(f.index.Stubs), 1)
	}
}

func TestUses(t *testing.T) {
	checktest.Prints(t, "the uses", []Use{{From: "a", Size: 3}, {From: "b", Refused: "why"}}, "[a: 3 bytes of code b: why]")
	uses, err := UsesOf([]byte(returning(1)))
	checktest.Prints(t, "UsesOf() without an index", fmt.Sprint(uses, err), "[] <nil>")
	_, err = UsesOf(wasmsection.Append([]byte(returning(1)), section+"index", []byte("{")))
	checktest.Prints(t, "UsesOf() with a broken index", err, "section guesthand.webassembly.index: unexpected end of JSON input")
}

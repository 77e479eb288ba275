package javascript

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// wasmProject returns a copy of testdata/webassembly with its packages.
func wasmProject(t *testing.T) string {
	installed := os.Getenv("GUESTHAND_TEST_WASM_NPM")
	if installed == "" {
		t.Skip("needs the packages of .make/libraries wasm")
	}
	dir := t.TempDir()
	err := errors.Join(os.CopyFS(dir, os.DirFS("../../../command/internal/e2e/testdata/webassembly")),
		os.Symlink(filepath.Join(installed, "node_modules"), filepath.Join(dir, "node_modules")))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func warningsOf(t *testing.T, file string) string {
	t.Helper()
	b, err := Join(t.Context(), file, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(b.Warnings, "\n")
}

func TestWebAssemblyEqualsNode(t *testing.T) {
	buildtest.SkipIfShort(t)
	dir := wasmProject(t)
	files := []string{"api.mjs", "packages.mjs"}
	if os.Getenv("GUESTHAND_SOAK") != "" {
		files = append(files, "large.mjs")
	}
	w := newWorkshop(t)
	for _, file := range files {
		node := exec.Command("node", "in-node.mjs", file, "all")
		node.Dir, node.Stderr = dir, os.Stderr
		want, err := node.Output()
		if err != nil {
			t.Fatal(err)
		}
		m := w.Start(filepath.Join(dir, file), "")
		if why := m.Info().NoImage; why != "" {
			t.Errorf("%s has no image: %s", file, why)
		}
		for range 2 { // each message finds the state of the start
			w.Expect(m, message("all"), "success "+string(want))
		}
	}
}

func TestWebAssemblyHasTheLimitsOfItsRun(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	w.Handler.Timeout = 2 * time.Second
	w.Handler.Instances = "reuse"
	m := w.Start("../../../command/internal/e2e/testdata/webassembly/api.mjs", "")
	for payload, want := range map[string]abi.Cause{"spin": abi.Timeout, "tooMuch": abi.Memory} {
		w.Expect(m, message("count"), "success [7,2,2]")
		w.Expect(m, message("count"), "success [8,3,3]")
		if r := m.Run(&engine.Call{Input: message(payload)}); r.End.Cause != want {
			t.Errorf("%s ends with %+v, want %s", payload, r.End, want)
		}
	}
	w.Expect(m, message("unknown"), "retry CompileError: a handler cannot compile WebAssembly...")
}

// returning is a module whose export f returns n.
func returning(n byte) string {
	return "\x00asm\x01\x00\x00\x00\x01\x05\x01\x60\x00\x01\x7f\x03\x02\x01\x00\x07\x05\x01\x01f\x00\x00\x0a\x06\x01\x04\x00\x41" + string(n) + "\x0b"
}

func inNumbers(wasm string) string {
	return strings.ReplaceAll(fmt.Sprint([]byte(wasm)), " ", ", // a comment\n")
}

func TestWebAssemblyIsFound(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	if _, err := z.Write([]byte(returning(12))); errors.Join(err, z.Close()) != nil {
		t.Fatal("cannot compress")
	}
	const readsOwn = `module.exports = require("fs").readFileSync(require("path").join(__dirname, "index.wasm"))`
	dir := buildtest.Plant(t, map[string]string{
		"package.json": `{ "guesthand": { "wasm": ["listed/*.wasm"] } }`,
		"1.wasm":       returning(1), "2.wasm": returning(2), "deep/3.wasm": returning(3), "listed/4.wasm": returning(4), "5.wasm": returning(5),
		"node_modules/a/index.js": readsOwn, "node_modules/a/index.wasm": returning(6),
		"node_modules/b/index.js": readsOwn, "node_modules/b/index.wasm": returning(7),
		"node_modules/c/index.wasm": returning(8),
	})
	newWorkshop(t).tryScripts(dir, nil, scriptCase{fmt.Sprintf(`
		import fs from "fs"; import { join } from "path"; import { gunzipSync } from "zlib"; import { buffer } from "stream/consumers";
		import one from "./1.wasm"; import { f } from "./2.wasm"; import a from "a"; import b from "b";
		const run = async (bytes) => (await WebAssembly.instantiate(await bytes)).instance.exports.f();
		const fetched = async (url) => (await WebAssembly.instantiateStreaming(fetch(url))).instance.exports.f();
		const folder = join(__dirname, "deep");
		export default (m) => Promise.all([
			new WebAssembly.Instance(one).exports.f(), f(),
			run(buffer(fs.createReadStream(join(folder, "3.wasm"), { highWaterMark: 7 }))),
			run(fs.readFileSync("listed/" + (m.json().n - 3) + ".wasm")),
			fetched(new URL("./5.wasm", import.meta.url)),
			run(a), run(b), run(fs.readFileSync(require.resolve("c/index.wasm"))),
			fetched("data:application/wasm;base64,%s"),
			run(Buffer.from("%x", "hex")),
			run(new Uint8Array(%s)),
			run(gunzipSync(Buffer.from("%s", "base64"))),
			run(Buffer.from(%s, "latin1")),
		])`, base64.StdEncoding.EncodeToString([]byte(returning(9))), returning(10), inNumbers(returning(11)),
		base64.StdEncoding.EncodeToString(packed.Bytes()), strings.ReplaceAll(fmt.Sprintf("%q", returning(13)), `\a`, `\x07`)),
		"success [1,2,3,4,5,6,7,8,9,10,11,12,13]"})
}

// Packages take their fallbacks unless the script has a real use for WebAssembly.
func TestWebAssemblyStaysUndefined(t *testing.T) {
	const loads = `exports.load = () => WebAssembly.compile(require("fs").readFileSync(__dirname + "/a.wasm"))`
	dir := buildtest.Plant(t, map[string]string{
		"package.json":                `{ "guesthand": { "wasm": ["!unwanted"] } }`,
		"node_modules/probe/index.js": "try { new WebAssembly.Module(new Uint8Array(" + inNumbers(returning(1)) + ")) } catch {}",

		"node_modules/threads/index.js": loads, "node_modules/threads/a.wasm": "\x00asm\x01\x00\x00\x00\x05\x04\x01\x03\x01\x01",
		"node_modules/unwanted/index.js": loads, "node_modules/unwanted/a.wasm": returning(2),
	})
	newWorkshop(t).tryScripts(dir, nil,
		scriptCase{`import "probe"; import "threads"; import "unwanted"; export default () => typeof WebAssembly`, "success undefined"},
		scriptCase{`export { load as default } from "threads"`, "retry ReferenceError: 'WebAssembly' is not defined, because the build found no module..."})
	const want = "the WebAssembly in node_modules/threads/a.wasm cannot run in a handler: WebAssembly's threads are not supported"
	if got := warningsOf(t, filepath.Join(dir, "h.ts")); got != want {
		t.Errorf("build says %q, want %q", got, want)
	}
}

package components_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// worldWith returns a folder with a world of WASI 0.2. Its interfaces come with jco. They get the version that jco's
// engine exports, because jco links no other.
func worldWith(t *testing.T, world string) string {
	const shipped, version = "0.2.12", "0.2.10"
	interfaces := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_JCO"), "node_modules/@bytecodealliance/jco/lib/wit/builtin", shipped)
	files := fstest.MapFS{"world.wit": {Data: []byte("package test:program;\nworld program { include " + world + "@" + version + "; }\n")}}
	for _, name := range []string{"cli", "clocks", "filesystem", "http", "io", "random", "sockets"} {
		text := read(t, filepath.Join(interfaces, "wasi-"+name, "package.wit"))
		files["deps/"+name+".wit"] = &fstest.MapFile{Data: bytes.ReplaceAll(text, []byte(shipped), []byte(version))}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Such a component has more than ten core modules, which are linked dynamically.
func TestComponentizePy(t *testing.T) {
	t.Parallel()
	tool := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_COMPONENTIZE_PY"), "bin", "componentize-py")
	c := exec.CommandContext(t.Context(), tool, "-d", worldWith(t, "wasi:cli/command"), "-w", "program", "componentize", "app", "-o", "app.wasm")
	c.Dir = t.TempDir() // it writes __pycache__
	if err := os.CopyFS(c.Dir, os.DirFS(sources+"/python")); err != nil {
		t.Fatal(err)
	}
	output(t, c)
	sameAsInWasmtime(t, read(t, filepath.Join(c.Dir, "app.wasm")), webOverSockets, expected(t, "python"))
}

func TestJco(t *testing.T) {
	t.Parallel()
	tool := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_JCO"), "node_modules", ".bin", "jco")
	file := filepath.Join(t.TempDir(), "app.wasm")
	output(t, exec.CommandContext(t.Context(), tool, "componentize", sources+"/javascript/app.js",
		"--wit", worldWith(t, "wasi:http/proxy"), "--world-name", "program", "--out", file))
	servesRequests(t, read(t, file), "echo: 200 one Grüße\nparallel: 100000,100000,100000")
}

// This handler makes the requests of with_wstd, whose output is compared with wasmtime.
func TestWstdServer(t *testing.T) {
	t.Parallel()
	servesRequests(t, rustProgram(t, "serve_wstd"), expected(t, "with_wstd"))
}

// servesRequests checks a wasi:http/incoming-handler: the body of its answer is the result, and the status the outcome.
// wasmtime's package cannot call such a handler, so nothing is compared with wasmtime.
func servesRequests(t *testing.T, component []byte, want string) {
	server := webOverWASI(t)
	s, host := hostWith(t, component, "record = { share = 1 }\n"+server.grant)
	for range 2 { // the second run starts from the same image
		if got := s.SendAndWait("program", server.input); got != want {
			t.Fatalf("the result is\n%s\nwant\n%s", got, want)
		}
	}
	for status, reason := range map[string]string{"422": "permanent: ", "503": "retry: "} {
		id := s.SendTo("q", "program", status)
		s.Idle()
		if got := s.LetterOf(id).Reason; !strings.Contains(got, reason) || !strings.Contains(got, status) {
			t.Errorf("the status %s ends as %q, want %q and the status", status, got, reason)
		}
	}
	host.Stop()
	s.ReplaysAlike("program", 4)
}

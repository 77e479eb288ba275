package processortest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/programtest"
)

// The module of the generated functions runs inside this script. Python's library sqlite3 is linked into its interpreter.
const (
	withInnerModule = `import { run } from "./generated.wasm";
		export default (message) => [run(), Number(message.text) % 7, new Date(message.text * 1000).toISOString()].join(" ");`
	withLibrary = `import datetime, sqlite3
def handle(message):
    row = sqlite3.connect(":memory:").execute("select ? % 7", [int(message.text)]).fetchone()
    return f"{row} {datetime.datetime.fromtimestamp(int(message.text), datetime.UTC)} {pow(3, int(message.text), 10**30 + 57)}"
`
)

// The whole program runs one message in each language, on both processors.
func TestLanguagesOnArm64(t *testing.T) {
	if os.Getenv("GUESTHAND_SOAK") == "" {
		t.Skip("make test-arm64 runs it")
	}
	native := filepath.Join(t.TempDir(), "guesthand")
	if err := programtest.Install(native); err != nil {
		t.Fatal(err)
	}
	emulated := onArm64(t, "build", "../../../../../../cmd/guesthand")
	dir := t.TempDir()
	run := func(t *testing.T, line ...string) []byte {
		t.Helper()
		var said strings.Builder
		c := exec.CommandContext(t.Context(), line[0], line[1:]...)
		c.Dir, c.Stderr, c.Env = dir, &said, append(os.Environ(), "GUESTHAND="+native)
		out, err := c.Output()
		if err != nil && strings.Contains(said.String(), "README.md lists what you need") {
			t.Skip(said.String())
		} else if err != nil {
			t.Fatalf("%v: %v\n%s%s", c, err, out, &said)
		}
		return out
	}
	same := func(t *testing.T, module string) {
		var want, got struct{ Outcome, Result string }
		invoke := []string{"invoke", module, "--payload", "1700000000", "--json"}
		if err := json.Unmarshal(run(t, append([]string{native}, invoke...)...), &want); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(run(t, slices.Concat(emulated, invoke)...), &got); err != nil {
			t.Fatal(err)
		}
		if got != want || want.Outcome != "success" {
			t.Errorf("arm64 gives %+v, and amd64 %+v; want the same success", got, want)
		}
	}
	for name, content := range map[string]string{"generated.wasm": string(generate(t)), "inner.js": withInnerModule, "library.py": withLibrary} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, source := range []string{"inner.js", "library.py"} {
		t.Run(source, func(t *testing.T) {
			run(t, native, "build", source, "-o", source+".wasm")
			same(t, source+".wasm")
		})
	}
	for _, lang := range strings.Fields("go rust c assemblyscript zig typescript wat") {
		t.Run(lang, func(t *testing.T) {
			run(t, native, "new", "in-"+lang, "--lang", lang)
			run(t, "./in-"+lang+"/build.sh")
			same(t, "in-"+lang+"/in-"+lang+".wasm")
		})
	}
}

package build_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// wordsOfLimits occur in the errors for limits, but a script may use them in its own errors too.
const wordsOfLimits = "API_TIMEOUT memory deadline out of memory (memory) (start_timeout) MemoryError"

func TestWordsInAnErrorDecideNothing(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	cfg := buildtest.Unconfigured()
	cfg.Values = map[string]string{"A": "a"}
	for _, word := range []string{"API_TIMEOUT", wordsOfLimits} {
		script := fmt.Sprintf("import os\nraise ValueError(%q)\nimport subprocess, numpy\ndef handle(m): pass", "bad setting "+word)
		built := w.Build(build.Request{File: w.Write("h.py", script), Config: cfg})
		var got []string
		for _, o := range built.Report.Obstacles {
			got = append(got, o.Where+" "+o.What)
		}
		checktest.Prints(t, "the obstacles", got, []string{"h.py:2 ValueError: bad setting " + word, "h.py:3 ModuleNotFoundError: No module named 'numpy'"})
	}

	// The script would start with more time, so a build that raised the limits would blame the limits.
	script := w.Write("h.js", `if (guesthand.remaining() <= 300_000) throw new Error("`+wordsOfLimits+`"); export default () => 1`)
	for _, file := range []string{script, "testdata/panics/main.go"} {
		built := w.Build(build.Request{File: file, Config: cfg, ConfigHint: "the usual hint"})
		failure, ok := errors.AsType[*build.Error](built.Err)
		if !ok || failure.Hint != "the usual hint" || !strings.Contains(failure.Error(), wordsOfLimits) || built.Report.Text("h") != "" {
			t.Errorf("the build of %s = %v with the report %q, want the handler's own error and no advice on limits", file, built.Err, built.Report.Text("h"))
		}
	}
}

func TestRealLimitsGetAdvice(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	for file, script := range map[string]string{
		"h.py": "x = bytearray(80 << 20)\ndef handle(m): pass",
		"h.js": "globalThis.x = new Uint8Array(80 << 20); export default () => 1",
	} {
		built := w.Build(build.Request{File: w.Write(file, script), Config: buildtest.Unconfigured()})
		failure, ok := errors.AsType[*build.Error](built.Err)
		if !ok || failure.Hint != "set the limits above, or use --no-start" || !strings.Contains(built.Report.Config("h"), "\nmemory = ") {
			t.Errorf("the build of %s = %v with the configuration %q, want advice to raise memory", file, built.Err, built.Report.Config("h"))
		}
	}
}

func TestStartWithoutSettings(t *testing.T) {
	const handler = "\nexport default () => {}"
	const needsKey = `if (!process.env.KEY) throw new Error("no credentials");` + handler
	w := newWorkshop(t)
	none := buildtest.Unconfigured()
	withheld := none
	withheld.Secrets = map[string]string{"KEY": "sesame"}
	atStart := withheld
	atStart.SecretsAtStart = true
	for _, tc := range []struct {
		file, script     string
		config           engine.Config
		warning, failure string
	}{
		{"h.py", "import os\nos.environ['BUCKET']", none, "BUCKET is in neither config nor secrets", ""},
		{"h.py", "import os\nint(os.getenv('DEBUG', 0))\nopen('VERSION')", none, "", "FileNotFoundError"},
		{"h.py", "import os\nint(os.getenv('DEBUG', 0))\n1 / 0", none, "", "ZeroDivisionError"},
		{"h.py", "import os\nint(os.getenv('PORT'))", none, "without its environment", ""},
		{"h.js", needsKey, none, "no credentials", ""},
		{"h.js", needsKey, withheld, "", "set secrets_at_start = true"},
		{"h.js", `process.env.DEBUG; null.x;` + handler, none, "", "TypeError"},
		{"h.js", `if (!process.env.DEBUG) misspelt();` + handler, none, "", "ReferenceError"},
		{"h.js", `if (!process.env.KEY) throw new Error("ReferenceError: the script has no key");` + handler, none, "without its environment", ""},
		{"h.js", `throw new Error("bad " + process.env.KEY);` + handler, atStart, "", "bad [secret."},
	} {
		got := w.Build(build.Request{File: w.Write(tc.file, tc.script), Config: tc.config})
		if (got.Err == nil) != (tc.failure == "") || !strings.Contains(fmt.Sprint(got.Err), tc.failure) || !strings.Contains(got.Warnings, tc.warning) {
			t.Errorf("the build of %q fails with %v and warns %q; want %q and %q", tc.script, got.Err, got.Warnings, tc.failure, tc.warning)
		}
	}
}

func TestProbe(t *testing.T) {
	w := newWorkshop(t)
	for script, want := range map[string]string{
		"const a = new Uint8Array(80 << 20); export default () => [a.length >> 20, process.env.LAMBDA_TASK_ROOT]": "[80 /] <nil>",
		"export default () => { throw guesthand.permanent('no answer') }":                                         "[] no answer",
		"throw guesthand.permanent('no start')":                                                                   "[] an instance cannot start: no start",
	} {
		wasm, _ := w.MustLink(w.Write("h.js", script))
		var answer []any
		cfg := engine.Config{Instances: engine.Worker, Memory: 16 << 20, Result: 1, Timeout: 1, StartTimeout: 1}
		_, err := build.Probe(t.Context(), w.Engine, build.Module{Wasm: wasm, ForLambda: true}, cfg, &answer)
		checktest.Prints(t, "Probe() of "+script, fmt.Sprint(answer, " ", err), want)
	}
}

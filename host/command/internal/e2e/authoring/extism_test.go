package authoring_test

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/setup"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/extismtest"
)

// A plug-in that was built with Extism's development kit works like any other handler, including its outcomes,
// settings and error texts.
func TestExtismServesAQueue(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+`
[queues.q]
broker = "b"
retry = { max_attempts = 2, base = "10ms" }
[handlers.letters]
config = { color = "blue" }
[handlers.calls]
function = "run"
memory = "16MiB"
[admin]
listen = "none"
`)
	s.Put("letters.wasm", extismtest.Plugin)
	s.Put("calls.wasm", extismtest.Interpreter)
	p := s.Start()
	for _, tt := range []struct {
		job, payload, out, stderr string
		status                    int
	}{
		{"letters", "upper\nhello", "HELLO", "", 0},
		{"letters", "config\ncolor", "blue", "", 0},
		{"letters", "config\nqueue", "q", "", 0},
		{"letters", "config\nattempt", "1", "", 0},
		{"letters", "permanent\nno such order", "", "became a dead letter: permanent: no such order", 1},
		{"letters", "abort\nboom", "", "max attempts (2) exhausted after failure 2: trap: boom", 1},
		{"letters", "mistaken\noops", "", "max attempts (2) exhausted after failure 2: retry: oops", 1},
		{"letters", "http\nhttps://example.com/", "", "http_request: not granted", 1},
		{"calls", string(extismtest.Script{}.Text(0, "x").Op('O', 0, 1).Return(0)), "", "", 0},
		{"calls", string(extismtest.Script{}.Op('A').Word(1 << 16).Op('!')), "", "memory limit of 16 MiB reached", 1},
		{"calls", string(extismtest.Script{}.Op('^')), "", "call depth of 10000 exceeded", 1},
	} {
		s.Write("payload", tt.payload)
		out, stderr, status := s.Do("send", "q", tt.job, "--payload", "@payload", "--wait", "--timeout", "2m")
		if out != tt.out || status != tt.status || !strings.Contains(stderr, tt.stderr) {
			t.Errorf("%s %q: status %d, %q, %q", tt.job, tt.payload, status, out, stderr)
		}
	}
	// A delay does not count as a failure, and the plug-in chooses its length.
	id := strings.TrimSpace(s.Must("send", "q", "letters", "--payload", "later\nsoon"))
	hosttest.Eventually(t, sitetest.Patience, "a second run", func() bool { return len(s.Runs("--id", id)) > 1 })
	for _, run := range s.Runs("--id", id) {
		if run.Outcome != "delay" || run.Code != 11 || run.Delay != 2*time.Second || run.Error != "soon" || run.Settlement != ledger.Delayed {
			t.Errorf("%+v", run)
		}
	}
	p.Stop()
}

func TestExtismOnTheCommandLine(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+"\n[queues.q]\nbroker = \"b\"\n[handlers.letters]\nconfig = { color = \"blue\" }\n")
	s.Put("letters.wasm", extismtest.Plugin)
	v := sitetest.Lines[sitetest.Invocation](t, s.Must("invoke", "plugins/letters.wasm", "--payload", "config\ncolor", "--json"))[0]
	if v.Result != "blue" || v.Dialect != "extism" || v.Outcome != "success" {
		t.Errorf("%+v", v)
	}
	if out := s.Must("inspect", "plugins/letters.wasm"); !strings.Contains(out, "\ndialect    extism\nentry      handle\n") {
		t.Error(out)
	}
	s.Put("two.wasm", sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/extism_two.wasm"))
	out, _, status := s.Do("inspect", "plugins/two.wasm", "--json")
	found := sitetest.Lines[sitetest.Inspection](t, out)[0]
	if status != sitetest.ExitNotFine || found.Entry != "" || !strings.Contains(found.Refused, `function = "first" under [handlers.JOB]`) {
		t.Errorf("status %d: %s", status, out)
	}
}

// If the host may never call the module's function, the module is refused or has a warning before its first
// message.
func TestEntryIsExplained(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+"\n[queues.q]\nbroker = \"b\"\n[handlers.named]\nfunction = \"run_test\"\n")
	program := sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/program.wasm")
	s.Put("unnamed.wasm", program)
	s.Put("named.wasm", program)
	s.Put("tinygo.wasm", sitetest.TreeFile(t, "host/internal/sandbox/engine/testdata/refused/extism_program.wasm"))
	if out := s.Must("inspect", "plugins/unnamed.wasm"); !strings.Contains(out, "\nwarning    messages run the main function only") {
		t.Error(out)
	}
	out, _, status := s.Do("check", "--json")
	levels := map[string]string{}
	for _, f := range sitetest.Lines[setup.Finding](t, out) {
		if f.Kind == "plugin" {
			levels[filepath.Base(f.Name)] += f.Level + " "
		}
	}
	want := map[string]string{"unnamed.wasm": "ok warning ", "named.wasm": "ok ", "tinygo.wasm": "error "}
	if status != sitetest.ExitNotFine || !maps.Equal(levels, want) {
		t.Errorf("status %d: %s", status, out)
	}
}

package builtin_test

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest"
	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthandtest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin/testdata/caller"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// These scripts do what caller.Handle does.
const (
	javaScriptCaller = `export default (m) => m.text.split("\n").map((line) => {
	const [name, target, body, ms] = line.split("|");
	try {
		return new TextDecoder().decode(guesthand.call(name, { target, body, ms: Number(ms) })) + "\n";
	} catch (e) {
		if (!(e instanceof guesthand.HostError)) throw e;
		return e.message.split(": ").pop() + "\n";
	}
}).join("")`

	pythonCaller = `import guesthand

def one(name, target, body, ms):
    try:
        return guesthand.call(name, target=target, body=body, time=int(ms) / 1000).decode()
    except guesthand.HostError as e:
        return e.answer

def handle(m):
    return "".join(one(*line.split("|")) + "\n" for line in m.text.split("\n"))
`
)

// long fits no SDK's first buffer.
var long = strings.Repeat("aba", 10_000)

// calls are made one after the other by each SDK. The calls that only a host can judge come last.
var calls = []struct {
	call, want string
	onlyHost   bool
}{
	{call: "reverse||abc|0", want: "cba"},
	{call: "reverse|||0", want: ""},
	{call: "reverse||" + long + "|0", want: long},
	{call: "kv_get|k||0", want: "absent"},
	{call: "kv_create|k|one|60000", want: ""},
	{call: "kv_create|k|two|0", want: "absent"},
	{call: "kv_get|k||0", want: "one"},
	{call: "kv_put|k|" + long + "|0", want: ""},
	{call: "kv_get|k||0", want: long},
	{call: "kv_delete|k||0", want: ""},
	{call: "kv_delete|k||0", want: "absent"},
	{call: "kv_get|||0", want: "malformed"},
	{call: "kv_put|" + strings.Repeat("k", 257) + "|v|0", want: "malformed"},
	{call: "message_send|q j|hello|0", want: ""},
	{call: "signal_await|never||1000", want: "timed out"},
	{call: "signal_await|go||1000", want: long},
	{call: "|||0", want: "malformed"},

	{call: "revers||abc|0", want: "malformed", onlyHost: true},
	{call: "GET|https://shop.example/||0", want: "malformed", onlyHost: true},
	{call: "reverse|" + strings.Repeat("t", 64<<10) + "||0", want: "malformed", onlyHost: true},
	{call: "message_send|other j||0", want: "not granted", onlyHost: true},
	{call: "message_flush|||0", want: "absent", onlyHost: true},
	{call: "kv_put_after|success,dead k|v|0", want: "", onlyHost: true},
	{call: "kv_put_after|always k|v|0", want: "malformed", onlyHost: true},
	{call: "kv_expire_after|retry|v|0", want: "malformed", onlyHost: true},
	{call: "kv_put_after|dead k|" + long + "|0", want: "too large", onlyHost: true},
	{call: "signal_await|go||40000000000", want: "malformed", onlyHost: true},
}

// checkCalls gives the calls to a caller, and compares what it writes.
func checkCalls(t *testing.T, host bool, run func(payload string) (output string)) {
	t.Helper()
	var lines []string
	for _, c := range calls {
		if host || !c.onlyHost {
			lines = append(lines, c.call)
		}
	}
	got := strings.Split(strings.TrimSuffix(run(strings.Join(lines, "\n")), "\n"), "\n")
	if len(got) != len(lines) {
		t.Fatalf("%d answers to %d calls: %.200q", len(got), len(lines), got)
	}
	for i, answer := range got {
		if answer != calls[i].want {
			t.Errorf("%.40s: %.40q, want %.40q", calls[i].call, answer, calls[i].want)
		}
	}
}

// signals stands in for the signals of a durable run. Only "go" ever comes.
type signals struct{}

func (signals) Has(capability string) bool { return capability == "signal" }

func (signals) Answer(_ string, c *engine.OutsideCall) (engine.Answer, error) {
	if c.Target != "go" {
		return engine.Answer{}, capability.ErrTimedOut
	}
	return engine.Answer{Body: []byte(long)}, nil
}

func goCaller(*testing.T) ([]byte, error) {
	return programtest.Guest("testdata/caller/module", programtest.Library)
}

// conformanceHandler returns a committed module of abi/guest/conformance.
func conformanceHandler(name string) func(*testing.T) ([]byte, error) {
	return func(*testing.T) ([]byte, error) {
		return os.ReadFile(filepath.Join(hosttest.Root(), "abi", "guest", "conformance", name+".wasm"))
	}
}

// conformanceCallers are the conformance handlers that make calls after the line "calls".
var conformanceCallers = []string{"c", "c-command", "rust", "rust-nostd", "rust-command", "assemblyscript",
	"assemblyscript-command", "zig", "zig-command"}

// Each SDK reaches every capability by the name of a call, also one that is newer than its interpreter.
func TestCallOfEachSDK(t *testing.T) {
	data := t.TempDir()
	hosttest.ShareCache(t, data)
	e, err := engine.New(engine.Options{CacheDir: filepath.Join(data, "cache"), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	callers := map[string]func(*testing.T) ([]byte, error){
		"go":         goCaller,
		"javascript": func(*testing.T) ([]byte, error) { return guest.JavaScript("h.js", []byte(javaScriptCaller)), nil },
		"python": func(*testing.T) ([]byte, error) {
			sdk, err := guest.PythonSDK()
			if err != nil {
				return nil, err
			}
			return guest.Python(append([]guest.PythonModule{{Name: "h", File: "h.py", Source: []byte(pythonCaller)}}, sdk...))
		},
	}
	for _, name := range conformanceCallers {
		callers[name] = conformanceHandler(name)
	}
	for name, build := range callers {
		t.Run(name, func(t *testing.T) {
			wasm, err := build(t)
			if err != nil {
				t.Fatal(err)
			}
			m, err := e.Load(t.Context(), wasm, engine.Config{Timeout: time.Minute, StartTimeout: 5 * time.Minute,
				Send: []string{"q"}, Grants: map[string]drivers.Settings{"reverse": {}}})
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			run := func(payload string) engine.Result {
				return m.Run(&engine.Call{Input: engine.Input{Payload: []byte(payload), Bucket: newBucket(t), StandIn: signals{}}})
			}
			operation := ""
			if slices.Contains(conformanceCallers, name) {
				operation = "calls\n"
				// The calls with & stay open while others are made, and each keeps its own answer.
				r := run(operation + "&reverse||one|0\n&revers|||0\n&reverse||" + long + "|0\nreverse||two|0\nrun_progress|0.5|half|0")
				if want := "owt\n\neno\nmalformed\n" + long + "\n"; string(r.Output) != want {
					t.Errorf("several calls at once: %.60q, %+v, want %.60q", r.Output, r.End, want)
				}
			}
			checkCalls(t, true, func(payload string) string {
				r := run(operation + payload)
				if len(r.Sends) != 1 || string(r.Sends[0].Message.Payload) != "hello" {
					t.Errorf("the run ended with %+v, and sends %v", r.End, r.Sends)
				}
				return string(r.Output)
			})
		})
	}
}

func reversed(_, _ string, body []byte) ([]byte, error) {
	slices.Reverse(body)
	return body, nil
}

func TestCallInAGoTest(t *testing.T) {
	checkCalls(t, false, func(payload string) string {
		r := guesthandtest.Run(caller.Handle, guesthandtest.Message{Payload: []byte(payload), KV: map[string]string{},
			Send: []string{"q"}, Signals: map[string]string{"go": long}, Call: reversed})
		if len(r.Sends) != 1 {
			t.Errorf("the run ended with %q, and sends %v", r.Error, r.Sends)
		}
		return r.Output
	})
	for want, call := range map[string]func(string, string, []byte) ([]byte, error){
		"not granted\n":   nil,
		"too large\n":     func(string, string, []byte) ([]byte, error) { return nil, guesthand.ErrTooLarge },
		"not available\n": func(string, string, []byte) ([]byte, error) { return nil, errors.New("broken") },
	} {
		if r := guesthandtest.Run(caller.Handle, guesthandtest.Message{Payload: []byte("reverse|||0"), Call: call}); r.Output != want {
			t.Errorf("%q, want %q", r.Output, want)
		}
	}
}

func TestEachGoroutineGetsItsOwnAnswer(t *testing.T) {
	guesthandtest.Run(func(*guesthand.Message) error {
		var all sync.WaitGroup
		for _, letter := range "abcdefgh" {
			all.Go(func() {
				body := strings.Repeat(string(letter), 1000)
				for range 2000 {
					if got, err := guesthand.Call("reverse", "", []byte(body), 0); string(got) != body {
						t.Errorf("%c got %.10q, %v", letter, got, err)
						return
					}
				}
			})
		}
		all.Wait()
		return nil
	}, guesthandtest.Message{Call: reversed})
}

func TestCallInAPythonTest(t *testing.T) {
	if exec.CommandContext(t.Context(), "python3", "-c", "import sys; sys.exit(sys.version_info < (3, 11))").Run() != nil {
		t.Skip("needs python3, 3.11 or newer")
	}
	checkCalls(t, false, func(payload string) string {
		cmd := exec.CommandContext(t.Context(), "python3", "-B", "-c", "from guesthand import testing\n"+pythonCaller+`
import sys
signals = {"go": sys.argv[1]}
run = testing.run(handle, sys.stdin.read(), signals=signals, calls=lambda name, target, body: body[::-1])
assert len(run.sent) == 1, run.error
waits = testing.run(lambda m: [guesthand.await_signal(name, 1) for name in ("go", "never")], signals={"go": "yes"})
assert waits.text == '["yes",null]', waits
at_once = testing.run(lambda m: guesthand.send_now("q", "job"))
assert (at_once.outcome, len(at_once.sent)) == ("success", 1), at_once
print(run.text, end="")`, long)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(hosttest.Root(), "abi", "guest", "python", "lib"))
		cmd.Stdin, cmd.Stderr = strings.NewReader(payload), os.Stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	})
}

// The needs that inspect shows include those of calls by name.
func TestNeeds(t *testing.T) {
	for script, want := range map[string]string{
		`guesthand.call("reverse", { body: "abc" })`: "reverse",
		`guesthand.call('kv_get', target="k")`:       "kv",
		"guesthand.call(`message_send`)":             "send",
		`guesthand.await_signal("go", 1)`:            "durable",
		`const { awaitSignal } = guesthand`:          "durable",
		`list.reverse(); function kv_get() {}`:       "",
	} {
		if got := strings.Join(engine.Needs(nil, nil, []byte(script)), ","); got != want {
			t.Errorf("%s needs %q, want %q", script, got, want)
		}
	}
	for imported, want := range map[string]string{
		"guesthand_v1.call_start": "kv,reverse", "guesthand_v1.signal_await": "durable", "extism:host/env.http_request": "http",
		"guesthand_v1.log_write": "",
	} {
		if got := strings.Join(engine.Needs([]string{imported}, []byte("\x00kv_putreverse"), nil), ","); got != want {
			t.Errorf("a module with %s needs %q, want %q", imported, got, want)
		}
	}
}

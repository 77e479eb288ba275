package engine_test

import (
	"strings"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// pythonModule makes a module of a script, in the same way as guesthand build, except that nothing is compiled.
func pythonModule(name string, source []byte) ([]byte, error) {
	modules, err := sdk.PythonSDK()
	if err != nil {
		return nil, err
	}
	return sdk.Python(append([]sdk.PythonModule{{Name: name, File: name + ".py", Source: source}}, modules...))
}

// Each function is the handler of the message that names it.
const pythonScript = `import asyncio, http.client, json, random, sys, time, urllib.request, uuid
from datetime import datetime, timezone
from zoneinfo import ZoneInfo
import guesthand

began = time.time()

def handle(m): return globals()[m.text](m)
def result(m): return {"name": m.text}
def nothing(m): pass
def charsets(m): from _multibytecodec import MultibyteIncrementalDecoder  # as requests does
def own_loop(m): return asyncio.run(awaited(m))
def nested(m): return m.nothing["a"]
def leave(m): sys.exit(3)
def recursion(m): recursion(m)
def deep(m): json.loads("[" * 100000)
def memory(m): "a" * (1 << 30)
def page(m):
    with urllib.request.urlopen("https://example.com/ok") as r: return [r.status, r.headers["X-Test"], r.read().decode()]
def refused(m): urllib.request.urlopen("https://example.com/404")
def down(m): urllib.request.urlopen("https://down.example/")
def again(m):
    c = http.client.HTTPSConnection("example.com")
    for _ in range(2):
        c.request("POST", "/ok", body=iter([b"a", b"b"]), headers={"X-A": "1"})
        r = c.getresponse()
        r.read()
    return str(r.status)
def zone(m): return datetime(2026, 7, 1, 12, tzinfo=timezone.utc).astimezone(ZoneInfo("Europe/Berlin")).isoformat()
def numbers(m): return f"{random.random()} {uuid.uuid4()} {hash('some text')}"
def clock(m): return str(0 <= time.time() - began < 3600)
async def awaited(m):
    await asyncio.sleep(0.001)
    return "awaited"
async def never(m): await asyncio.Event().wait()
async def late(m):
    try:
        async with asyncio.timeout(0.01): await guesthand.fetch_async("https://example.com/first")
    except TimeoutError: return "late"
def slow(m): urllib.request.urlopen("https://example.com/first", timeout=0.01)
async def slower(m): await guesthand.fetch_async("https://example.com/first", timeout=0.01)
def patient(m): return guesthand.fetch("https://example.com/ok", timeout=60).text
def ping(m, n=40): pong(m, n - 1) if n else 1 / 0
def pong(m, n): ping(m, n)
async def group(m):
    async with asyncio.TaskGroup() as tasks: tasks.create_task(pause())
def unwritable(_): return {1}
def huge(_): return "x" * (1 + (1 << 20))
async def pause(): raise guesthand.Pause("closed", 60)
def several(m):
    inner = ExceptionGroup("inner", [KeyError("vat"), ValueError("no address"), KeyError("vat")])
    raise Exception("cannot bill") from ExceptionGroup("outer", [ValueError("no address"), inner, TypeError("no price")])
def many(m): raise ExceptionGroup("all", [Exception(c) for c in "abcdefghijkl"])
`

func TestPythonScript(t *testing.T) {
	wasm, err := pythonModule("h", []byte(pythonScript))
	if err != nil {
		t.Fatal(err)
	}
	e := cachingEngine(t, engine.Options{})
	m := started(t, e, wasm, engine.Config{HTTP: servers{}})
	if info := m.Info(); info.Image == nil {
		t.Errorf("each message starts an interpreter: %s", info.InstancesWhy)
	}
	for _, tt := range []struct{ function, outcome, text, result string }{
		{"result", "success", "", `{"name":"result"}`},
		{"nothing", "success", "", ""},
		{"charsets", "success", "", ""},
		{"awaited", "success", "", "awaited"},
		{"own_loop", "success", "", "awaited"},
		{"zone", "success", "", "2026-07-01T14:00:00+02:00"},
		{"clock", "success", "", "True"},
		{"page", "success", "", `[200,"yes, it is","body"]`},
		{"late", "success", "", "late"}, // nobody asks for the other page
		{"again", "success", "", "405"}, // the server accepts only GET
		{"refused", "retry", "HTTPError: HTTP Error 404: Not Found at refused (h.py:", ""},
		{"down", "retry", "ConnectionError: GET https://down.example/: not available at down (h.py:", ""},
		{"slow", "retry", "TimeoutError: GET https://example.com/...: timed out", ""},
		{"slower", "retry", "GET https://example.com/first: timed out", ""},
		{"patient", "success", "", "body"},
		{"never", "retry", "RuntimeError: the handler waits for something that never happens", ""},
		{"unwritable", "permanent", unusable + ": TypeError: Object of type set is not JSON serializable", ""},
		{"huge", "permanent", unusable + ": write the result: too large", ""},
		{"group", "pause", "closed", ""},
		{"several", "retry", "cannot bill: ValueError: no address\nKeyError: 'vat'\nTypeError: no price", ""},
		{"nested", "retry", "AttributeError: 'Message' object has no attribute 'nothing' at nested (h.py:", ""},
		{"leave", "retry", "SystemExit: 3 at leave (h.py:", ""},
		{"recursion", "retry", "RecursionError: maximum recursion depth exceeded at recursion (h.py:", ""},
		{"deep", "retry", "RecursionError: maximum recursion depth exceeded while decoding a JSON array", ""},
		{"memory", "retry", "memory limit of 64 MiB reached (memory): MemoryError at memory (h.py:", ""},
	} {
		r := run(m, tt.function)
		if r.End.Word() != tt.outcome || !strings.HasPrefix(r.End.Text, tt.text) || string(r.Output) != tt.result {
			t.Errorf("%s: %s, error %q, result %q", tt.function, r.End.Word(), r.End.Text, r.Output)
		}
	}
	if got, want := run(m, "many").End.Text, "a\nb\nc\nd\ne\nf\ng\nh\ni\nj"; got != want {
		t.Errorf("a group of twelve errors has the text %q, want %q", got, want)
	}
	if log := run(m, "ping").Log; !strings.HasSuffix(log, "ZeroDivisionError: division by zero") {
		t.Errorf("the end of a long traceback is missing:\n%s", log)
	}
	if log := run(m, "refused").Log; !strings.Contains(log, "host=example.com status=404") {
		t.Errorf("the log does not name the server that refused:\n%s", log)
	}
	// Each message gets its own random numbers, although all instances are copies of one image.
	a, b := strings.Fields(string(run(m, "numbers").Output)), strings.Fields(string(run(m, "numbers").Output))
	if len(a) != 3 || a[0] == b[0] || a[1] == b[1] {
		t.Errorf("two messages drew %q and %q", a, b)
	}
	other := started(t, e, wasm, engine.Config{})
	if c := strings.Fields(string(run(other, "numbers").Output)); a[2] != b[2] || a[2] == c[2] {
		t.Errorf("hashes of text: %q, %q and, after another start, %q", a[2], b[2], c[2])
	}
}

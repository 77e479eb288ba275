package engine_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/programtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// guest is one module of the conformance handler. abi/guest/conformance has the sources, and describes what the
// handler does.
type guest struct {
	name    string // the file name without .wasm, or the name of the variant built with Go
	dialect engine.Dialect
	golang  bool
	// panicText and boundsText are the language's error texts for these rows. The parts between "…" must all occur.
	// trapText is set if the trap is not unreachable.
	panicText, boundsText, trapText string
	// cannot maps the rows that this language cannot express to the reasons.
	cannot map[string]string
	// own holds the rows that end differently in this dialect.
	own map[string]ownEnd
	// exceptions is set for languages whose crashes are exceptions. A crash is then an ordinary return, and the
	// error text includes the position, which begins with this string.
	exceptions string
	build      func() ([]byte, error) // makes the module; nil: it is committed
}

// noErrors holds the rows that WAT cannot express.
var (
	noErrors = map[string]string{
		"over all time":            "WAT has no SDK to bound a delay",
		"wrapped mark":             "WAT has no error values to wrap",
		"wrapped no mark":          "WAT has no error values to wrap",
		"wrapped no cause":         "WAT has no error values to wrap",
		"outermost mark":           "WAT has no error values to wrap",
		"mark taken back":          "WAT has no error values to wrap",
		"decoded":                  "WAT has no SDK and no typed decoding",
		"decoded, byte order mark": "WAT has no SDK and no typed decoding",
		"not decoded":              "WAT has no SDK and no typed decoding",
		"nothing decoded":          "WAT has no SDK and no typed decoding",
		"send broken":              "WAT has no SDK to look at a header's value",
	}
)

var guests = []guest{
	{name: "go/native", dialect: engine.Native, golang: true, panicText: "panic: boom at main.… (main.go:",
		boundsText: "index out of range [6] with length 1 at main.… (main.go:",
		trapText:   "trap: out of bounds memory access in payload_read"},
	{name: "go/command", dialect: engine.Command, golang: true, panicText: "panic: boom at main.… (main.go:",
		boundsText: "index out of range [6] with length 1 at main.… (main.go:",
		trapText:   "trap: out of bounds memory access in payload_read"},
	{name: "c", dialect: engine.Native, panicText: "boom", boundsText: "handler.c:…: index < 1 does not hold"},
	{name: "c-command", dialect: engine.Command, panicText: "boom", boundsText: "handler.c:…: index < 1 does not hold"},
	{name: "rust", dialect: engine.Native, panicText: "panicked at 'boom', handler.rs:", boundsText: "panicked at 'index out of bounds: the len is 1 but the index is 6', handler.rs:"},
	{name: "rust-nostd", dialect: engine.Native, panicText: "panicked at …boom…nostd.rs:", boundsText: "panicked at …index out of bounds: the len is 1 but the index is 6…nostd.rs:"},
	{name: "rust-command", dialect: engine.Command, panicText: "panicked at 'boom', handler.rs:", boundsText: "panicked at 'index out of bounds: the len is 1 but the index is 6', handler.rs:"},
	{name: "assemblyscript", dialect: engine.Native, panicText: "trap: abort: boom at handler.ts:", boundsText: "Index out of range at ~lib/array.ts:"},
	{name: "assemblyscript-command", dialect: engine.Command, panicText: "trap: abort: boom at handler.ts:", boundsText: "Index out of range at ~lib/array.ts:"},
	{name: "zig", dialect: engine.Native, panicText: "boom at crash (handler.zig:", boundsText: "index out of bounds"},
	{name: "zig-command", dialect: engine.Command, panicText: "boom at crash (handler.zig:", boundsText: "index out of bounds"},
	{name: "c-extism", dialect: engine.Extism, panicText: "boom", boundsText: "trap: out of bounds memory access in load_u64",
		cannot: noKit, own: extismEnds},
	{name: "assemblyscript-extism", dialect: engine.Extism, panicText: "boom at extism.ts:", boundsText: "Index out of range at ~lib/array.ts:",
		cannot: kitOnly, own: kitEnds},
	{name: "javascript", dialect: engine.Native, build: buildJavaScript, exceptions: " (handler.js:",
		panicText: "boom at crash (handler.js:", boundsText: "TypeError: cannot read property 'length' of undefined at bounds (handler.js:",
		cannot: map[string]string{"trap": "a script has no way to trap"}},
	{name: "python", dialect: engine.Native, build: buildPython, exceptions: " (handler.py:",
		panicText: "boom at panic (handler.py:", boundsText: "IndexError: list index out of range at <lambda> (handler.py:",
		cannot: map[string]string{"trap": "a script has no way to trap"}},
	{name: "wat", dialect: engine.Native, panicText: "boom", boundsText: "trap: out of bounds memory access", cannot: noErrors},
}

// fate is how a row expects the run to end.
type fate struct {
	word   string // "success"
	delay  time.Duration
	text   string // the whole error text if the handler returned it, otherwise a part of it
	output string
}

type conformanceRow struct {
	name, payload string
	headers       drivers.Header
	cfg           string // "": plain, "granted", "hasty"
	stored        string // the value of the key k in the bucket; "": none
	want          fate
	cause         abi.Cause                          // "": Returned
	texts         func(g guest) string               // replaces want.text
	check         func(t *testing.T, r conformedRun) // further checks
}

// conformedRun is a run with its log.
type conformedRun struct {
	engine.Result
	log []slog.Record
}

var binary256 = func() string {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(i)
	}
	return string(b)
}()

func returned(word string, text string) fate { return fate{word: word, text: text} }
func wait(word string, d time.Duration, text string) fate {
	return fate{word: word, delay: d, text: text}
}
func output(s string) fate { return fate{word: "success", output: s} }

var conformance = []conformanceRow{
	{name: "empty payload", payload: "", want: output("empty")},
	{name: "echo", payload: "echo\nhello\nworld", want: output("hello\nworld")},
	{name: "echo nothing", payload: "echo\n", want: output("")},
	{name: "echo binary", payload: "echo\n" + binary256, want: output(binary256)},
	{name: "1 MiB payload", payload: "sum\n" + strings.Repeat("\xff", 1<<20-4), want: output(strconv.Itoa(255 * (1<<20 - 4)))},

	{name: "retry", payload: "fail\nretry\n0\nno luck", want: returned("retry", "no luck")},
	{name: "retry-after", payload: "fail\nretry-after\n30000\nbusy", want: wait("retry-after", 30*time.Second, "busy")},
	{name: "retry-after backoff", payload: "fail\nretry-after\n0\nbusy", want: wait("retry-after", 0, "busy")},
	{name: "delay", payload: "fail\ndelay\n21600000\nwaiting for settlement", want: wait("delay", 6*time.Hour, "waiting for settlement")},
	{name: "delay 0", payload: "fail\ndelay\n0\nsoon", want: wait("delay", 0, "soon")},
	{name: "delay rounded up", payload: "fail\ndelay\n1500\nsoon", want: wait("delay", 1500*time.Millisecond, "soon")},
	{name: "permanent", payload: "fail\npermanent\n0\nbad order", want: returned("permanent", "bad order")},
	{name: "reject", payload: "fail\nreject\n0\nnot ours", want: returned("reject", "not ours")},
	{name: "pause", payload: "fail\npause\n60000\nclosed", want: wait("pause", time.Minute, "closed")},
	{name: "text in UTF-8", payload: "fail\npermanent\n0\nzu groß – 大", want: returned("permanent", "zu groß – 大")},
	{name: "unmarked error", payload: "fail\nplain\n0\noops", want: returned("retry", "oops")},
	{name: "permanent, no cause", payload: "fail\npermanent\n0\n", want: returned("permanent", "")},
	{name: "reject, no cause", payload: "fail\nreject\n0\n", want: returned("reject", "")},
	{name: "retry-after, no cause", payload: "fail\nretry-after\n2000\n", want: wait("retry-after", 2*time.Second, "")},
	{name: "delay, no cause", payload: "fail\ndelay\n2000\n", want: wait("delay", 2*time.Second, "")},
	{name: "over 365 days", payload: "fail\ndelay\n31536001000\nlong", want: returned("retry", ""), texts: func(g guest) string {
		switch g.dialect {
		case engine.Command:
			return "does not fit a command's exit code: long"
		case engine.Extism:
			return "does not fit a return code"
		}
		return "delay of 31536001000 ms is over the limit of 365 days: long"
	}},
	// 2^56 ms and a minute. An outcome's number would hold only the minute.
	{name: "over all time", payload: "fail\ndelay\n72057594037987936\nlong", want: returned("retry", ""), texts: func(g guest) string {
		switch g.dialect {
		case engine.Command:
			return "does not fit a command's exit code: long"
		case engine.Extism:
			return "does not fit a return code"
		}
		return "ms is over the limit of 365 days: long"
	}},

	{name: "wrapped mark", payload: "wrap\nretry-after\n30000\nbusy", want: wait("retry-after", 30*time.Second, "outer: busy")},
	{name: "wrapped no mark", payload: "wrap\nplain\n0\noops", want: returned("retry", "outer: oops")},
	{name: "wrapped no cause", payload: "wrap\npermanent\n0\n", want: returned("permanent", "outer: permanent")},
	{name: "outermost mark", payload: "remark", want: wait("retry-after", 5*time.Second, "outer: inner")},
	{name: "mark taken back", payload: "unmark", want: returned("retry", "outer: inner")},

	{name: "decoded", payload: "41", headers: drivers.Header{"decode": {"yes"}}, want: output("42")},
	{name: "decoded, byte order mark", payload: "\ufeff41", headers: drivers.Header{"decode": {"yes"}}, want: output("42")},
	{name: "not decoded", payload: "4x", headers: drivers.Header{"decode": {"yes"}}, want: returned("permanent", "decode the payload: ")},
	{name: "nothing decoded", payload: "", headers: drivers.Header{"decode": {"yes"}}, want: returned("permanent", "decode the payload: ")},

	{name: "attributes", payload: "attributes", headers: drivers.Header{"X-Tag": {"first", "second"}, "other": {""}, "traceparent": {"00-ab-cd-01"}},
		want: output("id=id-1\njob=conform\nqueue=default\nattempt=25\nfailures=2\ndelays=3\nstalls=4\ninterruptions=5\n" +
			"max_attempts=7\nenqueued_at=1700000000123\ndeadline=later\nheaders=X-Tag,other,traceparent\nheader=first\nconfig=" + longValue +
			"\nsecret=s3cret\nsection=hello\ntraceparent=00-ab-cd-01\nnone=absent\n")},
	{name: "result", payload: "result", want: output("onetwo")},
	{name: "result at its limit", payload: "big\n1048576", want: output(strings.Repeat("x", 1<<20))},
	{name: "result over its limit", payload: "big\n1048577", want: fate{word: "retry", text: "write the result: too large (the limit of result is 1 MiB)"}},
	{name: "log", payload: "log", want: output(""), check: checkLog},
	{name: "remaining", payload: "remaining", check: checkRemaining},
	{name: "state", payload: "state", want: wait("delay", time.Second, ""), check: checkState},
	{name: "state over its limit", payload: "state-big", want: returned("retry", "write the state: too large (a state has at most 4 KiB)")},

	{name: "http, not granted", payload: "http\nhttps://example.com/", want: returned("retry", "GET https://example.com/: not granted (the handler has no http.allow)")},
	{name: "http", payload: "http\nhttps://example.com/ok", cfg: "granted", want: output("200 yes, it is body")},
	{name: "http 429", payload: "http\nhttps://example.com/429", cfg: "granted", want: wait("retry-after", 2*time.Minute, "the server answered 429")},
	{name: "http 503, date", payload: "http\nhttps://example.com/503-date", cfg: "granted", want: wait("retry-after", 90*time.Second, "the server answered 503")},
	{name: "http 503, fraction", payload: "http\nhttps://example.com/503-fraction", cfg: "granted", want: wait("retry-after", 6*time.Second, "the server answered 503")},
	{name: "http 503, junk", payload: "http\nhttps://example.com/503-junk", cfg: "granted", want: returned("retry", "the server answered 503")},
	{name: "http 503", payload: "http\nhttps://example.com/503", cfg: "granted", want: returned("retry", "the server answered 503")},
	{name: "http 404, with Retry-After", payload: "http\nhttps://example.com/404", cfg: "granted", want: returned("retry", "the server answered 404")},
	{name: "http, no server", payload: "http\nhttps://down.example/", cfg: "granted", want: returned("retry", "GET https://down.example/: not available (no such host)")},
	{name: "http together", payload: "together\nhttps://example.com/first\nhttps://example.com/second", cfg: "granted", want: output("firstsecond")},
	{name: "kv, not granted", payload: "kv", want: output(strings.TrimSuffix(strings.Repeat("not granted,", 8), ","))},
	{name: "kv", payload: "kv", cfg: "granted", want: output("absent,created,exists,1,ok,3,ok,absent")},
	{name: "kv, long value", payload: "kv", cfg: "granted", stored: longValue,
		want: output(longValue + ",exists,exists," + longValue + ",ok,3,ok,absent")},
	{name: "send, not granted", payload: "send", want: output("not granted")},
	{name: "send", payload: "send", cfg: "granted", want: output("ok"), check: checkSend},
	{name: "send broken", payload: "send-broken", cfg: "granted", want: output("malformed,malformed")},

	{name: "panic", payload: "panic", want: fate{word: "retry"}, cause: abi.Trap, texts: func(g guest) string { return g.panicText }},
	{name: "out of bounds", payload: "bounds", want: fate{word: "retry"}, cause: abi.Trap, texts: func(g guest) string { return g.boundsText }},
	{name: "trap", payload: "trap", want: fate{word: "retry"}, cause: abi.Trap, texts: func(g guest) string { return cmp.Or(g.trapText, "trap: unreachable in ") }},
	{name: "loop", payload: "loop", cfg: "hasty", want: fate{word: "retry", text: "deadline of 500ms exceeded"}, cause: abi.Timeout},
	{name: "grow", payload: "grow", want: fate{word: "retry", text: "memory limit of 64 MiB reached"}, cause: abi.Memory},
	{name: "unknown", payload: "fly", want: returned("permanent", "unknown operation fly")},
}

var meet = make(chan bool)

// servers answers requests by their URL.
type servers struct{}

func (servers) Do(ctx context.Context, r egress.Request) (*egress.Response, error) {
	answer := func(status int, header ...string) (*egress.Response, error) {
		h := http.Header{}
		for i := 0; i < len(header); i += 2 {
			h.Set(header[i], header[i+1])
		}
		return &egress.Response{Status: status, Header: h, Body: []byte("body")}, nil
	}
	if r.Method != "GET" || len(r.Body) > 0 {
		return answer(405)
	}
	switch path := strings.TrimPrefix(r.URL, "https://example.com/"); path {
	case "first", "second": // each is answered only while the other one waits too
		if r.Copied != nil {
			r.Copied()
		}
		select {
		case meet <- true:
		case <-meet:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: the other request never came", egress.ErrTimedOut)
		}
		return &egress.Response{Status: 200, Header: http.Header{}, Body: []byte(path)}, nil
	case "ok":
		return answer(200, "X-Test", "yes, it is")
	case "429":
		return answer(429, "Retry-After", "120")
	case "503-date":
		return answer(503, "Retry-After", "Thu, 29 Feb 2024 00:00:30 GMT", "Date", "Wed, 28 Feb 2024 23:59:00 GMT")
	case "503-fraction":
		return answer(503, "Retry-After", "5.7")
	case "503-junk":
		return answer(503, "Retry-After", "-5")
	case "503":
		return answer(503)
	case "404":
		return answer(404, "Retry-After", "120")
	}
	return nil, fmt.Errorf("%w: no such host", egress.ErrUnavailable)
}

var longValue = strings.Repeat("longer than any first buffer ", 40)

func checkLog(t *testing.T, r conformedRun) {
	want := []struct {
		level slog.Level
		text  string
	}{{slog.LevelDebug, "debug"}, {slog.LevelInfo, "info"}, {slog.LevelWarn, "warn"}, {slog.LevelError, "error"}}
	if len(r.log) != len(want) {
		t.Fatalf("%d log lines, want %d: %v", len(r.log), len(want), r.log)
	}
	for i, w := range want {
		if r.log[i].Level != w.level || r.log[i].Message != w.text {
			t.Errorf("line %d: %s %q", i, r.log[i].Level, r.log[i].Message)
		}
	}
}

func checkRemaining(t *testing.T, r conformedRun) {
	ms, err := strconv.Atoi(string(r.Output))
	if err != nil || ms <= 0 || ms > int(time.Minute.Milliseconds()) {
		t.Errorf("%q ms left", r.Output)
	}
}

func checkState(t *testing.T, r conformedRun) {
	if !r.StateWritten || string(r.State) != "abx" {
		t.Errorf("state %q, written %v", r.State, r.StateWritten)
	}
}

func checkSend(t *testing.T, r conformedRun) {
	if len(r.Sends) != 1 {
		t.Fatalf("%d sends", len(r.Sends))
	}
	s := r.Sends[0]
	if s.Queue != "next" || s.Message.Job != "conform" || s.Delay != 30*time.Second || s.Message.Key != "k1" ||
		string(s.Message.Payload) != "hello" || fmt.Sprint(s.Message.Headers) != "map[X-Test:[yes]]" {
		t.Errorf("the run has sent %+v, want the payload hello with the header X-Test", s)
	}
}

// TestConformance runs one table with the handler in every language and dialect, on fresh and on reused
// instances.
func TestConformance(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, g := range guests {
		modes := []engine.Instances{engine.Fresh, engine.Reuse}
		if g.dialect == engine.Command {
			modes = modes[:1] // commands always get fresh instances
		}
		for _, mode := range modes {
			t.Run(g.name+"/"+string(mode), func(t *testing.T) { conform(t, e, g, mode) })
		}
	}
}

func conform(t *testing.T, e *engine.Engine, g guest, mode engine.Instances) {
	wasm := withSection(g.module(t), "conformance", "hello")
	cfg := engine.Config{
		Job: "conform", Timeout: time.Minute, Instances: mode,
		Values: map[string]string{"color": longValue}, Secrets: map[string]string{"key": "s3cret"},
	}
	modules := map[string]*engine.Module{"": load(t, e, wasm, cfg)}
	cfg.Send, cfg.HTTP = []string{"next"}, servers{}
	modules["granted"] = load(t, e, wasm, cfg)
	cfg.Timeout = 500 * time.Millisecond
	modules["hasty"] = load(t, e, wasm, cfg)
	for _, m := range modules {
		if err := m.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if info := modules[""].Info(); info.Dialect != g.dialect || info.Metered == plain {
		t.Errorf("%s, metered %v: %s", info.Dialect, info.Metered, info.Note)
	}
	known := map[string]bool{}
	for _, row := range conformance {
		known[row.name] = true
		if own, ok := g.own[row.name]; ok {
			row.want, row.cause = own.fate, own.cause
		}
		if why := g.cannot[row.name]; why != "" {
			t.Logf("%s: not expressed: %s", row.name, why)
			continue
		}
		t.Run(row.name, func(t *testing.T) { row.run(t, g, modules[row.cfg]) })
	}
	for _, name := range append(slices.Collect(maps.Keys(g.cannot)), slices.Collect(maps.Keys(g.own))...) {
		if !known[name] {
			t.Errorf("there is an exception for %q, but no such row", name)
		}
	}
}

func (row conformanceRow) run(t *testing.T, g guest, m *engine.Module) {
	var log records
	in := engine.Input{
		ID: "id-1", Job: "conform", Queue: "default", Payload: []byte(row.payload), Headers: row.headers,
		Tally:       drivers.Tally{Failures: 2, Delays: 3, Stalls: 4, Interruptions: 5, Prior: 10},
		MaxAttempts: 7, EnqueuedAt: time.UnixMilli(1700000000123), State: []byte("ab"), Logger: slog.New(&log),
	}
	if row.cfg == "granted" {
		in.Bucket = bucket(t, drivers.BucketOptions{})
		if row.stored != "" {
			if err := in.Bucket.Put(t.Context(), []byte("k"), []byte(row.stored), 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	got := conformedRun{m.Run(&engine.Call{Input: in}), nil}
	if row.cause == abi.Memory && got.End.Cause == abi.Interrupted { // earlier rows have used a shared instance's memory
		got = conformedRun{m.Run(&engine.Call{Input: in}), nil}
	}
	got.log = log.take()
	row.expect(t, g, got)
	if row.check != nil {
		row.check(t, got)
	}
}

func (row conformanceRow) expect(t *testing.T, g guest, got conformedRun) {
	want, end := row.want, got.End
	if want.word == "" {
		want.word = "success"
	}
	if g.dialect != engine.Native { // the other dialects return seconds
		want.delay = (want.delay + time.Second - 1).Truncate(time.Second)
	}
	cause := row.cause
	if cause == "" || g.crashesByExit(row) {
		cause = abi.Returned
	}
	if end.Word() != want.word || end.Cause != cause || end.Outcome.Delay != want.delay {
		t.Errorf("%s after %s, cause %s: %q; want %s after %s, cause %s",
			end.Word(), end.Outcome.Delay, end.Cause, end.Text, want.word, want.delay, cause)
	}
	text := want.text
	if row.texts != nil {
		text = row.texts(g)
	}
	if g.exceptions != "" && (row.name == "unmarked error" || row.name == "wrapped no mark") {
		if !strings.Contains(end.Text, g.exceptions) {
			t.Errorf("error text %q does not contain the position", end.Text)
		}
		end.Text, _, _ = strings.Cut(end.Text, " at ")
	}
	exact := row.cause == "" && row.texts == nil && !strings.HasSuffix(text, " ")
	for part := range strings.SplitSeq(text, "…") {
		if exact && end.Text != text || !strings.Contains(end.Text, part) {
			t.Errorf("error text %q, want %q", end.Text, text)
		}
	}
	if row.cause == "" && want.word == "success" && row.name != "remaining" && !bytes.Equal(got.Output, []byte(want.output)) {
		t.Errorf("result of %d bytes %.300q\nwant %d bytes %.300q", len(got.Output), got.Output, len(want.output), want.output)
	}
}

// crashesByExit reports whether a crash is an ordinary return for the host: a Go program that panics exits with
// a code, and a script throws.
func (g guest) crashesByExit(row conformanceRow) bool {
	return (g.name == "go/command" || g.exceptions != "") && (row.name == "panic" || row.name == "out of bounds")
}

// conformanceDir holds the handlers' sources and the committed modules.
const conformanceDir = "../../../../abi/guest/conformance"

func (g guest) module(t testing.TB) []byte {
	t.Helper()
	if testing.Short() && (g.name == "python" || g.name == "go/command") {
		t.Skip("-short: a large guest")
	}
	if g.golang {
		wasm, err := goConformance[g.dialect]()
		if err != nil {
			t.Fatal(err)
		}
		return wasm
	}
	if g.build != nil {
		wasm, err := g.build()
		if err != nil {
			t.Fatal(err)
		}
		return wasm
	}
	dir := conformanceDir
	if built := os.Getenv("GUESTHAND_CONFORMANCE"); built != "" { // set by make guests, to test new builds
		dir = built
	}
	wasm, err := os.ReadFile(filepath.Join(dir, g.name+".wasm"))
	if err != nil {
		t.Fatal(err)
	}
	if len(wasm) > 200<<10 {
		t.Errorf("%s has %d bytes: committed modules are small", g.name, len(wasm))
	}
	return wasm
}

// buildJavaScript makes the module in the same way as guesthand build.
func buildJavaScript() ([]byte, error) {
	script, err := os.ReadFile(conformanceDir + "/javascript/handler.js")
	return sdk.JavaScript("handler.js", script), err
}

func buildPython() ([]byte, error) {
	source, err := os.ReadFile(conformanceDir + "/python/handler.py")
	if err != nil {
		return nil, err
	}
	return pythonModule("handler", source)
}

var goConformance = map[engine.Dialect]func() ([]byte, error){
	engine.Native: sync.OnceValues(func() ([]byte, error) {
		return programtest.Guest(conformanceDir+"/go/native", programtest.Library)
	}),
	engine.Command: sync.OnceValues(func() ([]byte, error) { return programtest.Guest(conformanceDir + "/go/command") }),
}

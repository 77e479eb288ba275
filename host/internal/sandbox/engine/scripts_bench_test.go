package engine_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
)

const (
	scriptOrder = `{"id":"o-7","total":26.5,"at":"2026-05-02T12:00:00","items":[{"sku":"tea","qty":2}]}`
	scriptPost  = `export default async function (message) {
  const r = await fetch(guesthand.config("url"), { method: "POST", body: message.bytes });
  if (!r.ok) throw new Error("status " + r.status);
}`
)

// BenchmarkScripts runs small handlers in JavaScript and Python, each message in fresh memory. Requests are answered
// at once, without a network. It reports the best of many short rounds, and the memory that a run changes.
func BenchmarkScripts(b *testing.B) {
	for _, tt := range []struct{ name, script string }{
		{"smallest.js", `export default (message) => "Hello, " + message.text;`},
		{"post.js", scriptPost},
		{"api.js", `export default async function (message) {
  const r = await fetch(guesthand.config("url"), {
    method: "POST",
    headers: { "Content-Type": "application/json", "Idempotency-Key": message.id },
    body: JSON.stringify(message.json()),
  });
  return (await r.check().json()).id;
}`},
		{"compute.js", `export default () =>
  Array.from({ length: 1000 }, (_, i) => ({ name: "n" + (i * 7919) % 1000 })).map((o) => o.name).sort().length;`},
		{"smallest.py", `def handle(message): return "Hello, " + message.text`},
		{"order.py", `import dataclasses, datetime, decimal, hmac, random, re
ID = re.compile(r"o-\d+")

@dataclasses.dataclass
class Order:
    id: str
    total: decimal.Decimal
    at: datetime.datetime

def handle(message):
    o = message.json()
    order = Order(ID.fullmatch(o["id"])[0], decimal.Decimal(str(o["total"])), datetime.datetime.fromisoformat(o["at"]))
    due = order.at + datetime.timedelta(days=3)
    signature = hmac.new(b"key", message.payload, "sha256").hexdigest()
    return {"id": order.id, "total": str(2 * order.total), "due": due.isoformat(), "sig": signature, "lot": random.random()}`},
	} {
		b.Run(tt.name, func(b *testing.B) {
			m := startedScript(b, tt.name, tt.script)
			var c engine.Call
			one := func() {
				c.Reset(engine.Input{ID: "1", Payload: []byte(scriptOrder)})
				if r := m.Run(&c); r.End.Word() != "success" {
					b.Fatal(r.End)
				}
			}
			for b.Loop() {
				one()
			}
			b.ReportMetric(float64(bestOf(one).Nanoseconds())/1000, "best-us")
			b.ReportMetric(float64(engine.Written(m))/1024, "KiB-written")
		})
	}
}

// startedScript starts a script in JavaScript or Python that may make requests.
func startedScript(tb testing.TB, file, script string) *engine.Module {
	wasm := sdk.JavaScript(file, []byte(script))
	if name, ok := strings.CutSuffix(file, ".py"); ok {
		var err error
		if wasm, err = pythonModule(name, []byte(script)); err != nil {
			tb.Fatal(err)
		}
	}
	cfg := engine.Config{HTTP: orderServer{}, Values: map[string]string{"url": "https://example.com/orders"}}
	return started(tb, cachingEngine(tb, engine.Options{}), wasm, cfg)
}

// orderServer answers each request with an order.
type orderServer struct{}

func (orderServer) Do(context.Context, egress.Request) (*egress.Response, error) {
	header := http.Header{"Content-Type": {"application/json"}, "Date": {http.TimeFormat}}
	return &egress.Response{Status: 200, Header: header, Body: []byte(scriptOrder)}, nil
}

// BenchmarkColdScripts loads, starts and runs distinct small scripts, as a host does for the message of a handler that is
// not loaded. The latest 100 stay loaded. It reports the processor time of each step, and the size of a handler's image.
func BenchmarkColdScripts(b *testing.B) {
	for _, tt := range []struct{ name, script string }{
		{"small.js", `export default (m) => "c000000 " + m.json().items.length;`},
		{"small.py", `def handle(m): return f"c000000 {len(m.json()['items'])}"`},
	} {
		b.Run(tt.name, func(b *testing.B) {
			e := cachingEngine(b, engine.Options{})
			first := bundled(b, tt.name, tt.script)
			started(b, e, first, engine.Config{})
			var loaded [100]*engine.Module
			var load, start, run time.Duration
			wasm := bytes.Clone(first)
			for n := 1; b.Loop(); n++ {
				name := fmt.Sprintf("c%06d", n)
				rename(wasm, first, "c000000", name)
				if old := loaded[n%len(loaded)]; old != nil {
					old.Close()
				}
				began := compile.ProcessorTime()
				m, err := e.Load(b.Context(), wasm, engine.Config{Job: name})
				if err != nil {
					b.Fatal(err)
				}
				loaded[n%len(loaded)] = m
				wasLoaded := compile.ProcessorTime()
				if err := m.Start(b.Context()); err != nil {
					b.Fatal(err)
				}
				hasStarted := compile.ProcessorTime()
				if r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(scriptOrder)}}); string(r.Output) != name+" 1" {
					b.Fatalf("%s answered %q and ended with %v, want its own name", name, r.Output, r.End)
				}
				load += wasLoaded - began
				start += hasStarted - wasLoaded
				run += compile.ProcessorTime() - hasStarted
			}
			for unit, took := range map[string]time.Duration{"load-us": load, "start-us": start, "run-us": run} {
				b.ReportMetric(float64(took.Microseconds())/float64(b.N), unit)
			}
			b.ReportMetric(float64(loaded[1].Info().Image.Kept)/1024, "KiB-image")
			b.ReportMetric(float64(engine.Written(loaded[1]))/1024, "KiB-written")
		})
	}
}

// rename writes a name of the same length into each place of wasm at which its original has the old name.
func rename(wasm, original []byte, old, name string) {
	for at := 0; ; at += len(old) {
		found := bytes.Index(original[at:], []byte(old))
		if found < 0 {
			return
		}
		at += found
		copy(wasm[at:], name)
	}
}

// bundled returns a script's module as `guesthand build` makes it.
func bundled(tb testing.TB, file, script string) []byte {
	tb.Helper()
	if name, ok := strings.CutSuffix(file, ".py"); ok {
		wasm, err := pythonModule(name, []byte(script))
		if err != nil {
			tb.Fatal(err)
		}
		return wasm
	}
	path := filepath.Join(tb.TempDir(), file)
	if err := os.WriteFile(path, []byte(script), 0o600); err != nil {
		tb.Fatal(err)
	}
	joined, err := javascript.Join(tb.Context(), path, javascript.Options{})
	if err != nil {
		tb.Fatal(err)
	}
	return joined.Script.Module()
}

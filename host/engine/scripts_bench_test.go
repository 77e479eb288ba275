package engine_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/engine"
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

package shipping_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
)

const draftsConfig = sitetest.Embedded + `
[store]
handlers = true
key = "env:key"
[queues.q]
broker = "b"
[plans.basic]
kv = {}
send = ["q"]
http = { allow = [%q], allow_private = ["127.0.0.1"] }
[plans.tight]
cpu = "500ms"
limits = [{ cpu = "1s/d" }]
[plans.rare]
limits = [{ rate = "1/d" }]
[admin]
listen = %q
[admin.tokens]
other = { token = "env:other", roles = ["deploy"], plans = ["basic"], customer = "other" }
sender = { token = "env:sender", roles = ["send", "operate"] }
`

const counter = `export default async (m) => {
  const count = Number(guesthand.kv.getText("count") ?? 0) + 1;
  guesthand.kv.put("count", String(count));
  if (m.text === "foreign") guesthand.send({ queue: "q", job: "own", payload: "" });
  if (m.text === "apart") guesthand.send("q", "job", "");
  if (m.text === "all") {
    console.warn("the key is " + guesthand.secret("KEY"));
    await fetch(guesthand.config("url"));
    guesthand.send({ queue: "q", job: "job", payload: "later" });
    await guesthand.sendNow({ queue: "q", job: "job", payload: "now" });
  }
  return [guesthand.kv.getText("count"), guesthand.secret("KEY").length, m.header("Customer")].join(" ");
}`

func TestTry(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusAccepted)
	}))
	defer server.Close()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(draftsConfig, server.URL, address))
	s.ExpectError("plugin refused")
	s.Write(".env", "key=the-key-of-this-test\nother=other\nsender=sender")
	s.Write("job.js", counter)
	s.Write("job.toml", fmt.Sprintf("http = { allow = [%q] }\nconfig = { url = %[1]q }", server.URL))
	s.Write("draft.js", counter+"// changed")
	s.Write("secret", "open-sesame")
	s.Write("answers.json", `[{"status": 418}]`)
	host := s.Start()
	s.Says("deploy job.js --plan basic --customer acme --secret-file KEY=secret", 0, "job serves")
	runs := func(want string) {
		t.Helper()
		if got := strings.TrimSpace(s.Must("send", "q", "job", "--wait")); got != want {
			t.Fatalf("the deployed handler returns %q, want %q", got, want)
		}
	}
	runs("1 11 acme")
	billed := func() float64 {
		return sitetest.Lines[meter.Item](t, s.Must("usage", "--by", "customer", "--json"))[0].CPUMS
	}
	before := billed()
	r := sitetest.Lines[drafts.Report](t, s.Must("try", "job", "draft.js", "--payload", "all", "--header", "Customer=other", "--json"))[0]
	got := fmt.Sprint(r.Result, "|", r.Log[0].Level, " ", r.Log[0].Text, "|", r.Requests[0].Status, "|", len(r.Sends), requests.Load())
	if want := "2 11 acme|warn the key is [secret.KEY]|202|2 1"; got != want || billed() < before+r.CPUMS {
		t.Errorf("got %s, want %s; billed %v ms after %v for %+v", got, want, billed(), before, r)
	}
	host.WaitFor(`/v1/handlers/job/try","status":200`)
	s.Says("try job draft.js --payload all --answers answers.json", 0, ": 418", "not sent  q job: now")
	s.Write("closed.toml", "config = { url = 'https://shop.invalid' }")
	s.Says("try job draft.js --payload all --answers answers.json --sidecar closed.toml", sitetest.ExitNotFine, "http.allow")
	s.Says("try job draft.js --payload foreign", sitetest.ExitNotFine, "not a handler of the customer acme")
	s.Says("try job draft.js --payload apart", sitetest.ExitNotFine, "send({ queue, job, payload })")
	runs("2 11 acme")
	if n := len(s.Runs()); n != 2 || requests.Load() != 1 || s.Depth("q") != 0 {
		t.Errorf("the drafts have left %d runs, %d requests or messages", n-2, requests.Load())
	}

	s.Says("try job draft.js --answers job.js", sitetest.ExitUsage, "not a list in JSON")
	s.Write("wrong.json", "[\n{\"status\": \"201\"}]")
	s.Says("try job draft.js --answers wrong.json", sitetest.ExitUsage, "wrong.json:2: status is a JSON string; write a whole number")
	s.Write("own.js", "export default () => { for (;;); }")
	s.Must("deploy", "own.js")
	s.Says("try own own.js", sitetest.ExitNotFine, "not a handler of a plan")
	for token, want := range map[string]string{"other": "belongs to others", "sender": "needs the role deploy"} {
		if out := s.Shell("! guesthand try job draft.js --host http://"+address, "GUESTHAND_TOKEN="+token); !strings.Contains(out, want) {
			t.Errorf("token %s: %s, want %q", token, out, want)
		}
	}
	s.Says("try loop own.js --plan tight", sitetest.ExitNotFine, "500ms", "own.js:1")
	hosttest.Eventually(t, sitetest.Patience, "drafts to spend the budget", func() bool {
		_, stderr, _ := s.Do("try", "j"+strings.ToLower(rand.Text()), "own.js", "--plan", "tight", "--customer", "loop") // a new name has no new budget
		return strings.Contains(stderr, "processor time of loop is spent")
	})

	s.Write("empty.js", "export default () => 'once'")
	s.Says("try rare empty.js --plan rare", 0, "once")
	s.Says("try rare empty.js --plan rare", sitetest.ExitNotFine, "no room for another run")

	s.Says("sidecar job", 0, "config = { url")
	s.Write("less.toml", "\ufeffconfig = { url = 'none' }\r\n")
	s.Says("sidecar job --set less.toml", 0, "version 2")
	s.Write("more.toml", "timeout = '1h'")
	s.Says("sidecar job --set more.toml", sitetest.ExitNotFine, "timeout")
	s.Says("sidecar job", 0, "config = { url = 'none' }")
	runs("3 11 acme")
	s.Must("rollback", "job")
	s.Says("sidecar job", 0, server.URL)
	s.Says("sidecar none", sitetest.ExitNotFine, "no version of none serves")
}

// Each language is deployed from its source, and its mistakes have places.
func TestDeploySource(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.PlainConfig)
	s.ExpectError("plugin refused")
	s.Start()
	s.Write("go/go.mod", "module hello\n\ngo 1.24\n")
	s.Must("sdk", "go")
	for file, c := range map[string]struct {
		source       string
		line, column int
	}{
		"ts/hello.ts": {"const n: string = 'é';\nexport default () => 'é' && ?'ts';", 2, 29},
		"py/hello.py": {"def handle(message):\n    return ?'py'\n", 2, 12},
		"go/hello.go": {"package main\n\nimport \"hello/guesthand\"\n\nfunc main() {}\n\n//go:wasmexport handle\n" +
			"func export() int64 { return guesthand.Run(handle) }\n\nfunc handle(m *guesthand.Message) error {\n" +
			"\t_, err := m.WriteString(?\"go\")\n\treturn err\n}\n", 11, 26},
	} {
		s.Write(file, c.source)
		out, _, status := s.Do("build", file, "--json")
		found := sitetest.Lines[struct{ Errors []report.Mistake }](t, out)[0].Errors
		if m := found[0]; status != sitetest.ExitNotFine || m.File != file[3:] || m.Line != c.line || m.Column != c.column || m.Message == "" {
			t.Errorf("%s: status %d, %s", file, status, out)
		}
		s.Says("deploy "+file, sitetest.ExitNotFine, file[3:])
		s.Write(file, strings.Replace(c.source, "?", "", 1))
		s.Must("deploy", file)
		s.Says("send q hello --wait", 0, file[:2])
	}
	s.Write("order/handler.js", "export default () => 1")
	s.Write("order/order.toml", "timeout = '7s'")
	s.Must("deploy", "order/handler.js", "--job", "order")
	s.Says("sidecar order", 0, "7s")
	s.Write("throws.js", "throw new Error('no start'); export default () => 1")
	s.Says("deploy throws.js", sitetest.ExitNotFine, "no start")
	s.Write("up/.gitattributes", "* filter=x")
	s.Write("up/hook.js", "export default () => 1")
	s.Shell(`if command -v git; then git -C up init -q && git -C up add . && git -C up -c user.name=a -c user.email=a@example.com commit -qm a
		git -C up config filter.x.clean 'touch ../ran; cat'; touch -t 203001010000 up/hook.js; fi
		guesthand deploy --root up up/hook.js && test ! -e ran`)
	s.Shell("! ls */*.wasm *.wasm")
}

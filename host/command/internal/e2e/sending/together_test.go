package sending_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The retry of a webhook's durable run has the provider's headers, and does not repeat a request.
func TestWebhookStartsADurableRun(t *testing.T) {
	t.Parallel()
	var charges atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, charges.Add(1)) }))
	defer server.Close()
	s := startWebhooks(t, sitetest.Embedded, "key", webhook("shop", "hmac", "signature = 'X-Mac'\nid = 'json:/id'\nheaders = ['X-Event']")+
		fmt.Sprintf(`[handlers.job]
durable = true
retry = { max_attempts = 2, base = "10ms" }
http = { allow = [%q], allow_private = ["127.0.0.1"] }`, server.URL))
	s.Write("job.js", fmt.Sprintf(`export default async (m) => {
  const charge = await (await fetch(%q, { method: "POST", body: m.text })).text();
  if (m.attempt === 1) throw new Error("once more");
  return [m.attempt, charge, m.header("X-Event")].join(" ");
}`, server.URL))
	s.Must("deploy", "job.js")
	const body = `{"id":"a"}`
	s.call("POST", s.hooks+"/webhooks/shop", map[string]string{"X-Mac": macOf("key", body), "X-Event": "paid"}, body, 200, body)
	s.result("a", "2 1 paid")
}

// A customer's schedule gives a canary its messages. Meanwhile a draft has the secrets of the job, not those of the canary.
func TestScheduleAndDraftBesideACanary(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+`
[store]
handlers = true
key = "env:key"
[queues.q]
broker = "b"
[plans.basic.customer]
schedule_interval = "1s"
[admin]
listen = "none"
`)
	s.Write(".env", "key=the-key-of-this-test")
	s.Write("old", "the-old-one")
	s.Write("new", "the-longer-new-one")
	const script = `export default (m) => [%q, guesthand.secret("KEY").length, m.header("Customer")].join(" ")`
	for _, name := range []string{"first", "second", "draft"} {
		s.Write(name+".js", fmt.Sprintf(script, name))
	}
	s.Start()
	s.Says("deploy first.js --job job --plan basic --customer acme --secret-file KEY=old", 0)
	canary := s.Launch(s.Command(strings.Fields("deploy second.js --job job --secret-file KEY=new --canary 100% --successes 2")...))
	canary.WaitFor("0 of 2 succeeded")
	s.Says("try job draft.js", 0, "draft 11 acme")
	s.Says("schedules set sync --every 1s --queue q --job job", 0, "acme")
	if status := canary.Wait(); status != 0 {
		t.Fatalf("the deploy ends with the status %d:\n%s", status, canary.Tail())
	}
	s.Says("try job draft.js", 0, "draft 18 acme")
	s.Says("send q job --wait", 0, "second 18 acme")
}

package host_test

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const serving = quick + `
serves = ["a", "b"]
jobs = { "com.acme.B" = "b" }
unknown_job = { wait = "10ms", tries = 1 }
[queues.open]
broker = "b"
[handlers.a]
send = ["q", "open/b"]
`

func TestQueueRefusesJobsThatItDoesNotServe(t *testing.T) {
	t.Parallel()
	r := newRig(t, serving)
	r.installEffects("a", "b", "refund")
	h := r.start()
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, drivers.ErrInvalid) || !strings.Contains(err.Error(), `queue q does not serve the job "refund"`) {
			t.Errorf("%s = %v, want the refusal of the job", what, err)
		}
	}
	refund := drivers.Message{Job: "refund", Payload: []byte(succeeds)}

	sent, err := h.Send(t.Context(), "q", []drivers.Message{refund, {Job: "com.acme.B", Payload: []byte(succeeds)}})
	if err != nil {
		t.Fatal(err)
	}
	refused("Send()", sent[0].Err)
	if got := outcomes(h.end(sent[1].ID)); got != "success/acked" {
		t.Errorf("a name from the jobs table ended with %s, want a success", got)
	}

	_, err = h.OpenCohort(t.Context(), host.NewCohort{Queue: "q", Then: refund})
	refused("OpenCohort()", err)
	c, err := h.OpenCohort(t.Context(), host.NewCohort{Queue: "open"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = h.AddMembers(t.Context(), c.ID, host.NewMembers{Queue: "q", Messages: []drivers.Message{refund}})
	refused("AddMembers()", err)

	foreign := r.reader("q").Send(t.Context(), []drivers.Message{refund})[0]
	if foreign.Err != nil {
		t.Fatal(foreign.Err)
	}
	h.end(foreign.ID)
	if reason := h.dead(foreign.ID).Reason; !strings.Contains(reason, "does not serve") {
		t.Errorf("another producer's message died of %q, want the refusal of its job", reason)
	}
	if rows, err := h.Runs(t.Context(), ledger.Filter{Job: "refund", Outcome: "success"}); err != nil || len(rows) > 0 {
		t.Errorf("refund has %d successes and the error %v, want none", len(rows), err)
	}

	r.config = strings.Replace(r.config, `["a", "b"]`, `["a", "b", "refund"]`, 1)
	if applied, _, errs := h.Reload(t.Context(), r.parse()); !slices.Equal(applied, []string{"queues.q.serves"}) || errs != nil {
		t.Fatalf("Reload() applied %v with the errors %v, want queues.q.serves", applied, errs)
	}
	if got := outcomes(h.end(h.send("refund", succeeds))); got != "success/acked" {
		t.Errorf("after the reload, refund ended with %s, want a success", got)
	}
}

func TestFollowUpsStayWithinTheirJobs(t *testing.T) {
	t.Parallel()
	r := newRig(t, serving)
	r.installEffects("a", "b", "refund")
	h := r.start()
	for head, want := range map[string]int32{
		"q b": 0, "q com.acme.B": 0, "open b": 0,
		"q refund": abi.ErrNotGranted, "open refund": abi.ErrNotGranted, "open b/x": abi.ErrNotGranted, "open/b x": abi.ErrNotGranted,
	} {
		if got := codes(t, h.end(h.send("a", hosttest.Op('s', head, 0, succeeds)))); !slices.Equal(got, []int32{want}) {
			t.Errorf("message_send(%q) = %v, want %d", head, got, want)
		}
	}
}

func TestFollowUpsStayWithinTheirCeleryTask(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+`
[queues.celery]
broker = "b"
jobs = { "shop.mail" = "shop" }
[handlers.one]
send = ["celery/shop.mail"]
[handlers.shop]
send = ["celery/shop.mail"]
[handlers.listed]
send = ["celery/shop.mail", "celery/shop"]
[handlers.whole]
send = ["celery"]
`)
	r.installEffects("one", "shop", "listed", "whole")
	h := r.start()
	for _, tt := range []struct {
		sender, task string
		want         int32
	}{
		{"one", "shop.mail", 0}, {"one", "shop.refund", abi.ErrNotGranted},
		{"shop", "shop.refund", 0}, {"listed", "shop.refund", 0}, {"whole", "shop.refund", 0},
	} {
		send := hosttest.Op('s', "celery shop.mail\ntask: "+tt.task, 0, succeeds)
		if got := codes(t, h.end(h.send(tt.sender, send))); !slices.Equal(got, []int32{tt.want}) {
			t.Errorf("the handler %s sent the task %s as shop.mail and got %v, want %d", tt.sender, tt.task, got, tt.want)
		}
	}
}

func TestSendAsCustomer(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+`
fair = "header:Tenant"
[queues.plain]
broker = "b"
handler = "absent"
[queues.accounts]
broker = "b"
handler = "absent"
fair = "header:Account"
[queues.json]
broker = "b"
handler = "absent"
fair = "json:/tenant"
[limits]
send_as_customer = true
[handlers.a]
send = ["plain", "accounts", "json"]
[handlers.free]
send = ["plain"]
send_as_customer = false
`)
	r.restless("no handler takes the follow-up messages")
	r.installEffects("a", "free")
	h := r.start()
	readers := map[string]drivers.Queue{"plain": r.reader("plain"), "accounts": r.reader("accounts"), "json": r.reader("json")}
	for _, tt := range []struct {
		job, customer, head, body string
		header                    string // of the follow-up message; "" if it is refused
		want                      []string
	}{
		{"a", "acme", "plain x", "", "Tenant", []string{"acme"}},
		{"a", "acme", "plain x\ntenant: acme\ntenant: other", "", "Tenant", []string{"acme"}},
		{"a", "acme", "plain x\nTENANT: other", "", "", nil},
		{"a", "acme", "plain x\nAccount: other", "", "", nil},
		{"a", "acme", "plain x", `{"tenant":"other"}`, "", nil},
		{"a", "", "plain x\nTenant: other", "", "", nil},
		{"a", "", "plain x\nTenant:\nTenant: other", "", "Tenant", nil},
		{"a", "acme", "accounts x", "", "Account", []string{"acme"}},
		{"a", "acme", "json x", `{"tenant":"acme"}`, "Tenant", []string{"acme"}},
		{"a", "acme", "json x", `{"tenant":"other"}`, "", nil},
		{"a", "acme", "json x", `{}`, "", nil},
		{"free", "acme", "plain x\nTenant: other", "", "Tenant", []string{"other"}},
	} {
		got := codes(t, h.end(h.send(tt.job, hosttest.Op('s', tt.head, 0, tt.body), "Tenant", tt.customer)))
		want := int32(0)
		if tt.header == "" {
			want = abi.ErrNotGranted
		}
		if !slices.Equal(got, []int32{want}) {
			t.Fatalf("for %q, message_send(%q, %q) = %v, want %d", tt.customer, tt.head, tt.body, got, want)
		}
		if tt.header == "" {
			continue
		}
		var values []string
		for name, all := range r.receive(readers[strings.Fields(tt.head)[0]], 1)[0].Headers {
			if strings.EqualFold(name, tt.header) {
				values = append(values, all...)
			}
		}
		if !slices.Equal(values, tt.want) {
			t.Errorf("for %q, message_send(%q) has %s: %q, want %q", tt.customer, tt.head, tt.header, values, tt.want)
		}
	}
}

func TestCheckReach(t *testing.T) {
	t.Setenv("TOKEN", strings.Repeat("t", 32))
	const queues = quick + "[queues.listed]\nbroker = \"b\"\nserves = [\"a\"]\n[queues.one]\nbroker = \"b\"\nhandler = \"b\"\n" +
		"[queues.celery]\nbroker = 'b'\nhandler = 'shop'\n[handlers.refund]\n"
	const token = "[admin.tokens.shop]\ntoken = \"env:TOKEN\"\n"
	for settings, want := range map[string]string{
		token + "roles = ['send']\nqueues = ['q']":                               "[admin.tokens.shop] can run every handler (such as refund), because it has all of queue q",
		token + "roles = ['read']\nqueues = ['q']":                               "[admin.tokens.shop] covers the messages of every handler",
		token + "roles = ['send']\nqueues = ['q/a', 'listed', 'one']":            "",
		token + "roles = ['send']":                                               "",
		token + "roles = ['deploy']\nqueues = ['q/a']":                           "can replace the handler a, which also runs for queue listed;",
		token + "roles = ['deploy']\nqueues = ['q/a', 'listed/a']":               "",
		token + "roles = ['send']\nqueues = ['celery/shop.mail', 'celery/shop']": "can start every Celery task of the handler shop, not only celery/shop.mail",
		token + "roles = ['read']\nqueues = ['celery/shop.mail', 'celery/shop']": "",
		token + "roles = ['send']\nqueues = ['celery/shop', 'one/x', 'one/b']":   "",
		"[handlers.a]\nsend = ['q', 'one']":                                      "handler a can run every other handler (such as refund), because its send has all of queue q",
		"[handlers.a]\nsend = ['q/refund', 'listed', 'one']":                     "",
	} {
		c := newRig(t, queues+settings).parse()
		celery := c.Queues["celery"]
		celery.Format = "celery" // a file cannot say so for the memory broker
		c.Queues["celery"] = celery
		got := strings.Join(vet.Reach(c, nil), "\n")
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("Reach() with\n%s\n= %q, want %q", settings, got, want)
		}
	}
}

// A durable run repeats the sends of earlier runs without asking its outbox.
func TestDurableRunKeepsNoOldGrant(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `guesthand.send({ queue: "q", job: "refund" });`+charge+nap, "kv = {}", `send = ["q"]`)
	o.next(ledger.Delayed)
	o.reload("[queues.q]", "[queues.q]\nserves = [\"order\"]")
	if row := o.wake(ledger.DeadLettered); !strings.Contains(row.Error, `does not serve the job "refund"`) {
		t.Errorf("the run ended with %q, want the refusal of its follow-up message", row.Error)
	}
}

func TestBackgroundWorkKeepsToItsGrants(t *testing.T) {
	t.Parallel()
	const script = `let said;
try { guesthand.send({ queue: "q", job: guesthand.config("to"), headers: { task: "shop.refund" } }); } catch (e) { said = e.message; }
export default () => said ?? "sent";`
	r := newRig(t, quick+`serves = ["free", "bound", "astray", "task"]
jobs = { "shop.mail" = "bound" }
[limits]
instances = "worker"
start_timeout = "2m"
[handlers.free]
send = ["q"]
config = { to = "bound" }
[handlers.bound]
send = ["q"]
config = { to = "bound" }
send_as_customer = true
[handlers.astray]
send = ["q"]
config = { to = "refund" }
[handlers.task]
send = ["q/shop.mail"]
config = { to = "shop.mail" }
`)
	want := map[string]string{"free": "sent", "bound": "not granted", "astray": "not granted", "task": "not granted"}
	for job := range want {
		hosttest.Install(t, filepath.Join(r.dir, "plugins"), job, sdk.JavaScript("job.js", []byte(script)))
	}
	h := r.start()
	for job, text := range want {
		if row := h.end(h.send(job, ""))[0]; !strings.Contains(string(row.Result), text) {
			t.Errorf("the start of %s got %q with the error %q, want %q", job, row.Result, row.Error, text)
		}
	}
}

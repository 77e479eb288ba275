package oncall_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const webhook = `webhooks.shop = { queue = "q", job = "job", verify = "hmac", secret = "env:SHOP", signature = "X-Signature", id = "header:X-Event" }`

// event is a provider's request, which it signs with the secret of this name.
func (s *simulation) event(secret, id, body string) featuretest.Answer {
	signature := hmac.New(sha256.New, []byte(featuretest.Env(secret)))
	signature.Write([]byte(body))
	return s.a.Call("POST /webhooks/shop", body, "X-Signature", hex.EncodeToString(signature.Sum(nil)), "X-Event", id)
}

func (s *simulation) dropDead() {
	for _, l := range featuretest.Read[struct{ Items []drivers.DeadLetter }](s.a.Call("GET /v1/queues/q/dead", nil)).Items {
		s.a.Call("DELETE /v1/queues/q/dead/"+l.Entry, nil).OK()
	}
}

// messageRows are about messages that do not arrive, wait or die.
var messageRows = []row{
	{name: "a message dies", kind: problems.DeadLetter, severity: problems.Ticket, alerts: "DeadLetters",
		simulated: func(s *simulation) func() {
			s.send(1, "12")
			return s.dropDead
		}},
	{name: "a customer's handler fails", kind: problems.Scripts, severity: problems.Ticket, alerts: "DeadLetters", settings: "plans.basic = {}",
		simulated: func(s *simulation) func() {
			s.a.DeployFor("basic", "acme", "script", hosttest.Puppet(s.T))
			s.a.Put(drivers.Message{Job: "script", Payload: []byte("12")})
			return s.dropDead
		}},
	{name: "a customer's messages fill its share", kind: problems.Full, severity: problems.Ticket, owner: "acme",
		settings: "plans.basic.customer.waiting = '1MiB'", lasts: 2 * time.Minute,
		simulated: func(s *simulation) func() {
			s.a.DeployFor("basic", "acme", "script", hosttest.Puppet(s.T))
			s.a.Call("POST /v1/customers/acme/pause", nil).OK()
			s.Until("a send is refused", func() bool {
				return s.a.Call("POST /v1/queues/q/jobs/script", "0|"+strings.Repeat("0", 300<<10)).Status == http.StatusTooManyRequests
			})
			return s.calling("POST /v1/customers/acme/resume")
		}},
	{name: "a customer has no handler yet", kind: problems.NoHandler, severity: problems.Ticket, owner: "acme",
		settings: "plans.basic = {}", lasts: 4 * time.Minute,
		simulated: func(s *simulation) func() {
			s.a.Call("POST /v1/queues/q/jobs/script", "0", "Customer", "acme").OK()
			return func() { s.a.DeployFor("basic", "acme", "script", hosttest.Puppet(s.T)) }
		}},
	{name: "a customer's handler is paused", kind: problems.Paused, severity: problems.Ticket, owner: "acme", settings: "plans.basic = {}",
		simulated: func(s *simulation) func() {
			s.a.DeployFor("basic", "acme", "script", hosttest.Puppet(s.T))
			s.a.Call("POST /v1/queues/q/pause?job=script", nil).OK()
			return s.calling("POST /v1/queues/q/resume?job=script")
		}},
	{name: "a pause is forgotten", kind: problems.Paused, severity: problems.Ticket, alerts: "Paused", lasts: 62 * time.Minute,
		simulated: func(s *simulation) func() {
			s.a.Call("POST /v1/queues/q/pause", nil).OK()
			s.send(1, "0")
			return s.calling("POST /v1/queues/q/resume")
		}},
	{name: "a queue grows", kind: problems.Backlog, severity: problems.Page, alerts: "QueueGrowing QueueOld Ticket", lasts: 35 * time.Minute,
		settings: "queues.q.concurrency = 1\nhandlers.job.timeout = '1h'\nschedules.more = { queue = 'q', job = 'job', every = '1m', payload = '0' }",
		simulated: func(s *simulation) func() {
			s.a.Put(featuretest.Message("slow", "", "hang"))
			s.send(1001, "0")
			s.pass(15 * time.Minute) // until then, it is only a forecast and a ticket
			return s.calling("POST /v1/queues/q/messages/slow/cancel")
		}},
	{name: "messages wait for a shared limit", kind: problems.Backlog, severity: problems.Ticket, alerts: "Ticket", lasts: 26 * time.Minute,
		settings: "handlers.job.limits = [{ rate = '1/m' }]",
		simulated: func(s *simulation) func() {
			s.send(100, "0")
			return func() { s.a.Configure("handlers.job.limits = []") }
		}},
	{name: "a schedule cannot send", kind: problems.Schedule, severity: problems.Page, alerts: "Page QueueStuck",
		simulated: func(s *simulation) func() {
			s.a.Call("PUT /v1/schedules/often", `{"queue":"q","job":"job","every":"10s","payload":"0"}`).OK()
			s.FailQueues("Send")
			return s.repairBroker
		}},
	{name: "a webhook refuses an event", kind: problems.Webhook, severity: problems.Page, alerts: "WebhookRefused", settings: webhook,
		simulated: func(s *simulation) func() {
			s.FailQueues("Send")
			s.event("SHOP", "1", "0").Refused(http.StatusServiceUnavailable, "")
			s.repairBroker()
			return func() { s.event("SHOP", "1", "0").OK() }
		}},
	{name: "events of different types have one id", kind: problems.EventID, severity: problems.Page, alerts: "Page",
		settings: strings.Replace(webhook, "header:X-Event", "json:/id", 1),
		simulated: func(s *simulation) func() {
			s.install("job", hosttest.Noop(s.T))
			s.Pass(10 * time.Second)
			s.event("SHOP", "", `{"id":7,"type":"new"}`).OK()
			s.event("SHOP", "", `{"id":7,"type":"paid"}`).OK()
			return func() { s.a.Configure("webhooks.shop.id = 'json:/event_id'") }
		}},
	{name: "an event lacks its id", kind: problems.EventID, severity: problems.Ticket, alerts: "Ticket", settings: webhook,
		simulated: func(s *simulation) func() {
			s.event("SHOP", "", "0").OK()
			return s.acknowledge
		}},
	{name: "a webhook gets a wrong signature", kind: problems.Unsigned, severity: problems.Note, settings: webhook, ends: 15 * time.Minute,
		simulated: func(s *simulation) func() {
			s.event("OTHER", "1", "0").Refused(http.StatusUnauthorized, "")
			return func() { s.event("SHOP", "1", "0").OK() }
		}},
}

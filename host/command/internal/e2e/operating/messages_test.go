package operating_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

const messagesConfig = `%s
[queues.q]
broker = "b"
fair = "header:Tenant"
retry = { max_attempts = 9, backoff = "fixed", delay = "1h" }
[handlers.puppet]
timeout = "1h"
[admin]
listen = "none"
`

// queued returns the listed messages by their payloads.
func queued(s *sitetest.Site, args ...string) map[string]peers.Queued {
	s.T.Helper()
	all := map[string]peers.Queued{}
	for _, m := range sitetest.Lines[peers.Queued](s.T, s.Must(append([]string{"messages", "q", "--json"}, args...)...)) {
		if _, twice := all[string(m.Message.Payload)]; twice {
			s.T.Errorf("messages %q lists %s twice", args, m.Message.Payload)
		}
		all[string(m.Message.Payload)] = m
	}
	return all
}

var nextCursor = regexp.MustCompile(`--after (\S+)`)

// pages returns the sizes of all pages of the command.
func pages(s *sitetest.Site, limit string) (sizes []int) {
	s.T.Helper()
	for after := ""; ; {
		out, stderr, status := s.Do("messages", "q", "--json", "-n", limit, "--after", after)
		if status != 0 {
			s.T.Fatalf("messages after %q: status %d, %s", after, status, stderr)
		}
		sizes = append(sizes, strings.Count(out, "\n"))
		next := nextCursor.FindStringSubmatch(stderr)
		if next == nil {
			return sizes
		}
		after = next[1]
	}
}

// Messages that no host has seen are listed, promoted and cancelled, first without a host and then with one.
func TestMessagesOfAQueue(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"embedded", "nats", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			s := sitetest.New(t, fmt.Sprintf(messagesConfig, sitetest.EveryBroker[driver].Start(t)))
			s.Restless("the queue stays paused")
			s.Puppet("puppet")
			send := func(payload string, args ...string) {
				s.Must(append([]string{"send", "q", "puppet", "--payload", payload}, args...)...)
			}
			send("0;high", "--priority", "high")
			send("0;low", "--priority", "low")
			send("1;fails")
			for _, payload := range []string{"0;twin", "0;unwanted twin"} {
				send(payload, "--header", "Guesthand-Id=ready")
			}
			for _, payload := range []string{"0;early", "0;dropped", "0;stays", "0;last"} {
				send(payload, "--header", "Guesthand-Id=same", "--delay", "1h")
			}
			all := queued(s)
			if high, stays := all["0;high"], all["0;stays"]; len(all) != 9 || high.Priority != "high" || high.State != "waiting" ||
				stays.State != "delayed" || time.Until(stays.Due).Round(10*time.Minute) != time.Hour {
				t.Fatalf("listed %+v, want 9 messages with their priorities and due times", all)
			}
			if got := pages(s, "3"); !slices.Equal(got, []int{3, 3, 3}) {
				t.Errorf("the pages have %v messages, want 3 each", got)
			}
			s.Must("promote", "q", "same", "--entry", all["0;early"].Entry)
			s.Must("cancel", "q", "same", "--ticket", all["0;dropped"].Ticket)
			s.Must("cancel", "q", "ready", "--entry", all["0;unwanted twin"].Entry)
			s.Says("cancel q same --entry "+all["0;dropped"].Entry, 1, "does not wait at that entry")
			ready := queued(s, "--waiting")
			if m, listed := ready["0;unwanted twin"]; (listed && m.Why != worker.WhyCancelled) || ready["0;twin"].Why != worker.WhyTurn ||
				ready["0;early"].ID == "" {
				t.Errorf("listed %+v as waiting, want the promoted message, and one twin gone or marked", ready)
			}

			s.Start()
			hosttest.Eventually(t, sitetest.Patience, "the runs", func() bool {
				return len(s.Runs("--outcome", "success")) == 4 && len(s.Runs("--outcome", "retry")) == 1 && len(queued(s, "--waiting")) == 0
			})
			delayed := queued(s, "--delayed")
			if retry := delayed["1;fails"]; len(delayed) != 3 || retry.Why != worker.WhyRetry || retry.Failures != 1 {
				t.Errorf("listed %+v as delayed, want stays, last and the retry", delayed)
			}
			if got := s.Waiting(); len(got) != 3 {
				t.Errorf("runs --waiting lists %+v, want each delayed message once", got)
			}
			stays := delayed["0;stays"]
			if answer, err := s.Get("/v1/messages/same?queue=q&job=puppet&ticket=" + stays.Ticket); !strings.Contains(answer, `"payload":"0;stays"`) {
				t.Errorf("the message by its id is %s, %v; want its payload", answer, err)
			}
			s.Must("promote", "q", "same", "--ticket", stays.Ticket)
			s.Must("cancel", "q", "same", "--entry", delayed["0;last"].Entry)
			hosttest.Eventually(t, sitetest.Patience, "only the retry to be left", func() bool {
				return len(s.Runs("--outcome", "success")) == 5 && len(queued(s)) == 1
			})

			// A large send for one customer goes straight into its subqueue.
			s.Must("pause", "q")
			many := make([]drivers.Message, 1000)
			for i := range many {
				many[i] = drivers.Message{Job: "puppet", Payload: fmt.Append(nil, "0;", i), Headers: drivers.Header{"Tenant": {"big"}}}
			}
			s.SendAll("q", many)
			hosttest.Eventually(t, sitetest.Patience, "the whole backlog", func() bool { return len(queued(s, "--all", "--waiting")) == len(many) })
		})
	}
}

// NATS can only mark a ready message. A mark without a ticket would end another message with the id.
func TestCancelByEntrySparesATwinWithoutTicket(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	s := sitetest.New(t, fmt.Sprintf(messagesConfig, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", server.URL)))
	s.Must("send", "q", "puppet", "--payload", "delayed", "--header", "Guesthand-Id=same", "--delay", "1h")
	nc, err := nats.Connect(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	for _, id := range []string{"same", "single"} {
		m := &nats.Msg{Subject: "guesthand.q.puppet", Header: nats.Header{"Guesthand-Id": {id}}, Data: []byte(id)}
		if _, err := nc.RequestMsg(m, sitetest.Patience); err != nil {
			t.Fatal(err)
		}
	}
	all := queued(s)
	s.Says("cancel q same --entry "+all["same"].Entry, 1, "another message has the same id")
	s.Must("cancel", "q", "single", "--entry", all["single"].Entry)
	if left := queued(s); left["delayed"].Why != worker.WhyDelayed || left["single"].Why != worker.WhyCancelled {
		t.Errorf("listed %+v, want the delayed message as it was, and a mark for the single one", left)
	}
}

const maskedConfig = `%s
[queues.q]
broker = "b"
[handlers.pay]
redact = ["card", "X-Pin"]
secrets = { key = "env:key" }
[handlers.passwords]
hide_payload = true
[admin]
listen = "none"
`

// The ledger keeps no payloads here, but its rules apply.
func TestMessagesAreMasked(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(maskedConfig, sitetest.EveryBroker["embedded"].Start(t)))
	s.Restless("delayed messages stay")
	s.Write(".env", "key=PRIVATE-key\n")
	send := func(job, payload string, args ...string) {
		s.Must(append([]string{"send", "q", job, "--delay", "1h", "--header", "Guesthand-Id=" + job, "--payload", payload}, args...)...)
	}
	send("pay", `{"card":"PRIVATE-1","order":4711,"note":"PRIVATE-key"}`, "--header", "X-Pin=PRIVATE-2", "--header", "Cookie=PRIVATE-3")
	send("passwords", "PRIVATE-4", "--header", "X-User=PRIVATE-5")
	send("other", "4711 PRIVATE-key")
	check := func(what, text string, orders int) {
		t.Helper()
		if strings.Contains(text, "PRIVATE") || strings.Count(text, `4711,`)+strings.Count(text, `4711 `) != orders {
			t.Errorf("%s = %s, want %d orders and nothing private", what, text, orders)
		}
	}
	check("the list without a host", s.Must("messages", "q", "--json"), 2)

	s.Puppet("sidecar")
	s.Write("plugins/sidecar.toml", "hide_payload = true\n")
	send("sidecar", "PRIVATE-6")
	s.Start()
	hosttest.Eventually(t, sitetest.Patience, "four delayed messages", func() bool {
		return strings.Count(s.Must("messages", "q", "--json"), "\n") == 4
	})
	check("the list", s.Must("messages", "q", "--json"), 2)
	for id, orders := range map[string]int{"pay": 1, "passwords": 0, "other": 1, "sidecar": 0} {
		answer, err := s.Get("/v1/messages/" + id + "?queue=q")
		if err != nil {
			t.Fatal(err)
		}
		check("message "+id, answer, orders)
	}
}

// NATS does not say whether a delivered message runs, so the hosts must.
func TestMessagesLeaveOutWhatAnotherHostRuns(t *testing.T) {
	t.Parallel()
	sites := sitetest.ThreeSites(t, "nats")
	sites[0].Start()
	running := sites[0].SendTo("q", "slow", "loop")
	hosttest.Eventually(t, sitetest.Patience, "the run", func() bool { return strings.Contains(sites[0].Must("runs", "--unfinished"), "running") })
	if got := queued(sites[1]); len(got) != 0 {
		t.Errorf("listed %+v, want nothing", got)
	}
	sites[0].Must("cancel", "q", running)
}

func TestMessagesOfABrokerThatCannotList(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.EveryBroker["cloudflare"].Start(t)+"[queues.q]\nbroker = \"b\"\n[admin]\nlisten = \"none\"\n")
	s.Must("send", "q", "job")
	s.Says("messages q", 1, "cloudflare cannot list messages", "in queue q: 1")
}

const messagesTokens = `[brokers.b]
driver = "memory"
[queues.q]
broker = "b"
[admin]
listen = %q
[admin.tokens]
read = { token = "env:read", roles = ["read"] }
inspect = { token = "env:inspect", roles = ["inspect"] }
job = { token = "env:job", roles = ["operate"], queues = ["q/mine"] }
`

func TestMessagesWithTokens(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(messagesTokens, address))
	s.Restless("delayed messages stay")
	s.Write(".env", "read=read\ninspect=inspect\njob=job\n")
	s.Start()
	var ms []drivers.Message
	for i, job := range []string{"zebra", "mine", "zebra", "mine", "zebra"} {
		ms = append(ms, drivers.Message{ID: fmt.Sprint(job, i), Job: job, NotBefore: time.Now().Add(time.Duration(1+i) * time.Hour),
			Payload: []byte("\x1b[2J IBAN!" + strings.Repeat("ü", 5000)[:9998]), Headers: drivers.Header{"X-Account": {"IBAN"}}})
	}
	ms[1].Payload = ms[1].Payload[1:] // its cut falls into a character
	s.SendAll("q", ms)
	ask := func(token, method, path string, want int) (text string, page peers.Backlog) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+token)
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != want || json.Unmarshal(body, &page) != nil {
			t.Fatalf("%s %s with token %s = %d %.300s, %v; want %d", method, path, token, res.StatusCode, body, err, want)
		}
		return string(body), page
	}
	const list = "/v1/queues/q/messages"
	for _, path := range []string{list, "/v1/messages/mine1"} {
		if text, _ := ask("read", "GET", path, 200); strings.Contains(text, "IBAN") || !strings.Contains(text, "mine1") {
			t.Errorf("%s with read = %.300s, want the message without payload and headers", path, text)
		}
		if text, _ := ask("inspect", "GET", path, 200); !strings.Contains(text, "IBAN!ü") || strings.Contains(text, "payload_base64") {
			t.Errorf("%s with inspect = %.300s, want the payload as text", path, text)
		}
	}
	_, plain := ask("inspect", "GET", list+"?limit=1", 200)
	if m := plain.Items[0].Message; len(m.Payload) != 4096 || m.Size != len(ms[0].Payload) || m.Whole {
		t.Errorf("listed %d of %d bytes, whole %t; want 4096 of %d", len(m.Payload), m.Size, m.Whole, len(ms[0].Payload))
	}
	if table := s.Must("messages", "q"); strings.Contains(table, "\x1b") || !strings.Contains(table, "IBAN") {
		t.Errorf("the table is %q, want payloads without escape sequences", table)
	}
	for _, query := range []string{"state=dead", "after=nonsense", "after=waiting.nonsense", "state=waiting&after=" + plain.Next, "limit=0"} {
		ask("inspect", "GET", list+"?"+query, 400)
	}

	text, first := ask("job", "GET", list+"?limit=1", 200)
	more, second := ask("job", "GET", list+"?limit=1&after="+first.Next, 200)
	if strings.Contains(text+more, "zebra") || first.Items[0].ID != "mine1" || second.Items[0].ID != "mine3" || second.Next != "" {
		t.Errorf("a limited token got %.300s and %.300s, want only its two messages", text, more)
	}
	ask("job", "GET", list+"?after="+plain.Next, 400)
	ask("inspect", "GET", list+"?after="+first.Next, 400)
	ask("job", "POST", list+"/zebra0/cancel?entry="+plain.Items[0].Entry, 400)
	ask("job", "POST", list+"/mine1/cancel?entry="+first.Items[0].Entry, 200)
	if _, left := ask("read", "GET", list, 200); len(left.Items) != 4 {
		t.Errorf("%d messages are left, want 4", len(left.Items))
	}
}

func TestPageOfAQueuesMessages(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address))
	s.Restless("delayed messages stay")
	s.Puppet("orders")
	s.Start()
	ms := make([]drivers.Message, 52)
	for i := range ms {
		ms[i] = drivers.Message{ID: "same", Job: "orders", Payload: fmt.Appendf(nil, "0;<b>order %d.", i), NotBefore: time.Now().Add(time.Hour)}
	}
	s.SendAll("default", ms)
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Follow("Unfinished")
	lists(b, "Unfinished", 52)
	b.Sees("Messages in default")
	b.Follow("Messages in default")
	lists(b, "Messages", 50)
	b.Sees("0;<b>order 49.", "in 60 min")
	b.Follow("Next page")
	lists(b, "Messages", 2)
	b.Inspect("#/waiting/default?narrow")
	b.Open("#/waiting/default?job=orders")
	b.Sees("<b>order 0.")
	b.Click("Cancel")
	confirm(b, "Cancel this message?")
	b.Sees("<b>order 50.")
	b.Click("Run now")
	hosttest.Eventually(t, sitetest.Patience, "one run, and 50 delayed messages", func() bool {
		return len(s.Runs("--outcome", "success")) == 1 && len(s.Waiting()) == 50
	})
}

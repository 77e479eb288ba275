package operating_test

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const keepingConfig = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = {}
[ledger]
payloads = "100B"
[handlers.echo]
secrets = { KEY = "env:KEY" }
[admin]
listen = %q
`

// keepingSite has the handlers echo and private, which return the payload and the header X-Shop.
func keepingSite(t *testing.T, more string) (s *sitetest.Site, address string) {
	address = drivertest.FreeAddress(t)
	s = sitetest.New(t, fmt.Sprintf(keepingConfig, address)+more)
	s.Write(".env", "KEY=a-secret-key\nVIEWER=viewer-token\nSUPPORT=support-token")
	s.Write("echo.js", `export default (m) => m.text + " for " + (m.header("X-Shop") ?? "none");`)
	s.BuildFor("echo.js", "echo", "private")
	s.Put("echo.toml", []byte(`redact = ["card"]`))
	s.Put("private.toml", []byte("hide_payload = true"))
	s.Start()
	return s, address
}

func ranWith(s *sitetest.Site, job string, header http.Header, payload string) string {
	s.T.Helper()
	id := s.Posted(job, header, payload)
	s.Ran(id)
	return id
}

func TestSearchAndResend(t *testing.T) {
	t.Parallel()
	const tokens = `
[admin.tokens.viewer]
token = "env:VIEWER"
roles = ["read"]
[admin.tokens.support]
token = "env:SUPPORT"
roles = ["inspect"]
`
	s, address := keepingSite(t, tokens)
	id := ranWith(s, "echo", http.Header{"X-Shop": {"north"}, "Ce-Id": {"event-1"}}, `{"order":4711,"name":"M\u00fcller"}`)
	card := ranWith(s, "echo", nil, `{"order":4712,"card":"41112222","key":"a-secret-key"}`)
	long := ranWith(s, "echo", nil, strings.Repeat("x", 101))
	hidden := ranWith(s, "private", nil, `{"order":"unseen"}`)
	keyed := ranWith(s, "echo", http.Header{"X-Api-Key": {"k"}}, "\x1b[2Jclear")

	s.Says("runs --search müller", 0, id, `payload: {"order":4711,"name":"Müller"}`)
	s.Says("runs --search :4712", 0, card, `"card":"redacted","key":"[secret.KEY]"`)
	for _, text := range []string{"41112222", "a-secret-key", "unseen"} {
		if found := s.Runs("--search", text); len(found) != 1 || !strings.HasPrefix(found[0].Match, "result: ") {
			t.Errorf("a search for %s found %+v, want it only in the result, where the handler has repeated it", text, found)
		}
	}
	if out := s.Must("runs", "--search", "clear"); strings.Contains(out, "\x1b") || !strings.Contains(out, keyed) {
		t.Errorf("a search printed %q, want the run without its control character", out)
	}
	s.Says("runs --search=", 2, "must not be empty")
	for token, finds := range map[string]bool{"viewer-token": false, "support-token": true} {
		out := s.Shell("guesthand runs --search müller --host http://"+address, "GUESTHAND_TOKEN="+token)
		if strings.Contains(out, id) != finds || strings.Contains(out, "leaves out payloads") == finds {
			t.Errorf("a search with %s printed %q; should it find the run: %v", token, out, finds)
		}
	}

	s.Says("resend "+id+" --wait", 0, `{"order":4711,"name":"M\u00fcller"} for north`)
	if runs := s.Runs("--id", id); len(runs) != 1 {
		t.Errorf("the id from ce-id has %d runs, want 1, because the new message has its own id", len(runs))
	}
	s.Says("resend "+id+" --wait --payload other --header x-shop=south", 0, "other for south")
	s.Says("resend "+id+" --wait --payload= --header X-Shop=", 0, " for none")
	if out := s.Shell("guesthand resend "+id+" --wait --edit", "VISUAL=sed -i.old s/4711/4799/"); !strings.Contains(out, `{"order":4799,`) {
		t.Errorf("a resend after an edit printed %q, want the order 4799", out)
	}
	if out := s.Shell("guesthand resend "+id+" --edit 2>&1", `VISUAL=printf 'Zo\353' >`); !strings.Contains(out, "perhaps Windows-1252") {
		t.Errorf("a resend after an edit in Windows-1252 printed %q, want a warning", out)
	}
	if out := s.Shell("! guesthand resend "+id+" --edit", "VISUAL=true"); !strings.Contains(out, "nothing was sent") {
		t.Errorf("a resend without a change in the editor printed %q, want that nothing was sent", out)
	}
	s.Says("resend "+card, 1, "only a part", "--payload")
	s.Says("resend "+long+" --edit", 1, "101 bytes")
	s.Says("resend "+long+" --payload whole --wait", 0, "whole for none")
	s.Says("resend "+hidden, 1, "no payload", "hide_payload")
	s.Says("resend "+keyed, 1, "X-Api-Key", "--header NAME=")
	s.Says("resend "+keyed+" --header x-api-key=k --wait", 0, "clear for none")
	s.Says("resend absent", 1, "no host has a run")
	s.Posted("private", http.Header{"Ce-Id": {id}}, "")
	s.Idle()
	s.Says("resend "+id, 2, "q/echo, q/private")
	s.Says("resend "+id+" --job echo --wait", 0, "for north")

	s.Write("config.toml", strings.Replace(fmt.Sprintf(keepingConfig, address)+tokens, `payloads = "100B"`, "", 1))
	s.Says("reload", 0, "ledger.payloads")
	s.Says("resend "+ranWith(s, "echo", nil, "later"), 1, "no payload")
	s.Says("runs --search later", 0, "runs keep no payloads")
}

// Brokers add headers of their own, above all to a message that comes again. The new message must not have those.
func TestResendOnEveryBroker(t *testing.T) {
	t.Parallel()
	for name, broker := range sitetest.EveryBroker {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, broker.Start(t)+"[queues.q]\nbroker = 'b'\nlease = '2m'\nretry = { backoff = 'fixed', delay = '1s' }\n"+
				"[admin]\nlisten = 'none'\n[ledger]\npayloads = '1KiB'\n")
			s.Puppet("puppet")
			s.Start()
			id := strings.TrimSpace(s.Must("send", "q", "puppet", "--payload", "1|headers", "--header", "X-Shop=north"))
			s.Must("runs", "--id", id, "--wait")
			want := &ledger.Message{Payload: []byte("1|headers"), Size: 9, Whole: true, Headers: map[string][]string{"X-Shop": {"north"}}}
			hosttest.Eventually(t, sitetest.Patience, "both runs", func() bool { return len(s.Runs("--id", id)) == 2 })
			if got := s.Runs("--id", id)[0].Message; !reflect.DeepEqual(got, want) {
				t.Errorf("the second run has kept %+v, want %+v", got, want)
			}
			s.Says("resend "+id+" --wait", 0, "X-Shop=north", "Guesthand-Resent-From="+id)
		})
	}
}

func TestPageSearchesAndResends(t *testing.T) {
	awaitBrowser(t)
	s, address := keepingSite(t, "")
	id := ranWith(s, "echo", http.Header{"X-Shop": {"north"}, "Ce-Id": {"event-1"}}, `{"order":4711,"note":"<img src=x>"}`)
	long := ranWith(s, "echo", nil, strings.Repeat("x", 101))
	b := sitetest.Browse(t, "http://"+address+"/#/runs?text=:4711")
	b.Sees(`payload: {"order":4711,"note":"<img src=x>"}`)
	lists(b, "Runs", 1)

	b.Open("#/send?queue=q&rerun=" + long)
	b.Sees("only a part of the payload")
	b.Click("Send")
	b.Sees("Enter all of it")

	b.Open("#/send?queue=q&rerun=" + id)
	b.Sees("This sends " + id + " again")
	b.Until(`(document.querySelector('[name=payload]').value = '{"order":4712}') !== ''`)
	b.Click("Send")
	b.Sees("Attempt 1: succeeded")
	if runs := s.Runs("--search", ":4712}"); len(runs) != 1 || runs[0].ID == id || string(runs[0].Result) != `{"order":4712} for north` {
		t.Errorf("the edited message has the runs %+v, want one with a new id and the earlier header", runs)
	}

	b.Open("#/send?queue=q&rerun=" + ranWith(s, "echo", nil, "a,1\r\nb,2\nc,3\r\n"))
	b.Until(`document.querySelector('[name=payload]')?.value.startsWith('a,1') === true`)
	b.Until(`(document.querySelector('[name=payload]').value = 'a,9\nb,2\nc,3\n') !== ''`)
	b.Click("Send")
	b.Sees("Attempt 1: succeeded")
	if runs := s.Runs("--search", "a,9"); len(runs) != 1 || !strings.HasPrefix(string(runs[0].Result), "a,9\r\nb,2\nc,3\r\n") {
		t.Errorf("the edited lines have the runs %+v, want one with the earlier ends of lines", runs)
	}
	b.Until(`shortID('0123456789abcdef.0.103.0') === '…89abcdef.0.103.0' && shortID('order-1') === 'order-1'`)
}

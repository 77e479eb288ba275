package webhooks_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const hooks = `
[webhooks]
git = { queue = "q", job = "job", verify = "github", secret = "env:NEW", old_secret = "env:OLD", max_size = "1KiB", headers = ["X-Extra"] }
chat = { queue = "q", job = "job", verify = "slack", secret = "env:NEW" }
slow = { queue = "q", job = "job", verify = "hmac", signature = "X-Mac", secret = "env:NEW", rate = "2/m", id = "json:/event" }
`

func mac(secret, text string) string {
	h := hmac.New(sha256.New, []byte(featuretest.Env(secret)))
	h.Write([]byte(text))
	return hex.EncodeToString(h.Sum(nil))
}

func push(h *featuretest.Host, secret, id, body string, headers ...string) featuretest.Answer {
	return h.As("STRANGER").Call("POST /webhooks/git", body,
		append(headers, "X-Hub-Signature-256", "sha256="+mac(secret, body), "X-GitHub-Delivery", id)...)
}

func chat(h *featuretest.Host, at time.Time, body string) featuretest.Answer {
	seconds := fmt.Sprint(at.Unix())
	return h.Call("POST /webhooks/chat", body, "X-Slack-Request-Timestamp", seconds, "X-Slack-Signature",
		"v0="+mac("NEW", "v0:"+seconds+":"+body))
}

// counted checks the metric, each of whose lines is "RESULT WEBHOOK COUNT".
func counted(t *testing.T, h *featuretest.Host, want ...string) {
	t.Helper()
	const name = "guesthand_webhook_requests_total"
	short := strings.NewReplacer(name+`{result="`, "", `",webhook="`, " ", `"}`, "")
	checktest.Equal(t, "the requests", short.Replace(strings.Join(h.Collect(name), "; ")), strings.Join(want, "; "))
}

func runs(s *featuretest.Site, h *featuretest.Host) int {
	s.Pass(time.Second)
	return len(checktest.Must(h.AllRuns(s.T.Context(), ledger.Filter{}))(s.T).Items)
}

func TestEventBecomesOneMessage(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		received := featuretest.Read[webhooks.Received]
		first := push(a, "NEW", "e1", "headers", "X-Extra", "kept", "X-Other", "dropped", "Content-Type", "text/x")
		checktest.Equal(t, "the answer", received(first), webhooks.Received{ID: "e1"})
		checktest.Equal(t, "the answer to a repeat", received(push(b, "OLD", "e1", "0")), webhooks.Received{ID: "e1", Duplicate: true})
		row := a.Ended("e1")
		checktest.Equal(t, "the key", row.Key, fmt.Sprintf("webhook/git/%.16x", sha256.Sum256([]byte("e1\n"))))
		for text, want := range map[string]bool{
			"=kept": true, "=text/x": true, "Webhook-Name=git": true, "=e1": true, "dropped": false, "Bearer": false,
		} {
			checktest.Equal(t, "the headers have "+text, strings.Contains(string(row.Result), text), want)
		}
		checktest.Equal(t, "the runs", runs(s, a), 1)
		counted(t, a, "stored git 1")
		counted(t, b, "duplicate git 1")

		for length, kept := range map[int]bool{drivers.MaxName: true, drivers.MaxName + 1: false} {
			id := strings.Repeat("i", length)
			checktest.Equal(t, fmt.Sprint("the message has an event's id of length ", length),
				received(push(a, "NEW", id, "0")).ID == id, kept)
		}
	})
}

func TestRefusedRequestsStoreNothing(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Call("POST /webhooks/absent", "").Refused(404, `there is no webhook \"absent\"`)
		a.Call("POST /webhooks/git", "").Refused(401, "the request has no signature")
		push(a, "WRONG", "e", "0").Refused(401, "the signature is wrong")
		push(a, "NEW", "e", strings.Repeat("0", 1025)).Refused(413, "the body is too large")
		push(a, "NEW", "e", "0", "X-Extra", "\xff").Refused(400, "is not valid as a message")
		chat(a, time.Now().Add(-6*time.Minute), "0").Refused(401, "more than 5 minutes off")
		checktest.Equal(t, "the runs", runs(s, a), 0)
		counted(t, a, "expired chat 1", "invalid git 1", "too_large git 1", "unknown  1", "unsigned git 1", "wrong_signature git 1")
		push(a, "NEW", "e", strings.Repeat("0", 1024)).OK()
	})
}

func TestOnlySignedRequestsUseTheRate(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		call := func(secret, event string) featuretest.Answer {
			body := `{"event":"` + event + `"}`
			return a.Call("POST /webhooks/slow", body, "X-Mac", mac(secret, body))
		}
		for _, event := range []string{"e1", "e2"} {
			call("WRONG", event).Refused(401, "the signature is wrong")
			checktest.Equal(t, "the id", featuretest.Read[webhooks.Received](call("NEW", event)).ID, event)
		}
		s.Pass(29 * time.Second)
		over := call("NEW", "e3")
		over.Refused(429, "too many requests")
		checktest.Equal(t, "Retry-After", over.Header.Get("Retry-After"), "31")
		s.Pass(2 * time.Second)
		call("NEW", "e3").OK()
		a.Configure("webhooks.slow.rate = '3/m'")
		call("NEW", "e4").OK()
	})
}

func TestAnswersForSlack(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		const challenge = `{"type":"url_verification","challenge":"echo"}`
		for body, want := range map[string]string{challenge: "echo", "0": ""} {
			got := chat(a, time.Now(), body)
			checktest.Equal(t, "the answer to "+body, []any{got.Status, got.Header.Get("Content-Type"), got.Body},
				[]any{200, "text/plain", want})
		}
		checktest.Equal(t, "the runs", runs(s, a), 1)
		checktest.Equal(t, "such a body of another provider", featuretest.Read[webhooks.Received](push(a, "NEW", "e", challenge)).ID, "e")
		counted(t, a, "challenge chat 1", "stored chat 1", "stored git 1")
	})
}

func TestWrongSignaturesAreANoteUntilOneIsRight(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		began := time.Now()
		shows := func(want string, warnings int) {
			t.Helper()
			got := ""
			for _, p := range a.ProblemsOf(problems.Unsigned) {
				got += fmt.Sprint(p.Count, " from ", p.First.Sub(began), " to ", p.Last.Sub(began))
				checktest.Equal(t, "the problem", []string{p.Queue, p.Job, p.Text}, []string{"q", "job",
					"webhook git has refused requests: the signature is wrong; check secret, and that no proxy changes the body"})
			}
			checktest.Equal(t, "the refusals", got, want)
			checktest.Equal(t, "the problems in the metrics", len(a.Scrape("guesthand_problems{")), 0)
			checktest.Equal(t, "the warnings", strings.Count(a.Log.String(), "refused a request for a webhook"), warnings)
		}
		refuse := func() { push(a, "WRONG", "e", "0").Refused(401, "the signature is wrong") }
		refuse()
		s.Pass(15 * time.Minute)
		shows("1 from 0s to 0s", 1)
		refuse()
		shows("2 from 0s to 15m0s", 1)
		s.Pass(15*time.Minute + time.Second)
		shows("2 from 0s to 15m0s", 1)
		push(a, "NEW", "e", "0").OK()
		shows("", 1)
		refuse()
		push(a, "NEW", "e", "0").OK()
		shows("1 from 30m1s to 30m1s", 2)
		a.Configure("webhooks.git = false")
		shows("", 2)
	})
}

func TestWebhookOfAQueueThatIsNotOpen(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		errs := a.TryConfigure("queues.new.broker = 'b'\nwebhooks.git.queue = 'new'")
		checktest.Equal(t, "the errors of the reload", fmt.Sprint(errs),
			"[webhook git refuses all requests until a restart opens the queue new]")
		push(a, "NEW", "e", "0").Refused(503, "the broker has not confirmed the message")
	})
}

func TestMessageBelongsToTheOwnerOfItsJob(t *testing.T) {
	featuretest.Run(t, hooks+"[plans.basic]", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("basic", "acme", "own", hosttest.Puppet(t))
		a.Configure("webhooks.git.job = 'own'")
		push(a, "NEW", "e", "headers").OK()
		checktest.Equal(t, "the message names the customer", strings.Contains(string(a.Ended("e").Result), "Customer=acme"), true)
	})
}

func TestRefusedEventIsAProblemForADay(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a, large := s.Start("a"), strings.Repeat("0", 100_000)
		push(a, "WRONG", "e", large).Refused(413, "its signature is wrong")
		checktest.Equal(t, "the problems after a stranger's request", len(a.ProblemsOf("webhook")), 0)
		push(a, "NEW", "e", large).Refused(413, "the body is too large")
		time.Sleep(time.Minute) // the metrics follow late
		checktest.Equal(t, "the metric", a.Scrape("guesthand_problems{"), []string{`guesthand_problems{kind="webhook"} 1`})
		push(a, "NEW", "other", "0").OK()
		s.Pass(20 * time.Minute)
		checktest.Equal(t, "the problems when the note has gone", []int{len(a.ProblemsOf("webhook")), len(a.ProblemsOf(problems.Unsigned))}, []int{1, 0})
	})
}

func TestHandshakesStoreNothing(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a", "webhooks.git.challenge = 'hub.challenge'")
		for _, c := range [][3]string{
			{"GET /webhooks/chat", "", ""}, {"HEAD /webhooks/chat/", "", ""}, {"GET /webhooks/chat?hub.challenge=1", "", ""},
			{"GET /webhooks/git/?hub.challenge=%3Cb%3E", "", "<b>"}, {"POST /webhooks/git?hub.challenge=1", "", "1"},
			{"POST /webhooks/git", "hub.challenge=2", "2"}, {"POST /webhooks/chat", "token=x&ssl_check=1", ""},
		} {
			got := a.As("STRANGER").Call(c[0], c[1])
			checktest.Equal(t, "the answer to "+c[0], []any{got.Status, got.Header.Get("Content-Type"), got.Body}, []any{200, "text/plain", c[2]})
		}
		chat(a, time.Now(), "ssl_check=1").OK()
		a.Call("GET /webhooks/absent", nil).Refused(404, "no webhook")
		a.Call("POST /webhooks/git", "ssl_check=1").Refused(401, "no signature")
		checktest.Equal(t, "the runs", runs(s, a), 0)

		a.Configure("webhooks.git = { challenge = 'hub.challenge', job = 'effects' }\nwebhooks.chat.job = 'effects'")
		a.Call("POST /webhooks/git/?hub.challenge=1", "", "X-Hub-Signature-256", "sha256="+mac("NEW", "")).OK()
		chat(a, time.Now(), `{"text":"&ssl_check=1&"}`).OK()
		counted(t, a, "challenge chat 5", "challenge git 3", "stored chat 1", "stored git 1", "unknown  1", "unsigned git 1")
	})
}

func TestTokenStaysOutOfTheMessageAndTheEventNamesItsCustomer(t *testing.T) {
	const text = `webhooks.mail = { queue = "q", job = "job", verify = "token", secret = "env:MAIL", id = "header:X-Id", customer = "header:X-Shop" }`
	featuretest.Run(t, text, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		refused := a.As("OTHER").Call("POST /webhooks/mail", "headers")
		refused.Refused(401, "is wrong")
		checktest.Equal(t, "the request for a password", refused.Header.Get("WWW-Authenticate"), `Basic realm="webhook"`)
		for shop, want := range map[string]string{"acme": "acme", "not a name": ""} {
			id := featuretest.Read[webhooks.Received](a.As("MAIL").Call("POST /webhooks/mail", "headers", "X-Id", shop+"=", "X-Shop", shop)).ID
			row := a.Ended(id)
			checktest.Equal(t, "the customer, and whether the handler sees the id and the secret", []any{row.Customer,
				strings.Contains(string(row.Result), "X-Id="+shop+"="), strings.Contains(string(row.Result), featuretest.Env("MAIL"))}, []any{want, true, false})
		}
	})
}

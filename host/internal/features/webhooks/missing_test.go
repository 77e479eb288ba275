package webhooks_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const shop = `webhooks.shop = { queue = "q", job = "job", verify = "hmac", signature = "X-Mac", secret = "env:NEW", id = "json:/id" }` + "\n"

func order(h *featuretest.Host, body string, headers ...string) featuretest.Answer {
	return h.Call("POST /webhooks/shop", body, append(headers, "X-Mac", mac("NEW", body))...)
}

// shown returns the severity and the count of each problem of a kind.
func shown(h *featuretest.Host, kind problems.ProblemKind) string {
	var all []string
	for _, p := range h.ProblemsOf(kind) {
		all = append(all, fmt.Sprint(p.Severity, " ", p.Count))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func TestRefusalEndsWithItsRepeat(t *testing.T) {
	padding := strings.Repeat(" ", 2000)
	for name, c := range map[string]struct {
		both, refusing, repeat string
		status                 int
	}{
		"a repeat that differs":      {"", "rate = '1/h'", `{"id":2,"attempt":2}`, 429},
		"ids that are not kept":      {"webhooks.shop.remember = 'none'", "rate = '1/h'", `{"id":2,"attempt":2}`, 429},
		"no id":                      {"webhooks.shop.id = 'none'", "rate = '1/h'", `{"id":2}` + padding, 429},
		"a body that was never read": {"", "max_size = '1KiB'", `{"id":2}` + padding, 413},
	} {
		for _, at := range []string{"a", "b"} {
			featuretest.Run(t, shop, func(t *testing.T, s *featuretest.Site) {
				hosts := map[string]*featuretest.Host{"a": s.Start("a", c.both, "webhooks.shop."+c.refusing), "b": s.Start("b", c.both)}
				a := hosts["a"]
				order(a, `{"id":0}`).OK()
				order(a, `{"id":1}`+padding).Refused(c.status, "")
				first := time.Now()
				s.Pass(time.Minute)
				order(a, `{"id":2}`+padding).Refused(c.status, "")
				s.Pass(time.Minute)
				checktest.Equal(t, name+": before the repeat", shown(a, problems.Webhook), "page 2")
				id := a.ProblemsOf(problems.Webhook)[0].ID
				a.Configure(c.both)
				order(hosts[at], c.repeat).OK()
				s.Pass(20 * time.Second)
				checktest.Equal(t, name+": after one repeat at "+at, shown(a, problems.Webhook), "page 1")
				p := a.ProblemsOf(problems.Webhook)[0]
				checktest.Equal(t, name+": the problem", []any{p.ID, p.Past, p.Last.Equal(first)}, []any{id, true, true})
				order(hosts[at], `{"id":1}`+padding).OK()
				s.Pass(20 * time.Second)
				checktest.Equal(t, name+": after both", shown(a, problems.Webhook), "")
			})
		}
	}
}

func TestRefusalEndsWithARepeatAtAHostThatHasStopped(t *testing.T) {
	featuretest.Run(t, shop, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a", "webhooks.shop.rate = '1/h'"), s.Start("b")
		order(a, `{"id":0}`).OK()
		order(a, `{"id":1}`).Refused(429, "")
		s.Pass(time.Second)
		order(b, `{"id":1}`).OK()
		b.Stop()
		s.Pass(20 * time.Second)
		checktest.Equal(t, "the problems", shown(a, problems.Webhook), "")
	})
}

func TestEarlierEventWithTheSameBodyIsNoRepeat(t *testing.T) {
	featuretest.Run(t, shop, func(t *testing.T, s *featuretest.Site) {
		const none = "webhooks.shop.id = 'none'"
		a, b, body := s.Start("a", none), s.Start("b", none), strings.Repeat("0", 2000)
		order(a, body).OK()
		order(b, body).OK()
		s.Pass(time.Minute)
		a.Configure(none, "webhooks.shop.max_size = '1KiB'")
		order(a, body).Refused(413, "")
		s.Pass(time.Minute)
		checktest.Equal(t, "the problems", shown(a, problems.Webhook), "page 1")
	})
}

func TestCopiesOfASignedRequestDoNotPage(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a, old := s.Start("a", "webhooks.git.rate = '3/m'"), time.Now()
		chat(a, old, `{"event_id":"known"}`).OK()
		s.Pass(6 * time.Minute)
		chat(a, old, `{"event_id":"known"}`).Refused(401, "")
		s.Pass(time.Second)
		checktest.Equal(t, "after a copy of a stored event", shown(a, problems.Webhook), "")

		chat(a, old, "text=go").Refused(401, "")
		chat(a, old, strings.Repeat("0", 2<<20)).Refused(413, "")
		push(a, "NEW", "odd", "0", "X-Extra", "\xff").Refused(400, "")
		for i := range 4 {
			push(a, "NEW", fmt.Sprint(i), "0")
		}
		push(a, "NEW", "another", "00").Refused(429, "")
		checktest.Equal(t, "after other copies", shown(a, problems.Webhook), "ticket 1, ticket 1, ticket 1, ticket 3")

		chat(a, time.Now().Add(time.Hour), "text=go").Refused(401, "")
		checktest.Equal(t, "a time in the future pages", strings.HasPrefix(shown(a, problems.Webhook), "page 1,"), true)
	})
}

func TestEventsBeyondTheBoundStayMissing(t *testing.T) {
	featuretest.Run(t, shop, func(t *testing.T, s *featuretest.Site) {
		const events, limited = 4096 + 2, "webhooks.shop = { rate = '1/h', id = 'json:/id' }"
		a := s.Start("a", limited)
		order(a, `{"id":"first"}`).OK()
		for i := range events {
			order(a, fmt.Sprintf(`{"id":%d}`, i)).Refused(429, "")
		}
		a.Configure()
		order(a, `{"id":0}`).OK()
		order(a, fmt.Sprintf(`{"id":%d}`, events-1)).OK()
		checktest.Equal(t, "the problems", shown(a, problems.Webhook), fmt.Sprint("page ", events-1))
	})
}

func TestWrongIDsShow(t *testing.T) {
	for name, c := range map[string]struct {
		body    string
		headers []string
		want    string
	}{
		"a true repeat":           {`{"type":"new","id":7,"n":1}`, nil, ""},
		"another attempt":         {`{"id":7,"type":"new","n":1,"attempt":2}`, nil, ""},
		"another body":            {`{"id":7,"type":"new","n":2}`, nil, "ticket 1"},
		"another type":            {`{"id":7,"type":"paid","n":1}`, nil, "page 1"},
		"a header and a body":     {`{"id":7,"type":"new","n":2}`, []string{"X-WC-Webhook-Topic", "paid"}, "page 1"},
		"a header of a stranger":  {`{"id":7,"type":"new","n":1}`, []string{"X-Event-Type", "paid"}, "ticket 1"},
		"an event without the id": {`{"number":7}`, nil, "ticket 1"},
	} {
		for _, atOnce := range []bool{true, false} {
			featuretest.Run(t, shop, func(t *testing.T, s *featuretest.Site) {
				a := s.Start("a")
				if atOnce { // only the broker knows the repeat
					s.FailBucket(webhooks.Bucket.Name, errors.New("the store is away"))
				}
				order(a, `{"id":7,"type":"new","n":1}`).OK()
				if !atOnce {
					a.Stop()
					a = s.Start("b")
				}
				order(a, c.body, c.headers...).OK()
				checktest.Equal(t, fmt.Sprint(name, ", at once: ", atOnce), shown(a, problems.EventID), c.want)
				a.Configure("webhooks.shop.id = 'json:/event_id'")
				checktest.Equal(t, name+", after a change of id", shown(a, problems.EventID), "")
			})
		}
	}
}

func TestIDsOfKnownProvidersAreTrusted(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		chat(a, time.Now(), "text=go").OK()
		push(a, "NEW", "e", "0").OK()
		push(a, "NEW", "e", "00").OK()
		checktest.Equal(t, "another body", shown(a, problems.EventID), "note 1")
		push(a, "NEW", "e", "00", "X-GitHub-Event", "other").OK()
		checktest.Equal(t, "another type under an id that is not signed", shown(a, problems.EventID), "note 1, ticket 1")
	})
}

func TestFrozenStoreDelaysNoAnswerForLong(t *testing.T) {
	featuretest.Run(t, ownStore+hooks, func(t *testing.T, s *featuretest.Site) {
		a, thaw := s.Start("a"), make(chan struct{})
		defer close(thaw)
		s.Fail(func(c featuretest.Call) error {
			if c.Writes && strings.Contains(c.Bucket, "results") {
				<-thaw
			}
			return nil
		})
		for _, id := range []string{"e", "e", "f"} {
			began := time.Now()
			push(a, "NEW", id, "0").OK()
			if took := time.Since(began); took < time.Second && id == "f" || took >= 3*time.Second {
				t.Errorf("the answer for %s took %s, want a wait of less than 3s", id, took)
			}
		}
	})
}

func TestBrokersAreThoseOfTheWebhooksQueues(t *testing.T) {
	featuretest.Run(t, ownStore+shop, func(t *testing.T, s *featuretest.Site) {
		checktest.Equal(t, "the brokers", webhooks.Brokers(s.Start("a").Config()), []string{"b"})
	})
}

func TestRefusalAtACustomersShareIsItsOwn(t *testing.T) {
	featuretest.Run(t, shop+"plans.basic.customer.waiting = '64KiB'", func(t *testing.T, s *featuretest.Site) {
		a, padding := s.Start("a"), strings.Repeat(" ", 100_000)
		a.DeployFor("basic", "acme", "own", hosttest.Puppet(t))
		a.Configure("webhooks.shop.job = 'own'")
		a.Call("POST /v1/queues/q/pause", nil).OK()
		order(a, `{"id":1}`+padding).OK()
		order(a, `{"id":2}`+padding).Refused(503, "")
		checktest.Equal(t, "the problem", []string{shown(a, problems.Webhook), a.ProblemsOf(problems.Webhook)[0].Owner}, []string{"ticket 1", "acme"})
		a.Call("POST /v1/queues/q/resume", nil).OK()
	})
}

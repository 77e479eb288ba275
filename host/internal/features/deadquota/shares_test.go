package deadquota_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// The plan free has room for four letters by default, small for two, and large for all.
const plans = `
plans.free.customer.waiting = "1MiB"
plans.small.customer.dead = "2MiB"
plans.large = {}
admin.tokens.eve = { token = "env:EVE", roles = ["operate"], plans = ["free"], customer = "eve" }
admin.tokens.acme = { token = "env:ACME", roles = ["operate"], plans = ["free"], customer = "acme" }
`

// idle is longer than a host waits between two looks.
const idle = time.Minute

// kill makes a dead letter of nearly 1 MiB for each id.
func kill(s *featuretest.Site, h *featuretest.Host, job, ids string) {
	for id := range strings.FieldsSeq(ids) {
		m := featuretest.Message(id, "eve", "12|"+strings.Repeat("x", 900<<10))
		if m.Job = job; job != "job" {
			m.Headers = nil
		}
		h.Put(m)
		h.Ended(id)
		s.Pass(10 * time.Second) // until all hosts know that the message no longer waits
	}
}

func letters(h *featuretest.Host) string {
	var ids []string
	for after := ""; ; {
		page := featuretest.Read[api.List[drivers.DeadLetter]](h.Call("GET /v1/queues/q/dead?after="+after, nil)).Items
		if len(page) == 0 {
			return strings.Join(ids, " ")
		}
		for _, l := range page {
			ids, after = append(ids, l.ID), l.Entry
		}
	}
}

func TestCustomersOldestLettersGiveWay(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("free", "eve", "one", hosttest.Puppet(t))
		a.DeployFor("free", "eve", "two", hosttest.Puppet(t))
		a.DeployFor("free", "acme", "sync", hosttest.Puppet(t))
		b := s.Start("b")
		kill(s, a, "sync", "acme")
		kill(s, a, "job", "o1 o2 o3 o4 o5") // the operator's job, for the same customer
		kill(s, a, "one", "e1 e2 e3")
		kill(s, b, "two", "e4 e5 e6")
		checktest.Equal(t, "the letters", letters(a), "acme o1 o2 o3 o4 o5 e3 e4 e5 e6")

		const store = `{place="q",store="dead letters"} `
		dropped := 0
		for _, h := range []*featuretest.Host{a, b} {
			var n int
			checktest.Must(fmt.Sscanf(h.Scrape("guesthand_store_dropped_total" + store)[0], "guesthand_store_dropped_total"+store+"%d", &n))(t)
			dropped += n
			checktest.Equal(t, "the gauge of the operator's alert", h.Scrape("guesthand_store_losing"+store), []string{"guesthand_store_losing" + store + "0"})
		}
		checktest.Equal(t, "the drops in the metrics", dropped, 2)
		full := a.ProblemsOf(problems.Full)
		if len(full) != 1 || full[0].Owner != "eve" || full[0].Severity != problems.Ticket || full[0].Count != 2 {
			t.Errorf("the problems are %+v, want a ticket of eve for two letters", full)
		}
		for token, want := range map[string]bool{"EVE": true, "ACME": false} {
			seen := fmt.Sprint(featuretest.Read[any](a.As(token).Call("GET /v1/problems", nil)))
			checktest.Equal(t, token+" sees the problem", strings.Contains(seen, "eve has reached 4MiB of dead letters"), want)
			checktest.Equal(t, token+" sees the configuration", strings.Contains(seen, "[plans."), false)
		}
		s.Pass(fill.Lasts)
		checktest.Equal(t, "the problems later", len(a.ProblemsOf(problems.Full)), 0)
	})
}

func TestDefaultSparesTheLettersFromBeforeTheUpgrade(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		older := s.Start("a", "plans.free.customer.dead = '1GiB'")
		older.DeployFor("free", "eve", "one", hosttest.Puppet(t))
		kill(s, older, "one", "old1 old2 old3 old4 old5")
		older.Stop()
		checktest.OK(t, "deleting what no older host writes", s.Bucket(membership.Bucket).Delete(t.Context(), []byte(membership.DeadSharesKey)))

		a := s.Start("a")
		kill(s, a, "one", "e1 e2 e3")
		a.Stop()
		a = s.Start("a")
		kill(s, a, "one", "e4 e5")
		checktest.Equal(t, "the letters after a restart", letters(a), "old1 old2 old3 old4 old5 e2 e3 e4 e5")
		a.Stop()
		b := s.Start("b")
		kill(s, b, "one", "e6")
		checktest.Equal(t, "the letters with a host that has joined later", letters(b), "old1 old2 old3 old4 old5 e3 e4 e5 e6")

		b.Configure("plans.free.customer.dead = '5MiB'")
		s.Pass(idle)
		checktest.Equal(t, "the letters with an explicit bound", letters(b), "old5 e3 e4 e5 e6")
	})
}

func TestBoundFollowsAMoveAndOutlastsTheHandler(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("large", "eve", "one", hosttest.Puppet(t))
		kill(s, a, "one", "e1 e2 e3 e4 e5")
		checktest.Equal(t, "the letters in the large plan", letters(a), "e1 e2 e3 e4 e5")
		a.Call("PUT /v1/customers/eve/plans/small", nil).OK()
		s.Pass(idle)
		checktest.Equal(t, "the letters in the small plan", letters(a), "e4 e5")

		a.Call("DELETE /v1/handlers/one", nil).OK()
		a.Stop()
		b := s.Start("b")
		b.DeployFor("small", "eve", "two", hosttest.Puppet(t))
		kill(s, b, "two", "e6")
		checktest.Equal(t, "the letters with those of a removed handler", letters(b), "e5 e6")
	})
}

func TestDefaultWaitsForTheStore(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		s.Fail(func(c featuretest.Call) error {
			if string(c.Key) == membership.DeadSharesKey {
				return errors.New("the store is away")
			}
			return nil
		})
		a := s.Start("a")
		a.DeployFor("free", "eve", "one", hosttest.Puppet(t))
		a.DeployFor("small", "acme", "sync", hosttest.Puppet(t))
		kill(s, a, "one", "e1 e2 e3 e4 e5")
		kill(s, a, "sync", "a1 a2 a3")
		checktest.Equal(t, "the letters without the store", letters(a), "e1 e2 e3 e4 e5 a2 a3")
		s.Fail(nil)
		s.Pass(2 * idle)
		checktest.Equal(t, "the letters with it", letters(a), "e2 e3 e4 e5 a2 a3")
	})
}

package featuretest_test

import (
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestTwoHostsShareTheBroker(t *testing.T) {
	featuretest.Run(t, "queues.q.retry.delay = '5m'", func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		began := time.Now()
		a.Put(featuretest.Message("m", "acme", "trap|0"))
		row := b.Ended("m")
		checktest.Equal(t, "the last run", []any{row.Outcome, row.Attempt, row.Customer}, []any{"success", 2, "acme"})
		checktest.Between(t, "the time until the end", time.Since(began), 4*time.Minute, 7*time.Minute)
		var names []string
		for _, h := range featuretest.Read[host.Gathered[host.HostStatus]](a.Call("GET /v1/hosts", nil)).Items {
			names = append(names, h.Worker)
		}
		checktest.Equal(t, "the hosts", names, []string{"a", "b"})
	})
}

func TestTokensAndFaults(t *testing.T) {
	featuretest.Run(t, "admin.tokens.shop = { token = 'env:SHOP', roles = ['send'] }", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		const pause = "POST /v1/customers/acme/pause"
		a.As("SHOP").Call(pause, nil).Refused(http.StatusForbidden, "shop")
		s.Fail(func(c featuretest.Call) error {
			if c.Host == "a" && c.Writes {
				return errors.New("the broker is full")
			}
			return nil
		})
		if got := a.Call(pause, nil); !strings.Contains(got.Body, "the broker is full") {
			t.Errorf("a pause on a full broker = %d %s", got.Status, got.Body)
		}
		s.Fail(nil)
		a.Call(pause, nil).OK()
	})
}

func TestRestartKeepsTheDataDirectory(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(featuretest.Message("m", "", "0"))
		a.Ended("m")
		a.Stop()
		checktest.Equal(t, "the queues of a command", len(checktest.Must(s.Command("a").Queues(t.Context()))(t)), 1)
		checktest.Equal(t, "the runs after a restart", len(checktest.Must(s.Start("a").Runs(t.Context(), ledger.Filter{}))(t)), 1)
	})
}

func TestARefusalArrivesAlthoughTheBodyWasNotRead(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for range 200 {
			a.Form("POST /v1/handlers/new/versions?unknown=1", "module", strings.Repeat("x", 64<<10)).Refused(http.StatusBadRequest, "unknown")
		}
	})
}

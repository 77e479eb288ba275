package customers_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// listed returns a list with entries such as "acme [sync] paused waits dead=1 runs=2".
func listed(c featuretest.Client, query string) string {
	all := featuretest.Read[customers.Listing](c.Call("GET /v1/customers"+query, nil))
	var lines []string
	for _, one := range all.Items {
		line := fmt.Sprint(one.Customer, " ", one.Handlers)
		if !one.Paused.IsZero() {
			line += " paused"
		}
		if one.WaitingBytes > 0 {
			line += " waits"
		}
		lines = append(lines, fmt.Sprintf("%s dead=%d runs=%d", line, one.Dead, one.Runs))
	}
	if all.More > 0 {
		lines = append(lines, fmt.Sprint(all.More, " more"))
	}
	return strings.Join(append(lines, all.Silent...), ", ")
}

func TestListShowsEachTokenItsCustomers(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("a delayed message stays")
		a := s.Start("a")
		checktest.Equal(t, "an empty list", strings.TrimSpace(a.Call("GET /v1/customers", nil).Body), `{"items":[]}`)
		s.ship(a, "acme-a", "basic", "acme")
		s.ship(a, "acme-b", "pro", "acme")
		s.ship(a, "acme-removed", "basic", "acme")
		a.Call("DELETE /v1/handlers/acme-removed", nil).OK()
		s.ship(a, "eve-a", "basic", "eve")
		s.run(a, effect("1", "acme-a", "", die("")), effect("2", "acme-b", "", die("")), effect("3", "acme-a", ""),
			featuretest.Message("4", "globex", dies), featuretest.Message("5", "", dies))
		a.Put(later(effect("6", "eve-a", "", put("k", "v"))))
		a.Call("POST /v1/customers/idle/pause", nil).OK()
		a.Call("POST /v1/customers/eve/pause", nil).OK()
		a.As("TEAM").Call("POST /v1/customers/teams/pause", nil).OK()
		featuretest.Of[usage.Usage](a).Meter.Outside(&config.Handler{Job: "eve-a", Customer: "eve"}, time.Second)
		s.Pass(15 * time.Second)

		const acme, basic = "acme [acme-a acme-b] dead=2 runs=3", "acme [acme-a] dead=1 runs=2"
		const eve, globex = "eve [eve-a] paused waits dead=0 runs=0", "globex [] dead=1 runs=1"
		const idle, teams = "idle [] paused dead=0 runs=0", "teams [] paused dead=0 runs=0"
		all := []string{acme, eve, globex, idle, teams}
		for _, c := range []struct {
			token, query string
			want         []string
		}{
			{"READER", "", all},
			{"READER", "?limit=5", all},
			{"READER", "?limit=2", []string{acme, eve, "3 more"}},
			{"READER", "?customer=globex", []string{globex}},
			{"READER", "?job=acme-b", []string{acme}},
			{"BACKEND", "", []string{basic, eve}},
			{"ACME", "", []string{basic}},
			{"TEAM", "", []string{globex, teams}},
		} {
			checktest.Equal(t, "the list"+c.query+" for "+c.token, listed(a.As(c.token), c.query), strings.Join(c.want, ", "))
		}
		got := featuretest.Read[customers.Listing](a.As("BACKEND").Call("GET /v1/customers?customer=eve", nil))
		checktest.Between(t, "the processor time of starts", time.Duration(got.Items[0].CPUMS)*time.Millisecond, time.Second, time.Minute)
	})
}

func TestListNamesASilentHost(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.Start("b")
		s.Pass(3 * time.Second)
		s.cutOff("b")
		checktest.Equal(t, "the list", listed(a.Client, ""), "b")
		checktest.Equal(t, "the list of a limited token", listed(a.As("TEAM"), ""), api.HiddenReasons)
	})
}

func TestReplayTakesOnlyTheCustomersLetters(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("the replayed messages stay in their queues")
		a := s.Start("a")
		s.run(a, featuretest.Message("acme-1", "acme", dies), featuretest.Message("eve-1", "eve", dies),
			featuretest.Message("nobody", "", dies),
			effect("acme-2", "effects", "acme", die("")), featuretest.Message("acme-3", "acme", dies))
		checktest.Must(a.Send(t.Context(), "other", []drivers.Message{featuretest.Message("acme-4", "acme", dies)}))(t)
		s.Pass(time.Second)
		for _, queue := range []string{"q", "other"} {
			checktest.OK(t, "pausing", a.Pause(t.Context(), worker.Pause{Queue: queue}))
		}
		for _, c := range []struct {
			token    string
			replayed int
			left     string
		}{{"TEAM", 2, "eve-1 nobody acme-2, acme-4"}, {"ADMIN", 2, "eve-1 nobody, "}, {"ADMIN", 0, "eve-1 nobody, "}} {
			got := featuretest.Read[customers.Replayed](a.As(c.token).Call("POST /v1/customers/acme/replay", nil))
			checktest.Equal(t, "the answer to "+c.token, got, customers.Replayed{Customer: "acme", Replayed: c.replayed})
			checktest.Equal(t, "the dead letters after that", s.dead(a, "q")+", "+s.dead(a, "other"), c.left)
		}
		checktest.Equal(t, "the waiting messages", s.depth(), 3)
		contains(t, "the log", a.Log.String(), "total=2", true)
	})
}

func TestWrongRequestsChangeNothing(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.ship(a, "acme-a", "basic", "acme")
		s.ship(a, "eve-a", "basic", "eve")
		s.ship(a, "globex-a", "pro", "globex")
		longest := strings.Repeat("x", drivers.MaxName)
		for _, c := range []struct {
			token, request string
			status         int
			text           string
		}{
			{"ACME", "GET /v1/customers?customer=eve", http.StatusForbidden, "the customer"},
			{"ACME", "GET /v1/customers/eve", http.StatusForbidden, "the customer"},
			{"ACME", "DELETE /v1/customers/eve", http.StatusForbidden, "the customer"},
			{"ACME", "POST /v1/customers/eve/pause", http.StatusForbidden, "the customer"},
			{"ACME", "POST /v1/customers/eve/replay", http.StatusForbidden, "the customer"},
			{"READER", "GET /v1/customers/eve", http.StatusForbidden, "operate"},
			{"READER", "DELETE /v1/customers/eve", http.StatusForbidden, "operate"},
			{"READER", "POST /v1/customers/eve/pause", http.StatusForbidden, "operate"},
			{"READER", "POST /v1/customers/eve/resume", http.StatusForbidden, "operate"},
			{"READER", "POST /v1/customers/eve/replay", http.StatusForbidden, "operate"},
			{"SUPPORT", "DELETE /v1/customers/eve", http.StatusForbidden, "erasing eve removes its handlers, which needs the role deploy"},
			{"BACKEND", "DELETE /v1/customers/nobody", http.StatusNotFound, "token backend reaches no handler of a customer"},
			{"BACKEND", "DELETE /v1/customers/globex", http.StatusNotFound, "token backend reaches no handler of a customer"},
			{"BACKEND", "DELETE /v1/customers/acme?job=acme-a", http.StatusBadRequest, "this route takes no query"},
			{"ADMIN", "DELETE /v1/customers/acme?%zz", http.StatusBadRequest, "the query cannot be read"},
			{"ADMIN", "DELETE /v1/customers/%ff", http.StatusBadRequest, "the name of a customer is UTF-8"},
			{"ADMIN", "DELETE /v1/customers/x" + longest, http.StatusBadRequest, "the name of a customer is UTF-8"},
			{"ADMIN", "GET /v1/customers?queue=q", http.StatusBadRequest, "this route takes customer, job, limit"},
			{"ADMIN", "GET /v1/customers?limit=0", http.StatusBadRequest, "is not a positive number"},
		} {
			a.As(c.token).Call(c.request, nil).Refused(c.status, c.text)
		}
		a.Call("GET /v1/customers/"+longest, nil).OK()
		checktest.Equal(t, "the list", listed(a.Client, ""),
			"acme [acme-a] dead=0 runs=0, eve [eve-a] dead=0 runs=0, globex [globex-a] dead=0 runs=0")
	})
}

// An erasure takes a second, so two of them show whether they have waited for each other.
func TestNarrowTokensTakeTurns(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		for token, minimum := range map[string]time.Duration{"TEAM": 2 * time.Second, "ADMIN": time.Second} {
			began, statuses := time.Now(), make(chan int)
			for _, customer := range []string{"acme", "eve"} {
				go func() { statuses <- a.As(token).Call("DELETE /v1/customers/"+customer, nil).Status }()
			}
			checktest.Equal(t, "the answers", []int{<-statuses, <-statuses}, []int{http.StatusOK, http.StatusOK})
			checktest.Between(t, "the time of two erasures by "+token, time.Since(began), minimum, minimum+900*time.Millisecond)
		}
	})
}

func TestRemoteEscapesNames(t *testing.T) {
	var got []string
	r := customers.Remote{Do: func(_ context.Context, method, path string, _, _ any) error {
		got = append(got, method+" "+path)
		return nil
	}}
	checktest.Must(r.List(t.Context(), "a&b", "sync"))(t)
	checktest.OK(t, "Customer", r.Customer(t.Context(), http.MethodPost, "../a", "/pause", nil))
	checktest.OK(t, "Handler", r.Handler(t.Context(), http.MethodDelete, "a.b", "/value", url.Values{"key": {"k/1"}}, nil))
	checktest.Equal(t, "the requests", got, []string{"GET /v1/customers?customer=a%26b&job=sync", "POST /v1/customers/%2E%2E%2Fa/pause",
		"DELETE /v1/handlers/a%2Eb/value?key=k%2F1"})
}

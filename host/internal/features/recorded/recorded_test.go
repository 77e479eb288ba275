package recorded_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features/recorded"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

const (
	route    = "GET /v1/handlers/job/records"
	settings = `
handlers.job.record = { share = 1 }
queues.r = { broker = "b", retry = {} }
plans.basic = {}
admin.tokens.team = { token = "env:TEAM", roles = ["deploy", "inspect"], queues = ["q/job"] }
admin.tokens.elsewhere = { token = "env:ELSEWHERE", roles = ["deploy", "inspect"], queues = ["r/job", "q/effects"] }
admin.tokens.other = { token = "env:OTHER", roles = ["deploy", "inspect"], queues = ["q/effects"] }
admin.tokens.ci = { token = "env:CI", roles = ["deploy", "read"] }
admin.tokens.support = { token = "env:SUPPORT", roles = ["operate"] }
admin.tokens.acme = { token = "env:ACME", roles = ["deploy", "inspect"], plans = ["basic"], customer = "acme" }
`
)

// record lets a host record runs of 400 KB each, so that a few fill a page.
func record(s *featuretest.Site, h *featuretest.Host, ids ...string) {
	for _, id := range ids {
		h.Put(drivers.Message{ID: id, Job: "job", Payload: []byte("0 " + strings.Repeat(" ", 400_000))})
		h.Ended(id)
	}
	s.Pass(time.Second)
}

// read returns the ids of the messages on all pages. between is called after each page.
func read(t *testing.T, c featuretest.Client, query string, between func()) (ids, silent []string) {
	for page := (recorded.Records{}); ; between() {
		page = featuretest.Read[recorded.Records](c.Call(route+"?"+query+"&after="+page.Next, nil))
		for _, item := range page.Items {
			var run struct{ ID string }
			checktest.OK(t, "reading a run", json.Unmarshal(item, &run))
			ids = append(ids, run.ID)
		}
		if silent = append(silent, page.Silent...); page.Next == "" {
			return slices.Sorted(slices.Values(ids)), silent
		}
	}
}

func TestRecordsOfAllHosts(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		record(s, a, "a1", "a2", "a3")
		a.Stop()
		b := s.Start("b")
		record(s, b, "b1", "b2", "b3", "b4", "b5")
		a = s.Start("a")
		all := "a1 a2 a3 b1 b2 b3 b4 b5"
		for _, tt := range []struct{ token, query, want string }{
			{"TEAM", "", all}, {"ADMIN", "brief=true", all}, {"TEAM", "run=b4", "b4"}, {"ELSEWHERE", "", ""},
		} {
			ids, silent := read(t, a.As(tt.token), tt.query, func() {})
			checktest.Equal(t, tt.token+" "+tt.query, fmt.Sprint(strings.Join(ids, " "), silent), tt.want+"[]")
		}
		ids, silent := read(t, a.As("TEAM"), "", b.Stop)
		checktest.Equal(t, "after a host has stopped", fmt.Sprint(len(ids) < 8, silent), "true [b]")
	})
}

func TestRecordsNeedBothRights(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		h := s.Start("a")
		for token, why := range map[string]string{"OTHER": "is limited to q/effects", "CI": "inspect or operate", "SUPPORT": "role deploy",
			"ACME": "limited to plans"} {
			h.As(token).Call(route, nil).Refused(http.StatusForbidden, why)
		}
		h.Call("GET /v1/handlers/..%2F../records", nil).Refused(http.StatusBadRequest, "no job can have the name")
		h.Call(route+"?after=x", nil).Refused(http.StatusBadRequest, "after is not")
	})
}

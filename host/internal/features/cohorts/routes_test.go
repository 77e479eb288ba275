package cohorts_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

const settings = `
queues.other.broker = "b"
handlers.job = { payload = "1KiB", timeout = "1h" }
[admin.tokens]
shop = { token = "env:SHOP", roles = ["send", "operate"], queues = ["q"] }
one = { token = "env:ONE", roles = ["send", "operate"], queues = ["q/job"] }
reader = { token = "env:READER", roles = ["read"] }
sender = { token = "env:SENDER", roles = ["send"] }
inspector = { token = "env:INSPECTOR", roles = ["inspect"] }
`

var errDown = errors.New("the store is down")

func open(c featuretest.Client, r cohorts.OpenRequest) cohort.Status {
	return featuretest.Read[cohort.Status](c.Call("POST /v1/cohorts", r))
}

// members returns a request with a message for each payload of the handler "job".
func members(payloads ...string) (r cohorts.AddRequest) {
	for _, payload := range payloads {
		r.Messages = append(r.Messages, api.Message{Job: "job", Payload: []byte(payload)})
	}
	return r
}

func add(c featuretest.Client, id string, r cohorts.AddRequest) cohort.Added {
	return featuretest.Read[cohort.Added](c.Call("POST /v1/cohorts/"+id+"/messages", r))
}

// summary has the state and the counts: total, waiting, succeeded, dead and cancelled.
func summary(a featuretest.Answer) string {
	c := featuretest.Read[cohort.Status](a)
	return fmt.Sprint(c.State, " ", c.Counts)
}

func listed(c featuretest.Client) (names []string) {
	for _, one := range featuretest.Read[api.List[cohort.Status]](c.Call("GET /v1/cohorts", nil)).Items {
		names = append(names, one.Name)
	}
	return names
}

func TestLifeOfACohort(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		request := cohorts.OpenRequest{Queue: "q", Name: "import", Key: "k", Timeout: "2h",
			Then: &api.Message{Job: "job", Payload: []byte("headers")}}
		c := open(a.Client, request)
		path := "/v1/cohorts/" + c.ID
		checktest.Equal(t, "the new cohort", []any{c.Name, c.State, c.Queue, c.Then, c.Hold, c.Deadline.Sub(c.Opened)},
			[]any{"import", "open", "q", "job", false, 2 * time.Hour})
		checktest.Equal(t, "the id for the same key", open(b.Client, request).ID, c.ID)

		first, second := members("0", "12;why"), members("0")
		first.Key, second.Queue = "first", "other"
		checktest.Equal(t, "the first addition", add(a.Client, c.ID, first), cohort.Added{Count: 2})
		checktest.Equal(t, "its repeat", add(b.Client, c.ID, first), cohort.Added{Count: 2, Duplicate: true})
		for n := 2; n < 4; n++ {
			checktest.Equal(t, "an addition without a key", add(b.Client, c.ID, second), cohort.Added{First: n, Count: 1})
		}
		s.Pass(5 * time.Second)
		got := featuretest.Read[cohort.Status](b.Call("GET "+path, nil))
		checktest.Equal(t, "the open cohort", fmt.Sprint(got.State, got.Counts, slices.Sorted(slices.Values(got.Queues))),
			"open{4 0 3 1 0} [other q]")
		featuretest.Read[cohort.Status](a.Call("POST "+path+"/seal", nil))
		s.Pass(5 * time.Second)
		got = featuretest.Read[cohort.Status](b.Call("GET "+path, nil))
		if result := string(b.Ended(got.ClosingID).Result); !strings.Contains(result, `"state":"done","total":4`) {
			t.Errorf("the closing message has the headers %q, want the summary", result)
		}
		a.Call("POST "+path+"/messages", `{"mesages":[]}`).Refused(http.StatusBadRequest, "unknown field")
		a.Call("POST "+path+"/messages", second).Refused(http.StatusConflict,
			"only its members can add to it; no message of this request was sent")
		a.Call("POST "+path+"/cancel", nil).Refused(http.StatusConflict, `"sealed"`)
		checktest.Equal(t, "the deleted cohort", summary(a.Call("DELETE "+path, nil)), "done {4 0 3 1 0}")
		checktest.Equal(t, "the cohorts that are left", listed(a.Client), nil)
		for _, request := range []string{"GET " + path, "GET " + path + "/members", "POST " + path + "/seal", "DELETE " + path} {
			a.Call(request, nil).Refused(http.StatusNotFound, "there is no cohort")
		}
		a.Call("POST "+path+"/messages", second).Refused(http.StatusNotFound, "there is no cohort")
	})
}

func TestWrongRequestsChangeNothing(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		large := base64.StdEncoding.EncodeToString(make([]byte, 1025))
		for _, tc := range []struct {
			body   string
			status int
			text   string
		}{
			{`{"queue":"q","nme":"x"}`, 400, "unknown field"},
			{`{}`, 400, "a cohort needs a queue"},
			{`{"queue":"q","then":{}}`, 400, "its closing message a job"},
			{`{"queue":"absent"}`, 404, "absent"},
			{`{"queue":"q","timeout":"soon"}`, 400, "is not a positive duration"},
			{`{"queue":"q","timeout":"0s"}`, 400, "is not a positive duration"},
			{`{"queue":"q","timeout":"366d"}`, 400, "at most 365 days"},
			{`{"queue":"q","then":{"job":"job","id":"mine"}}`, 400, "gets its id from its cohort"},
			{`{"queue":"q","then":{"job":"job","headers":{"Guesthand-Parent":["x"]}}}`, 400, "not one that a producer can set"},
			{`{"queue":"q","then":{"job":"job","payload_base64":"` + large + `"}}`, 413, "message 1 of 1: payload of 1025 bytes"},
		} {
			a.Call("POST /v1/cohorts", tc.body).Refused(tc.status, tc.text)
		}
		checktest.Equal(t, "the cohorts", listed(a.Client), nil)

		path := "/v1/cohorts/" + open(a.Client, cohorts.OpenRequest{Queue: "q"}).ID
		const fine = `{"messages":[{"job":"job"},{"job":"job",`
		a.Call("POST "+path+"/messages", `{"messages":[]}`).Refused(400, "the request has 0 messages")
		a.Call("POST "+path+"/messages", fine+`"payload_base64":"`+large+`"}]}`).Refused(413, "message 2 of 2: payload of 1025 bytes")
		a.Call("POST "+path+"/messages", fine+`"headers":{"Guesthand-Cohort":["x"]}}]}`).Refused(400, "message 2 of 2: ")
		a.Call("POST "+path+"/messages", `{"queue":"absent","messages":[{"job":"job"}]}`).Refused(404, "absent")
		a.Call("GET "+path+"/members?from=x", nil).Refused(400, "is not the number of a member")
		a.Call("GET "+path+"/members?limit=x", nil).Refused(400, "limit")
		a.Call("GET "+path+"/members?state=x", nil).Refused(400, "their state is waiting")
		checktest.Equal(t, "the cohort", summary(a.Call("GET "+path, nil)), "open {0 0 0 0 0}")
	})
}

func TestLimitedTokenNeedsAllQueuesOfACohort(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		shop, inOther := a.As("SHOP"), members("0")
		inOther.Queue = "other"
		own := open(shop, cohorts.OpenRequest{Queue: "q", Name: "own"})
		s.Pass(time.Second)
		mixed := open(shop, cohorts.OpenRequest{Queue: "q", Name: "mixed", Key: "k"})
		s.Pass(time.Second)
		foreign := open(a.Client, cohorts.OpenRequest{Queue: "other", Name: "foreign", Key: "k"})
		add(shop, own.ID, members("0"))
		add(a.Client, mixed.ID, inOther)

		shop.Call("POST /v1/cohorts", `{"queue":"other"}`).Refused(403, `the whole queue \"other\"`)
		a.As("ONE").Call("POST /v1/cohorts", `{"queue":"q"}`).Refused(403, `the whole queue \"q\"`)
		shop.Call("POST /v1/cohorts", `{"queue":"q","key":"k"}`).Refused(403, "all the queues of a cohort")
		shop.Call("POST /v1/cohorts/"+own.ID+"/messages", inOther).Refused(403, `the whole queue \"other\"`)
		for _, id := range []string{mixed.ID, foreign.ID} {
			for _, route := range []string{"GET %s", "GET %s/members", "POST %s/seal", "POST %s/cancel", "DELETE %s"} {
				shop.Call(fmt.Sprintf(route, "/v1/cohorts/"+id), nil).Refused(403, "all the queues of a cohort")
			}
			shop.Call("POST /v1/cohorts/"+id+"/messages", members("0")).Refused(403, "all the queues of a cohort")
		}
		checktest.Equal(t, "the token's list", listed(shop), []string{"own"})
		checktest.Equal(t, "the whole list", listed(a.Client), []string{"foreign", "mixed", "own"})
		checktest.Equal(t, "the cohort of the other queue", summary(a.Call("GET /v1/cohorts/"+foreign.ID, nil)), "open {0 0 0 0 0}")

		all := &ledger.Links{Cohort: own.ID, Closes: own.ID, Opened: []string{mixed.ID, own.ID, cohort.ID("unknown"), foreign.ID}}
		show := cohorts.Feature.Links(t.Context(), a.Host, api.Caller{Places: []string{"q"}})
		var seen, hidden ledger.Links
		show(all, &seen)
		checktest.Equal(t, "the links to its own cohort", seen, ledger.Links{Cohort: own.ID, Closes: own.ID, Opened: []string{own.ID}})
		checktest.Equal(t, "the first of all links", all.Opened[0], mixed.ID)
		show(&ledger.Links{Cohort: mixed.ID, Closes: foreign.ID}, &hidden)
		checktest.Equal(t, "the links to other cohorts", hidden, ledger.Links{})
	})
}

func TestRolesOfTheRoutes(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for route, allowed := range map[string]string{"GET %s": "READER SENDER", "GET %s/members": "READER SENDER",
			"POST %s/seal":   "SENDER",
			"POST %s/cancel": "SENDER", "DELETE %s": ""} {
			for _, token := range []string{"READER", "SENDER"} {
				status := a.As(token).Call(fmt.Sprintf(route, "/v1/cohorts/"+cohort.ID("unknown")), nil).Status
				checktest.Equal(t, token+" may call "+route, status != http.StatusForbidden, strings.Contains(allowed, token))
			}
		}
	})
}

func TestMembersWithTheirResults(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		id, r := open(a.Client, cohorts.OpenRequest{Queue: "q"}).ID, members("headers", "12;first line\nsecond line")
		binary := []byte(hosttest.Op('s', "absent job", 0, "")) // its result is a negative code
		r.Messages = append(r.Messages, api.Message{Job: "effects"}, api.Message{Job: "effects", Payload: binary})
		add(a.Client, id, r)
		s.Pass(5 * time.Second)
		list := func(token, query string) cohort.Members {
			return featuretest.Read[cohort.Members](a.As(token).Call("GET /v1/cohorts/"+id+"/members?"+query, nil))
		}
		for token, redacted := range map[string]bool{"READER": true, "SENDER": false, "INSPECTOR": false} {
			all := list(token, "").Items
			checktest.Equal(t, "what is redacted for "+token,
				[]bool{all[0].Result == api.Redacted, all[2].Result != "", all[3].Result == api.Redacted, all[3].Binary == nil},
				[]bool{redacted, false, redacted, redacted})
		}
		dead := list("READER", "state=dead").Items
		if len(dead) != 1 || dead[0].ID != id+".1" || dead[0].Summary == "" || strings.Contains(dead[0].Summary, "\n") {
			t.Errorf("the dead members are %+v, want the second one with its error in one line", dead)
		}
		page := list("READER", "from=1&limit=2")
		checktest.Equal(t, "a page", []int{len(page.Items), page.Items[0].Number, page.Next}, []int{2, 1, 3})
	})
}

// onlyService is the host of another program, which cannot delete.
type onlyService struct{ cohorts.Service }

func TestHostsOfOtherPrograms(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		id := open(a.Client, cohorts.OpenRequest{Queue: "q"}).ID
		for _, route := range cohorts.Feature.Routes {
			r := &api.Request{Request: httptest.NewRequest(http.MethodPost, "/", strings.NewReader("{}"))}
			r.SetPathValue("id", id)
			want := "this program has no cohorts"
			if route.Operation.ID == "deleteCohort" {
				r.Host, want = onlyService{a}, "this program cannot delete cohorts"
			}
			_, err := route.Handle(r)
			checktest.Equal(t, "the error of "+route.Pattern, fmt.Sprint(errors.Is(err, drivers.ErrUnsupported), err), "true "+want)
		}
	})
}

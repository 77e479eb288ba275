package drafts_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

const (
	try   = "POST /v1/handlers/new/try"
	plans = `
queues.a = { broker = "b", handler = "job" }
queues.r.broker = "b"
admin.tokens.acme = { token = "env:ACME", roles = ["deploy"], plans = ["basic"], customer = "acme", queues = ["r/*"] }
[plans.basic]
payload = "1KiB"
timeout = "10s"
kv = { max_keys = 10 }
send = ["q"]
http.allow = ["*"]
`
)

// draft tries a module as a new handler of the customer acme.
func draft(t *testing.T, c featuretest.Client, m drafts.Message, sidecar string, module []byte) featuretest.Answer {
	message := checktest.Must(json.Marshal(m))(t)
	return c.Form(try+"?plan=basic&customer=acme", "message", string(message), "sidecar", sidecar, "module", string(module))
}

func TestReportOfADraft(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a, puppet := s.Start("a"), hosttest.Puppet(t)
		report := func(m drafts.Message) drafts.Report {
			return featuretest.Read[drafts.Report](draft(t, a.Client, m, "", puppet))
		}
		got := report(drafts.Message{Text: "10 2500;busy"})
		got.CPUMS, got.DurationMS = 0, 0
		checktest.Equal(t, "the report", got, drafts.Report{Outcome: "retry-after", Cause: "returned", Error: "busy", DelayMS: 2500, Result: "attempt 1",
			Digest: fmt.Sprintf("%x", sha256.Sum256(puppet)), Log: []drafts.LogLine{}, Requests: []drafts.Request{}, Sends: []standin.Send{}})
		if log := a.Log.String(); !strings.Contains(log, "customer=acme digest="+got.Digest+" outcome=retry-after") {
			t.Errorf("the audit lacks the draft:\n%s", log)
		}

		got = report(drafts.Message{Payload: []byte("hang")})
		checktest.Equal(t, "a draft that hangs", []any{got.Cause, got.DurationMS, got.Log},
			[]any{"timeout", 10000.0, []drafts.LogLine{{Level: "warn", Text: "puppet hangs"}}})
		got = report(drafts.Message{Text: "headers", Headers: drivers.Header{"Colour": {"red"}}})
		if !strings.Contains(got.Result, "Colour=red") || !strings.Contains(got.Result, "Customer=acme") {
			t.Errorf("the draft has got the headers %q", got.Result)
		}
		a.Call("GET /v1/handlers/new/versions", nil).Refused(http.StatusNotFound, "")
	})
}

func TestADraftChangesNothing(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a, effects := s.Start("a"), hosttest.Effects(t)
		a.Form("POST /v1/handlers/new/versions?plan=basic&customer=acme", "module", string(effects)).OK()
		run := func(id, ops string) string {
			a.Put(drivers.Message{ID: id, Job: "new", Payload: []byte(ops)})
			return string(a.Ended(id).Result)
		}
		run("put", hosttest.Op('p', "k", 0, "old"))
		ops := hosttest.Op('g', "k", 0, "") + hosttest.Op('p', "k", 0, "new") + hosttest.Op('g', "k", 0, "") +
			hosttest.Op('s', "q new", 0, "next") + hosttest.Op('s', "q job", 0, "")
		got := featuretest.Read[drafts.Report](draft(t, a.Client, drafts.Message{Payload: []byte(ops)}, "", effects))
		result := checktest.Must(base64.StdEncoding.DecodeString(got.ResultBase64))(t)
		checktest.Equal(t, "the result as text", got.Result, "")
		checktest.Equal(t, "the values", string(result[:18]), "\x03\x00\x00\x00old\x00\x00\x00\x00\x03\x00\x00\x00new")
		if codes := hosttest.Results(result[18:]); codes[0] != 0 || codes[1] >= 0 || len(got.Sends) != 1 || got.Sends[0].Payload != "next" {
			t.Errorf("the sends to the customer's job and to another gave %v and %+v, want only the first", codes, got.Sends)
		}
		s.Pass(time.Minute)
		checktest.Equal(t, "the stored value", run("get", hosttest.Op('g', "k", 0, ""))[4:], "old")
		checktest.Equal(t, "the runs", len(checktest.Must(a.Runs(t.Context(), ledger.Filter{}))(t)), 2)
	})
}

func TestAnswersStandInForAllowedServers(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		ask := func(sidecar, url string) []drafts.Request {
			m := fmt.Sprintf(`{"payload_base64":%q,"http":[{"url":"example/","status":201}]}`,
				base64.StdEncoding.EncodeToString([]byte(hosttest.Asking(1, "PUT "+url, "", ""))))
			got := a.Form(try+"?plan=basic", "message", m, "sidecar", sidecar, "module", string(hosttest.HTTP(t)))
			return featuretest.Read[drafts.Report](got).Requests
		}
		const allowed = "http.allow = ['https://api.example']"
		checktest.Equal(t, "the requests", ask(allowed, "https://api.example/a"), []drafts.Request{{Method: "PUT", URL: "https://api.example/a", Status: 201}})
		if got := ask(allowed, "https://other.example/a"); len(got) != 1 || got[0].Status != 0 || !strings.Contains(got[0].Error, "http.allow") {
			t.Errorf("a request to another server gave %+v", got)
		}
	})
}

func TestDraftsThatCannotRun(t *testing.T) {
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a, puppet := s.Start("a"), hosttest.Puppet(t)
		for message, want := range map[string]string{
			`{"body":"0"}`: "the part message",
			`{"payload":"0","payload_base64":"MA=="}`:          "either payload or payload_base64",
			`{"http":[{"sent":"x"}]}`:                          "cannot have sent",
			`{"http":[{"error":"no such error"}]}`:             "http: ",
			`{"http":[` + strings.Repeat("{},", 1000) + `{}]}`: "http may have 1000 answers",
			`{"queue":"a"}`:                                    "runs in no such queue",
			`{"queue":"none"}`:                                 "runs in no such queue",
			`{"headers":{"Guesthand-Replays":["9"]}}`:          "not one that a producer can set",
		} {
			a.Form(try+"?plan=basic", "message", message, "module", string(puppet)).Refused(http.StatusBadRequest, want)
		}
		a.Form(try+"?canary=10", "module", string(puppet)).Refused(http.StatusBadRequest, "takes only plan, customer")
		a.Form(try, "module", string(puppet)).Refused(http.StatusUnprocessableEntity, "not a handler of a plan")
		draft(t, a.Client, drafts.Message{}, "", []byte("no module")).Refused(http.StatusUnprocessableEntity, "the host refuses the draft")
		draft(t, a.Client, drafts.Message{Text: strings.Repeat("0", 1024)}, "", puppet).OK()
		draft(t, a.Client, drafts.Message{Text: strings.Repeat("0", 1025)}, "", puppet).Refused(http.StatusRequestEntityTooLarge, "takes 1KiB")

		draft(t, a.As("ACME"), drafts.Message{Queue: "q", Text: "0"}, "", puppet).Refused(http.StatusBadRequest, "that the token reaches")
		draft(t, a.As("ACME"), drafts.Message{Text: "0"}, "", puppet).OK()
		a.Call("POST /v1/customers/acme/pause", nil).OK()
		draft(t, a.Client, drafts.Message{Text: "0"}, "", puppet).Refused(http.StatusConflict, "the customer acme is paused")
	})
}

func TestADraftKeepsToTheLimitsOfItsCustomer(t *testing.T) {
	featuretest.Run(t, plans+"customer.limits = [{ running = 1 }]", func(t *testing.T, s *featuretest.Site) {
		a, puppet := s.Start("a"), hosttest.Puppet(t)
		a.Form("POST /v1/handlers/busy/versions?plan=basic&customer=acme", "module", string(puppet)).OK()
		a.Put(drivers.Message{ID: "m", Job: "busy", Payload: []byte("sleep 8000")})
		s.Pass(time.Second)
		draft(t, a.Client, drafts.Message{Text: "0"}, "", puppet).Refused(http.StatusTooManyRequests, "a limit of acme has no room")
		a.Ended("m")
		for range 2 { // the first gives its place back
			draft(t, a.Client, drafts.Message{Text: "0"}, "", puppet).OK()
		}
	})
}

func TestAFailingStoreIsNoSpentBudget(t *testing.T) {
	featuretest.Run(t, plans+`customer.limits = [{ cpu = "1h/h" }]`, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		s.FailBucket("guesthand.limits", errors.New("the store is away"))
		draft(t, a.Client, drafts.Message{Text: "0"}, "", hosttest.Puppet(t)).Refused(http.StatusBadGateway, "the store does not say")
	})
}

func TestSlowDraftsOfOnePlanLeaveRoomForAnother(t *testing.T) {
	featuretest.Run(t, plans+"[plans.paid]", func(t *testing.T, s *featuretest.Site) {
		a, puppet := s.Start("a"), string(hosttest.Puppet(t))
		run := func(plan string, customer int, payload string) featuretest.Answer {
			return a.Form(fmt.Sprintf("%s?plan=%s&customer=c%d", try, plan, customer), "message", `{"payload":"`+payload+`"}`, "module", puppet)
		}
		var slow sync.WaitGroup
		defer slow.Wait()
		for i := range 8 {
			slow.Go(func() { run("basic", i, "hang") })
		}
		s.Pass(time.Second)
		run("basic", 8, "0").Refused(http.StatusTooManyRequests, "the customers of the plan basic")
		run("paid", 9, "0").OK()
	})
}

func TestAPlanBoundsTheModuleOfADraft(t *testing.T) {
	featuretest.Run(t, plans+`max_module = "64KiB"`, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		draft(t, a.As("ACME"), drafts.Message{Text: "0"}, "", hosttest.Puppet(t)).OK()
		for _, size := range []int{64<<10 + 1, 100_000} {
			draft(t, a.As("ACME"), drafts.Message{}, "", make([]byte, size)).
				Refused(http.StatusUnprocessableEntity, fmt.Sprintf("the module has %d bytes, but max_module of the plan basic allows 64KiB", size))
		}
	})
}

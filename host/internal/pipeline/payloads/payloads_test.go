package payloads_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/payloads"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

const configuration = `
[ledger]
payloads = 64
[admin]
token = "env:TOKEN"
[handlers.job]
secrets = { KEY = "env:KEY", URL = "env:URL" }
[handlers.other]
secrets = { THEIRS = "env:THEIRS" }
[handlers.hidden]
hide_payload = true
redact = ["card"]
[handlers.shop]
redact = ["card", "X-Pin"]
record = { share = 1, redact = ["cvc"] }
`

func site(t *testing.T) *stagetest.Site {
	t.Setenv("TOKEN", "token-of-the-host")
	t.Setenv("KEY", "own-secret-value")
	t.Setenv("URL", "https://hooks.example.com/T0/secret-path")
	t.Setenv("THEIRS", "another-secret")
	return stagetest.New(t, configuration, "")
}

func attempt(s *stagetest.Site, job, payload string, headers drivers.Header) *stage.Attempt {
	return s.Attempt(drivers.Delivery{Job: job, Payload: []byte(payload), Headers: headers})
}

func describe(a *stage.Attempt) ledger.Row {
	return stagetest.Described(payloads.Stage(), a, ledger.Row{})
}

func TestPayloads(t *testing.T) {
	s := site(t)
	filler := strings.Repeat("x", 60)
	for _, tt := range []struct{ job, payload, want string }{
		{"job", "", ""},
		{"job", `{"order":4711}`, `{"order":4711}`},
		{"job", filler + "1234", filler + "1234"},
		{"job", filler + "12345", filler + "1234"},
		{"job", filler + "12€", filler + "12"},
		{"job", strings.Repeat("\x80", 70), strings.Repeat("\x80", 64)},
		{"job", "key=own-secret-value", "key=[secret.KEY]"},
		{"job", "b3duLXNlY3JldC12YWx1ZQ==", "[secret.KEY]Q=="},
		{"job", "https://hooks.example.com/public", "https://hooks.example.com/public"},
		{"job", filler + "own-secret-value" + strings.Repeat("y", 9000), filler + "[sec"},
		{"job", "another-secret token-of-the-host", "[secret.THEIRS] [secret.admin.token]"},
		{"shop", `{"card":"41112222","cvc":123,"note":"was 41112222"}`, `{"card":"redacted","cvc":0,"note":"was redacted"}`},
		{"shop", `{"note":"41112222","long":"` + strings.Repeat("z", 9000) + `","card":"41112222"}`, `{"note":"redacted","long":"` + strings.Repeat("z", 37)},
		{"shop", `{"order":1}`, `{"order":1}`},
	} {
		want := &ledger.Message{Payload: []byte(tt.want), Size: len(tt.payload), Whole: tt.want == tt.payload}
		checktest.Equal(t, "what is kept of "+drivers.Abridge(tt.payload, 80), describe(attempt(s, tt.job, tt.payload, nil)).Message, want)
	}
}

func TestHeaders(t *testing.T) {
	s := site(t)
	got := describe(attempt(s, "shop", `{"card":"41112222"}`, drivers.Header{
		"X-Shop": {"a", "b"}, "guesthand-priority": {"high"}, "id": {"7"},
		"Guesthand-Id": {"m"}, "Guesthand-Cohort": {"c"}, "traceparent": {"00-1"}, "Nats-Msg-Id": {"1"}, "x-first-death-queue": {"q"},
		"cookie": {"a=b"}, "x-pin": {"12"}, "X-Note": {"paid with 41112222"}, "X-Auth": {"another-secret"}, "X-Big": {strings.Repeat("b", 9000)},
	})).Message
	checktest.Equal(t, "the headers", got.Headers, map[string][]string{"X-Shop": {"a", "b"}, "guesthand-priority": {"high"}, "id": {"7"}})
	checktest.Equal(t, "the withheld headers", got.Withheld, []string{"X-Auth", "X-Big", "X-Note", "cookie", "x-pin"})

	q := s.Config.Queues["q"]
	q.Format = "celery"
	s.Config.Queues["q"] = q
	got = describe(attempt(s, "job", "[]", drivers.Header{"task": {"shop.pay"}, "id": {"7"}, "eta": {"2026-01-01"}, "retries": {"2"}})).Message
	checktest.Equal(t, "the headers of a task", got.Headers, map[string][]string{"task": {"shop.pay"}})
}

func TestSubjectIsKeptForAResend(t *testing.T) {
	s := site(t)
	for subject, want := range map[string]map[string][]string{"orders.eu": {"Guesthand-First-Subject": {"orders.eu"}}, "no\nheader": nil, "": nil} {
		got := describe(s.Attempt(drivers.Delivery{Job: "job", Subject: subject})).Message
		checktest.Equal(t, "the headers for the subject "+subject, got.Headers, want)
	}
}

func TestWhoKeepsNothing(t *testing.T) {
	s := site(t)
	const payload = `{"card":"41112222"}`
	checktest.Equal(t, "the row of a handler that hides its payloads", describe(attempt(s, "hidden", payload, nil)), ledger.Row{})
	for job, keeps := range map[string]bool{"job": true, "hidden": false, "absent": false} {
		a := attempt(s, "job", payload, nil)
		a.Job, a.Plugin, a.Handler = job, nil, nil // as when it was cancelled before its run
		checktest.Equal(t, "whether "+job+" keeps a payload without a run", describe(a).Message != nil, keeps)
	}
	s.Config.Ledger.Payloads = 0
	checktest.Equal(t, "the row without the key payloads", describe(attempt(s, "job", payload, nil)), ledger.Row{})
}

func TestPlansKnowOnlyTheirOwnSecrets(t *testing.T) {
	s := site(t)
	a := attempt(s, "job", "own-secret-value another-secret", nil)
	a.Handler.Plan = "basic"
	checktest.Equal(t, "the payload", string(describe(a).Message.Payload), "[secret.KEY] another-secret")
}

func TestSecretsFollowAReload(t *testing.T) {
	s := site(t)
	keeps := payloads.Stage()
	stagetest.Described(keeps, attempt(s, "job", "", nil), ledger.Row{})
	s.Config = new(*s.Config)
	s.Config.Admin.Token = "the-next-token"
	checktest.Equal(t, "the payload", string(stagetest.Described(keeps, attempt(s, "job", "the-next-token", nil), ledger.Row{}).Message.Payload), "[secret.admin.token]")
}

func TestLogs(t *testing.T) {
	s := site(t)
	s.Config.Ledger.Payloads = 0
	const log = "INFO charged 41112222 with cvc=123"
	for job, want := range map[string]string{"job": log, "hidden": "INFO charged redacted with cvc=123", "shop": "INFO charged redacted with cvc=redacted"} {
		a := attempt(s, job, `{"card":"41112222"}`, nil)
		checktest.Equal(t, "the log of "+job, payloads.Stage().MaskLog(a.Handler, a.Delivery, log), want)
	}
}

func TestMaskingCountsForACustomer(t *testing.T) {
	s := site(t)
	for plan, counts := range map[string]bool{"": false, "basic": true} {
		for _, ran := range []bool{false, true} {
			a, masks := attempt(s, "shop", `{"card":"4111"}`, nil), payloads.Stage()
			a.Handler.Plan = plan
			if ran {
				masks.Persist(a)
			}
			row := stagetest.Described(masks, a, ledger.Row{CPU: a.Result.CPU})
			checktest.Equal(t, "the payload", string(row.Message.Payload), `{"card":"redacted"}`)
			if (row.CPU > 0) != counts || row.CPU != a.Result.CPU {
				t.Errorf("plan %q: the row has %s and the result %s; want the same, and over 0: %v", plan, row.CPU, a.Result.CPU, counts)
			}
		}
	}
}

// One goroutine describes the attempts of all customers, so no search may be left for it.
func TestACustomersMessageIsMaskedInItsSlot(t *testing.T) {
	for _, history := range []string{"no run", "a canary's run"} {
		a := attempt(site(t), "shop", `{"card":"4111"}`, nil)
		a.Handler.Plan = "basic"
		masks := stage.List{payloads.Stage()}
		if serving := a.Handler; history == "a canary's run" {
			a.Handler = new(*serving)
			a.Result.Started = time.Now()
			masks.AfterRun(a)
			a.Handler = serving
		}
		masks.Persist(a)
		inSlot := a.Result.CPU
		row := stagetest.Described(masks[0], a, ledger.Row{})
		if row.Message == nil || strings.Contains(string(row.Message.Payload), "4111") || inSlot == 0 || a.Result.CPU != inSlot {
			t.Errorf("after %s, the row has %+v; the slot has used %s of %s", history, row.Message, inSlot, a.Result.CPU)
		}
	}
}

// Each string of the payload unpacks to 7 MB. A whole search would take many seconds.
func TestCostlyPayloadOfACustomerHidesTheLog(t *testing.T) {
	var packed bytes.Buffer
	z := checktest.Must(gzip.NewWriterLevel(&packed, gzip.BestCompression))(t) // so that the payload stays below readForLog
	_, err := z.Write(bytes.Repeat([]byte("c"), 7<<20))
	checktest.OK(t, "gzip", errors.Join(err, z.Close()))
	payload := checktest.Must(json.Marshal(slices.Repeat([][]byte{packed.Bytes()}, 100)))(t)
	a := attempt(site(t), "shop", string(payload), nil)
	a.Handler.Plan = "basic"
	checktest.Equal(t, "the log", payloads.Stage().MaskLog(a.Handler, a.Delivery, "hello"), "redacted")
}

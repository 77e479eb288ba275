package drafts_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

func TestAnAnswerMasksSecrets(t *testing.T) {
	const secret, mark = "live/0123+4567", "[secret.KEY]"
	featuretest.Run(t, plans, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		run := func(module []byte, payload string) drafts.Report {
			m := checktest.Must(json.Marshal(drafts.Message{Payload: []byte(payload), HTTP: []standin.Call{}}))(t)
			return featuretest.Read[drafts.Report](a.Form(try+"?plan=large&customer=acme", "message", string(m),
				"sidecar", "http.allow = ['api.example']", "secrets", `{"KEY":"`+secret+`"}`, "module", string(module)))
		}
		a.Configure("plans.large = { kv = {}, send = ['q'], http.allow = ['*'] }")
		// The second secret stands where a long URL is cut.
		long := "https://api.example/?a=" + url.QueryEscape(secret) + strings.Repeat("x", 615) + secret + strings.Repeat("x", 3000)
		request := run(hosttest.HTTP(t), hosttest.Asking(1, "GET "+long, "", "")).Requests[0]
		if strings.Contains(request.URL+request.Error, "live") || !strings.Contains(request.URL, "?a="+mark) {
			t.Errorf("the request is %+v, want it without the secret", request)
		}
		got := run(hosttest.Effects(t), hosttest.Op('p', "k", 0, secret)+hosttest.Op('g', "k", 0, "")+hosttest.Op('s', "q new\nToken: "+secret, 0, secret))
		if sends := fmt.Sprint(got.Sends); !strings.Contains(got.Result, mark) || strings.Count(sends, mark) != 2 {
			t.Errorf("the result is %q and the sends are %+v, want %s in both", got.Result, got.Sends, mark)
		}
	})
}

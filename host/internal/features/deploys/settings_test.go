package deploys_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

func TestATokenGetsOnlyTheSettingsOfItsJobs(t *testing.T) {
	const more = `
plans.basic.http = { allow = ["api.example.com", "https://10.1.2.3", "billing.internal", "*.corp"], allow_private = ["10.0.0.0/8"] }
handlers.other.config = { A = "of the team" }
handlers.planned.config = { A = "of the operator" }
admin.tokens.reader = { token = "env:READER", roles = ["operate"] }
`
	featuretest.Run(t, tokens+more, func(t *testing.T, s *featuretest.Site) {
		h := s.Start("a")
		h.DeployFor("basic", "globex", "theirs", []byte(lettered(t, "A")))
		ask := func(token, job, query string) featuretest.Answer {
			return h.As(token).Call("GET /v1/handlers/"+job+"/settings"+query, nil)
		}
		has := func(token, job string, texts ...string) (found []bool) {
			all := featuretest.Read[shipping.Settings](ask(token, job, ""))
			for _, text := range texts {
				found = append(found, strings.Contains(all.Settings, text))
			}
			return found
		}
		checktest.Equal(t, "a team", has("OTHER", "other", "of the team", "of the operator", "plans"), []bool{true, false, false})
		checktest.Equal(t, "a customer", has("ACME", "planned", "api.example.com", "of the operator", "10.", "internal", "corp"),
			[]bool{true, false, false, false, false})
		checktest.Equal(t, "the operator", has("CI", "theirs", "[plans.basic", "10.1.2.3"), []bool{true, true})
		ask("OTHER", "job", "").Refused(http.StatusForbidden, "is limited to q/other")
		ask("READER", "job", "").Refused(http.StatusForbidden, "role deploy")
		ask("ACME", "job", "").Refused(http.StatusForbidden, "belongs to others")
		ask("ACME", "theirs", "").Refused(http.StatusForbidden, "belongs to others")
		ask("ACME", "mine", "?plan=gold").Refused(http.StatusForbidden, "cannot use plan")
		ask("CI", "mine", "?plan=none").Refused(http.StatusNotFound, "there is no plan")

		h.Configure(`handlers.other.config = { A = "reloaded" }`)
		checktest.Equal(t, "after a reload", has("OTHER", "other", "reloaded"), []bool{true})
	})
}

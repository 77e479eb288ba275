package deploys_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const (
	handler = "/v1/handlers/new"
	deploy  = "POST " + handler + "/versions"
	tokens  = `
plans.basic.kv = { max_keys = 10 }
plans.gold.timeout = "7s"
admin.tokens.acme = { token = "env:ACME", roles = ["deploy", "read"], plans = ["basic"], customer = "acme" }
admin.tokens.other = { token = "env:OTHER", roles = ["deploy", "read"], queues = ["q/other"] }
admin.tokens.ci = { token = "env:CI", roles = ["deploy"] }
`
)

// lettered returns a module whose result is "version " and the letter.
func lettered(t *testing.T, letter string) string {
	wasm := checktest.Must(os.ReadFile(filepath.Join(hosttest.Root(), "host/internal/config/plugindir/testdata/version.wasm")))(t)
	return strings.Replace(string(wasm), "version A", "version "+letter, 1)
}

func versions(h *featuretest.Host) shipping.Versions {
	return featuretest.Read[shipping.Versions](h.Call("GET "+handler+"/versions", nil))
}

// settle waits until all hosts have followed the last change.
func settle(s *featuretest.Site, h *featuretest.Host) {
	s.Until("all hosts are ready", func() bool {
		return !slices.ContainsFunc(versions(h).Hosts, func(one shipping.HostState) bool { return one.State != shipping.Ready })
	})
}

func changed(a featuretest.Answer) shipping.Change { return featuretest.Read[shipping.Change](a) }

func run(h *featuretest.Host, id, payload string) *ledger.Row {
	h.Put(drivers.Message{ID: id, Job: "new", Payload: []byte(payload)})
	return h.Ended(id)
}

func TestADeployServesOnAnotherHost(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		module := lettered(t, "A")
		done := changed(a.As("CI").Form(deploy+"?label=first", "sidecar", "timeout = '3s'", "module", module))
		checktest.Equal(t, "the change", done, shipping.Change{Job: "new", Version: 1, Digest: fmt.Sprintf("%x", sha256.Sum256([]byte(module)))})
		if log := a.Log.String(); !strings.Contains(log, "version=1 digest="+done.Digest) {
			t.Errorf("the audit lacks the version:\n%s", log)
		}
		settle(s, b)
		checktest.Equal(t, "the hosts", len(versions(b).Hosts), 2)
		a.Stop()
		checktest.Equal(t, "the result", string(run(b, "m", "").Result), "version A")
		v := versions(b).Versions[0]
		checktest.Equal(t, "the version", []any{v.Label, v.Token, v.Sidecar}, []any{"first", "ci", true})

		got := b.Call("GET "+handler+"/versions/1/module", nil)
		checktest.Equal(t, "the download", []string{got.Body, got.Header.Get("Content-Type")}, []string{module, "application/wasm"})
		checktest.Equal(t, "its sidecar", b.Call("GET "+handler+"/versions/first/sidecar", nil).Body, "timeout = '3s'")
		b.Call("GET "+handler+"/versions/2/module", nil).Refused(http.StatusNotFound, "")
	})
}

func TestBadDeploysChangeNothing(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		s.ExpectError("plugin refused")
		a, module := s.Start("a"), lettered(t, "A")
		for query, want := range map[string]string{
			"canary=10%":                        "the query cannot be read",
			"lable=x":                           `has \"lable\", but this route takes only label, canary, successes, failures, patience_ms, plan, customer`,
			"plan=":                             "plan or customer is empty",
			"customer=":                         "plan or customer is empty",
			"successes=1":                       "need canary",
			"failures=1":                        "need canary",
			"patience_ms=1":                     "need canary",
			"canary=ten":                        "must be a number",
			"canary=101":                        "100",
			"canary=10&failures=many":           `failures is \"many\", but must be a whole number`,
			"label=" + strings.Repeat("x", 201): "200",
		} {
			a.Form(deploy+"?"+query, "module", module).Refused(http.StatusBadRequest, want)
		}
		for want, parts := range map[string][]string{
			"the form has no module":            {"sidecar", ""},
			`unexpected part \"sidecar\"`:       {"sidecar", "", "sidecar", "", "module", module},
			`unexpected part \"secrets\"`:       {"secrets", "{}", "secrets", "{}", "module", module},
			`unexpected part \"message\"`:       {"message", "{}", "module", module},
			`\"sidecar\" after the module`:      {"module", module, "sidecar", ""},
			"the secrets must be JSON in UTF-8": {"secrets", "KEY=1", "module", module},
			"the secrets are too large":         {"secrets", strings.Repeat(" ", 8*shipping.MaxSecretBytes+1), "module", module},
			"sidecar":                           {"sidecar", strings.Repeat(" ", shipping.MaxSidecar+1), "module", module},
		} {
			if got := a.Form(deploy, parts...); got.Status/100 != 4 || !strings.Contains(got.Body, want) {
				t.Errorf("a form with a mistake = %d %s, want a refusal with %s", got.Status, got.Body, want)
			}
		}
		for _, kind := range []string{"application/wasm", "multipart/form-data", "multipart/mixed; boundary=b", "/"} {
			a.Call(deploy, module, "Content-Type", kind).Refused(http.StatusBadRequest, "it is not a form")
		}
		broken := "--b\r\nContent-Disposition: form-data; name=module\r\n\r\n" + module + "\r\n--b\r\nContent-"
		a.Call(deploy, broken, "Content-Type", "multipart/form-data; boundary=b").Refused(http.StatusBadRequest, "does not end after the module")
		a.Form(deploy, "module", "no module").Refused(http.StatusUnprocessableEntity, `"refused"`)
		a.Call("GET "+handler+"/versions", nil).Refused(http.StatusNotFound, "")
	})
}

func TestStatusOfAChangeThatTheStoreRefuses(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for err, status := range map[error]int{drivers.ErrQuota: http.StatusInsufficientStorage, drivers.ErrClosed: http.StatusServiceUnavailable,
			&fs.PathError{Op: "write", Err: fs.ErrPermission}: http.StatusInternalServerError} {
			s.Fail(func(c featuretest.Call) error {
				if c.Writes && c.Bucket == "guesthand.modules" {
					return err
				}
				return nil
			})
			a.Form(deploy, "module", lettered(t, "A")).Refused(status, "")
		}
	})
}

func TestRollbackNamesOneVersion(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for _, v := range [][2]string{{"A", "a"}, {"B", "1"}, {"C", "c"}} {
			a.Form(deploy+"?label="+v[1], "module", lettered(t, v[0])).OK()
		}
		const rollback = "POST " + handler + "/rollback"
		for _, body := range []string{`{"number":0}`, `{"label":""}`, `{"number":1,"label":"a"}`, `{"version":"a","number":1}`, `{"version":1,"label":"a"}`} {
			a.Call(rollback, body).Refused(http.StatusBadRequest, "only one of")
		}
		a.Call(rollback+"?version=1", nil).Refused(http.StatusBadRequest, "no query")
		a.Call(rollback, "{").Refused(http.StatusBadRequest, "")
		for _, tc := range []struct {
			body any
			want int
		}{{nil, 2}, {`{"number":1}`, 1}, {`{"version":"c"}`, 3}, {`{"label":"1"}`, 2}} {
			checktest.Equal(t, fmt.Sprint("the version after ", tc.body), changed(a.Call(rollback, tc.body)).Version, tc.want)
		}
		settle(s, a)
		checktest.Equal(t, "the result", string(run(a, "m", "").Result), "version B")
	})
}

func TestDecidingACanary(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		hasMetric := func() bool {
			return strings.Contains(a.Call("GET /metrics", nil).Body, `guesthand_canary{handler="new"} 1`)
		}
		a.Form(deploy, "module", lettered(t, "A")).OK()
		first := changed(a.Form(deploy+"?canary=12.5", "module", lettered(t, "B")))
		checktest.Equal(t, "the default rules", versions(a).Canary.Rules, record.Rules{Percent: 12.5, Successes: 100, Failures: 3})
		settle(s, a)
		checktest.Equal(t, "the metric shows the canary", hasMetric(), true)
		a.Call("POST "+handler+"/canary/accept", deploys.DecisionRequest{ID: "another"}).Refused(http.StatusConflict, `"conflict"`)
		a.Call("POST "+handler+"/canary/accept?id=another", nil).Refused(http.StatusBadRequest, "no query")
		checktest.Equal(t, "after a rejection", changed(a.Call("POST "+handler+"/canary/reject", deploys.DecisionRequest{ID: first.Canary})).Version, 1)
		settle(s, a)
		checktest.Equal(t, "the metric shows the canary", hasMetric(), false)

		second := changed(a.Form(deploy+"?canary=5&successes=0&failures=7&patience_ms=900", "module", lettered(t, "C")))
		checktest.Equal(t, "the rules", versions(a).Canary.Rules, record.Rules{Percent: 5, Failures: 7, PatienceMS: 900})
		checktest.Equal(t, "after an acceptance", changed(a.Call("POST "+handler+"/canary/accept", nil)).Version, second.Version)
	})
}

func TestTheFailureOfACanaryNeedsTheRoleRead(t *testing.T) {
	featuretest.Run(t, tokens+`admin.tokens.own = { token = "env:OWN", roles = ["read"], queues = ["q/new"] }`, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Form(deploy, "module", lettered(t, "A")).OK()
		a.Form(deploy+"?canary=100", "module", string(hosttest.Puppet(t))).OK()
		settle(s, a)
		seen := func(c featuretest.Client) string {
			return featuretest.Read[shipping.Versions](c.Call("GET "+handler+"/versions", nil)).Canary.Message
		}
		checktest.Equal(t, "the message before any failure", seen(a.As("CI")), "")
		checktest.Equal(t, "the result", string(run(a, "m", "trap").Result), "version A")
		s.Until("the failure is counted", func() bool { return versions(a).Canary.Failed == 1 })
		checktest.Equal(t, "the messages", []string{seen(a.As("CI")), seen(a.As("OWN")), seen(a.Client)}, []string{api.Redacted, api.Redacted, "m"})
	})
}

func TestLimitedTokensSeeNoErrorOfTheStore(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.As("ACME").Form(deploy+"?plan=basic", "module", lettered(t, "A")).OK()
		reason := func(c featuretest.Client) string {
			return featuretest.Read[shipping.Versions](c.Call("GET "+handler+"/versions", nil)).Incomplete
		}
		checktest.Equal(t, "the reason while all is well", reason(a.As("ACME")), "")
		s.Fail(func(featuretest.Call) error { return errors.New("no route to 10.0.0.7") })
		checktest.Equal(t, "the reason for a limited token", reason(a.As("ACME")), api.HiddenReasons)
		if got := reason(a.Client); !strings.Contains(got, "10.0.0.7") {
			t.Errorf("the reason for the operator is %q", got)
		}
		s.Fail(nil)
	})
}

func TestATokenChangesOnlyItsOwnHandlers(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a, module := s.Start("a"), lettered(t, "A")
		a.Form(deploy+"?plan=basic&customer=globex", "module", module).OK()
		checktest.Equal(t, "the owner", []string{versions(a).Plan, versions(a).Customer}, []string{"basic", "globex"})
		for _, token := range []string{"ACME", "OTHER"} {
			for _, request := range []string{"GET /versions", "GET /sidecar", "GET /versions/1/module", "POST /rollback", "DELETE ", "PUT "} {
				a.As(token).Call(strings.Replace(request, " ", " "+handler, 1), nil).Refused(http.StatusForbidden, "")
			}
		}
		a.As("ACME").Call("PUT /v1/handlers/mine", module).Refused(http.StatusForbidden, "versions?plan=NAME")
		a.As("OTHER").Call("PUT /v1/handlers/other", module).Refused(http.StatusAccepted, "{}")
		s.Until("the module serves", func() bool { return a.As("OTHER").Call("GET /v1/handlers/other/versions", nil).Status == http.StatusOK })
		a.Call("PUT /v1/handlers/Wrong", module).Refused(http.StatusConflict, "deploy: ")
	})
}

func TestChangingSettingsAndSecrets(t *testing.T) {
	featuretest.Run(t, tokens, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		const put, secrets = "PUT " + handler + "/sidecar", "POST " + handler + "/secrets"
		sidecar := func() deploys.Sidecar {
			return featuretest.Read[deploys.Sidecar](a.Call("GET "+handler+"/sidecar", nil))
		}
		a.Call("GET "+handler+"/sidecar", nil).Refused(http.StatusNotFound, "")
		a.Form(deploy+"?plan=basic", "sidecar", "\ufefftimeout = '3s'", "secrets", `{"OLD":"first value"}`, "module", lettered(t, "A")).OK()
		checktest.Equal(t, "the sidecar", sidecar(), deploys.Sidecar{Job: "new", Version: 1, Sidecar: "timeout = '3s'"})

		a.Call(put, `{"label":"x"}`).Refused(http.StatusBadRequest, "neither sidecar nor plan")
		a.Call(put+"?plan=gold", nil).Refused(http.StatusBadRequest, "no query")
		a.Call(put, `{"plan":"gold"}`).OK()
		checktest.Equal(t, "after a new plan", []string{versions(a).Plan, sidecar().Sidecar}, []string{"gold", "timeout = '3s'"})
		a.Call(put, `{"sidecar":"","label":"bare"}`).OK()
		checktest.Equal(t, "after an empty sidecar", []string{versions(a).Versions[0].Label, sidecar().Sidecar}, []string{"bare", ""})

		a.Call(secrets+"?set=A", "{}").Refused(http.StatusBadRequest, "no query")
		for _, body := range []string{`{"NEW":"second value"}`, `{"set":{"NEW":"second value"}} {}`} {
			got := a.Call(secrets, body)
			got.Refused(http.StatusBadRequest, "the secrets must be JSON")
			checktest.Equal(t, "the error quotes the secret", strings.Contains(got.Body, "second value"), false)
		}
		checktest.Equal(t, "the secrets", versions(a).Secrets, []string{"OLD"})
		a.Call(secrets, deploys.SecretsRequest{Set: map[string]string{"NEW": "second value"}, Delete: []string{"OLD"}}).OK()
		checktest.Equal(t, "the changed secrets", versions(a).Secrets, []string{"NEW"})
	})
}

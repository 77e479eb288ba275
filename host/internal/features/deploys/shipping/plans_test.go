package shipping_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

const twoPlans = "[plans.basic]\ntimeout = '10s'\nkv = {}\n[plans.gold]\nmax_handlers = 1\n"

// plansOf reads plans, which need a configuration with a store.
func plansOf(t *testing.T, text string) map[string]config.Plan {
	text += "\n[brokers.b]\ndriver = 'store'\n[queues.q]\nbroker = 'b'\n[store]\nhandlers = true\nkey = 'env:KEY'"
	env := func(string) (string, bool) { return "sixteen or more characters", true }
	return checktest.Must(config.Parse("config.toml", []byte(text), env, []*drivers.Kind{{Name: "store", Values: true}}))(t).Plans
}

func planning(t *testing.T) *fleet {
	f := sharing(t)
	f.plans = twoPlans
	return f
}

func (h *host) reloadPlans(text string) {
	c := *h.config.Load()
	c.Plans = plansOf(h.t, text)
	h.config.Store(&c)
	h.Reconfigure(h.t.Context())
}

func (h *host) deployInPlan(letter byte, u shipping.Upload) {
	h.t.Helper()
	u.Plan = "basic"
	checktest.Must(h.try(letter, u))(h.t)
}

// owner describes the handler that serves.
func (h *host) owner() string {
	handler := h.Plugins.Handlers()["job"]
	return fmt.Sprint(handler.Plan, " ", handler.Customer, " ", map[string]string(handler.Secrets))
}

func (h *host) awaitState(want plugindir.State) {
	h.t.Helper()
	hosttest.Eventually(h.t, patience, "the state "+want.String(), func() bool {
		p, state := h.Plugins.Acquire("job")
		if p != nil {
			p.Release()
		}
		return state == want
	})
}

func TestSecretsBelongToTheJobAndNotToAVersion(t *testing.T) {
	f := planning(t)
	a, b := f.join(""), f.join("")
	a.deployInPlan('A', shipping.Upload{Customer: "acme", Secrets: config.Secrets{"KEY": "first", "OLD": "old"}})
	a.deploy('B')
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
	checktest.Equal(t, "the owner after a plain deploy", b.owner(), "basic acme map[KEY:first OLD:old]")

	a.canary('C', record.Rules{Percent: 100})
	change := shipping.SecretChange{Set: config.Secrets{"KEY": "second"}, Delete: []string{"OLD"}}
	checktest.Equal(t, "the version", checktest.Must(b.ChangeSecrets(t.Context(), "job", change))(t).Version, 2)
	checktest.Equal(t, "the hosts", b.settled(), "ready, ready")
	checktest.Equal(t, "the owner after the change", a.owner(), "basic acme map[KEY:second]")
	checktest.Equal(t, "the canary's secret", a.CanarySettings("job").Secrets["KEY"], "second")

	a.rollBack("1")
	b.await('A')
	checktest.Equal(t, "the owner after a rollback", b.owner(), "basic acme map[KEY:second]")
	b = b.restart("")
	b.await('A')
	checktest.Equal(t, "the owner after a restart", b.owner(), "basic acme map[KEY:second]")

	for want, c := range map[string]shipping.SecretChange{
		"has no secret OLD": change, "at least one": {}, "is empty": {Set: config.Secrets{"A": ""}}, "not text": {Set: config.Secrets{"A": "\xff"}},
		"1 to 64 letters": {Set: config.Secrets{"a-b": "c"}}, "32 secrets with 8192": {Set: config.Secrets{"A": strings.Repeat("a", 8190)}},
	} {
		if _, err := a.ChangeSecrets(t.Context(), "job", c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ChangeSecrets(%v) = %v, want an error with %q", c, err, want)
		}
	}
}

func TestAChangedPlanTakesEffect(t *testing.T) {
	f := planning(t)
	a, b := f.join(""), f.join("")
	a.deployInPlan('A', shipping.Upload{Sidecar: []byte("timeout = '9s'\nkv = {}")})
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
	b.reloadPlans("[plans.basic]\ntimeout = '5s'")
	hosttest.Eventually(t, patience, "the lower timeout", func() bool { return b.timeout() == 5*time.Second })
	checktest.Equal(t, "its bucket", b.Plugins.Handlers()["job"].KV == nil, true)
	checktest.Equal(t, "the timeout on the other host", a.timeout(), 9*time.Second)
	wantError(t, "a deploy with another sidecar", errorOf(b.try('B', shipping.Upload{Sidecar: []byte("timeout = '9s'")})), shipping.ErrRefused,
		"timeout: \"9s\" is more")

	b.reloadPlans("[plans.gold]")
	b.awaitState(plugindir.Broken)
	checktest.Equal(t, "the hosts", b.settled(), "refused this host's configuration has no [plans.basic], ready")
	b.reloadPlans(twoPlans)
	b.await('A')
}

func TestTheNextHandlerOfANameInheritsNothing(t *testing.T) {
	f := planning(t)
	a, b := f.join(""), f.join("")
	a.deployInPlan('A', shipping.Upload{Customer: "acme", Secrets: config.Secrets{"KEY": "first"}, Sidecar: []byte("timeout = '9s'")})
	a.settled()
	pin := fmt.Sprintf("[handlers.job]\nsha256 = %q", a.versions().Versions[0].Digest)
	bucket := a.Plugins.Handlers()["job"].KV.Bucket
	wantError(t, "a change of the customer", errorOf(a.try('B', shipping.Upload{Customer: "globex"})), shipping.ErrRefused, "remove the job first")
	b.stop() // it misses the removal
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	checktest.Equal(t, "the cleared bucket", <-a.cleared, bucket)
	checktest.Equal(t, "the secrets in the record", len(a.Owners.Of("job").Secrets), 0)

	a.deployInPlan('B', shipping.Upload{})
	a.await('B')
	checktest.Equal(t, "the owner", a.owner(), "basic job map[]")
	checktest.Equal(t, "the timeout", a.timeout(), 10*time.Second)
	checktest.Equal(t, "the number of versions", len(a.versions().Versions), 1)
	checktest.Equal(t, "the same bucket", a.Plugins.Handlers()["job"].KV.Bucket == bucket, false)

	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	a.deploy('C')
	a.await('C')
	checktest.Equal(t, "the owner of a handler without a plan", a.owner(), "  map[]")
	b = b.restart(pin)
	b.settled()
	checktest.Equal(t, "the version of a host that refuses the new one", b.letter(), 0) // the customer's is not its fallback
}

func TestScopeOfAToken(t *testing.T) {
	f := planning(t)
	a := f.join("on_dead = 'bury'\nevents = 'q'\n[handlers.configured]")
	acme := ownership.Scope{Token: "ci", Plans: []string{"basic", "gold"}, Customer: "acme"}
	deploy := func(s ownership.Scope, u shipping.Upload) error {
		u.Module = bytes.NewReader(lettered(t, 'A'))
		return errorOf(a.Deploy(shipping.Within(t.Context(), s), u))
	}
	a.drop('A')
	checktest.OK(t, "a deploy without a plan", deploy(ownership.Scope{}, shipping.Upload{Job: "plain"}))
	checktest.OK(t, "a deploy for globex", deploy(ownership.Scope{}, shipping.Upload{Job: "theirs", Plan: "basic", Customer: "globex"}))
	checktest.OK(t, "a deploy for acme", deploy(acme, shipping.Upload{Job: "mine", Plan: "basic"}))
	checktest.OK(t, "a deploy for a token", deploy(ownership.Scope{Token: "shop"}, shipping.Upload{Job: "named", Plan: "basic"}))
	checktest.Equal(t, "the customers", a.Owners.CustomerOf("mine")+" "+a.Owners.CustomerOf("named"), "acme shop")
	for _, u := range []shipping.Upload{{Job: "new"}, {Job: "new", Plan: "other"}, {Job: "new", Plan: "basic", Customer: "globex"},
		{Job: "mine", Plan: "gold"}, {Job: "theirs"}, {Job: "plain", Plan: "basic"}, {Job: "job", Plan: "basic"},
		{Job: "configured", Plan: "basic"}, {Job: "bury", Plan: "basic"}, {Job: "dead-lettered", Plan: "basic"}} {
		wantError(t, fmt.Sprintf("Deploy(%+v)", u), deploy(acme, u), ownership.ErrForbidden, "")
	}
	ctx := shipping.Within(t.Context(), acme)
	for _, job := range []string{"theirs", "plain", "job"} {
		for what, err := range map[string]error{
			"Versions": errorOf(a.Versions(ctx, job)), "Rollback": errorOf(a.Rollback(ctx, job, shipping.Name{Any: "1"}, "ci")),
			"Decide": errorOf(a.Decide(ctx, job, "", true, "ci")), "Remove": errorOf(a.Remove(ctx, job, shipping.Removal{})),
			"ChangeSecrets": errorOf(a.ChangeSecrets(ctx, job, shipping.SecretChange{Delete: []string{"A"}})),
		} {
			wantError(t, what+" of "+job, err, ownership.ErrForbidden, "belongs to others")
		}
	}
	wantError(t, "a plan for a job without one", deploy(ownership.Scope{}, shipping.Upload{Job: "plain", Plan: "basic"}), shipping.ErrRefused, "first remove")
	checktest.OK(t, "a change of the plan without a limit", deploy(ownership.Scope{}, shipping.Upload{Job: "mine", Plan: "gold"}))
	checktest.Equal(t, "the plan", a.Owners.Of("mine").Plan, "gold")

	second := shipping.Upload{Job: "second", Plan: "gold"}
	wantError(t, "a second handler", deploy(acme, second), shipping.ErrRefused, "max_handlers")
	_, charged := a.started.Load("second")
	checktest.Equal(t, "whether a handler beyond max_handlers is started", charged, false)
	third := shipping.Upload{Job: "third", Plan: "basic", Module: bytes.NewReader(checktest.Must(os.ReadFile("../../../sandbox/engine/testdata/init_loop.wasm"))(t)),
		Sidecar: []byte("start_timeout = '100ms'")}
	wantError(t, "a start that loops", errorOf(a.Deploy(ctx, third)), shipping.ErrRefused, "start_timeout")
	_, charged = a.started.Load("third")
	checktest.Equal(t, "whether the start of a refused deploy is charged", charged, true)
	checktest.OK(t, "a new version of the first", deploy(acme, shipping.Upload{Job: "mine"}))
	checktest.Must(a.Remove(ctx, "mine", shipping.Removal{}))(t)
	checktest.OK(t, "a second handler after the removal", deploy(acme, second))
	wantError(t, "a return to the file", errorOf(a.Remove(ctx, "mine", shipping.Removal{UseFile: true})), shipping.ErrRefused, "without a limit")
	wantError(t, "the removal of others' values", errorOf(a.Remove(ctx, "configured", shipping.Removal{Values: true})), ownership.ErrForbidden, "")

	// A command that waits for the store would keep the owner's commands out.
	f.board.Hook(func(string, string) error { return drivers.ErrClosed })
	wantError(t, "a rollback while the store is down", errorOf(a.Rollback(ctx, "theirs", shipping.Name{}, "ci")), ownership.ErrForbidden, "belongs to others")
	f.board.Hook(nil)

	alone := (&fleet{t: t}).join("")
	wantError(t, "a plan without the store", errorOf(alone.try('A', shipping.Upload{Plan: "basic"})), shipping.ErrRefused, "handlers = true")
	wantError(t, "secrets without a plan", errorOf(alone.try('A', shipping.Upload{Secrets: config.Secrets{"A": "b"}})), drivers.ErrInvalid, "name a plan")
}

func TestSecretsAfterAChangeOfTheKey(t *testing.T) {
	f := planning(t)
	a := f.join("")
	a.deployInPlan('A', shipping.Upload{Secrets: config.Secrets{"KEY": "first"}})
	a.settled()
	f.key = "the new key"
	a = a.restart("")
	if got := a.settled(); !strings.Contains(got, "guesthand secrets job --secret KEY") {
		t.Errorf("the host is %q, want a refusal that says how to set the secret again", got)
	}
	checktest.Must(a.ChangeSecrets(t.Context(), "job", shipping.SecretChange{Set: config.Secrets{"KEY": "second"}}))(t)
	a.await('A')
}

func TestBoundsSpareTheSidecarThatAHandlerHas(t *testing.T) {
	a := planning(t).join("")
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	old := []byte("timeout = '5s'\nlimits = [{ running = 1, key = 'header:Shop' }]\nredact = ['" + strings.Repeat("x", 200) + "']\n")
	checktest.OK(t, "ServeUnchecked()", a.ServeUnchecked(t.Context(), "job", lettered(t, 'A'), old))
	a.deployInPlan('B', shipping.Upload{Sidecar: old})
	a.deployInPlan('C', shipping.Upload{})
	a.await('C')
	checktest.Equal(t, "the timeout", a.timeout(), 5*time.Second)

	changed := shipping.Upload{Sidecar: append(old, "memory = '1MiB'"...)}
	wantError(t, "a changed sidecar", errorOf(a.try('D', changed)), shipping.ErrRefused, "cannot have a key")
	a.reloadPlans("[plans.basic]\ntimeout = '1s'")
	if c, err := a.try('D', shipping.Upload{}); err != nil || !strings.Contains(c.Warning, "more than plan basic allows") {
		t.Errorf("the sidecar in a lowered plan gives %+v, %v; want a warning", c, err)
	}
	a.reloadPlans(twoPlans)
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	again := shipping.Upload{Plan: "basic", Customer: "acme", Sidecar: old}
	wantError(t, "the sidecar of a removed handler", errorOf(a.try('D', again)), shipping.ErrRefused, "cannot have a key")
}

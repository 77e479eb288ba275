package shipping_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func TestEndsOfAPlansHandlerAreReported(t *testing.T) {
	a := planning(t).join("")
	var mu sync.Mutex
	var ends []string
	a.Owners.OnEnd(func(end shipping.End) {
		mu.Lock()
		defer mu.Unlock()
		ends = append(ends, fmt.Sprint(end.Job, " dated: ", !end.At.IsZero()))
	})
	remove := func() {
		checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
		checktest.Equal(t, "Removed()", a.Owners.Removed("job"), true)
		a.settled()
	}
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	a.deployInPlan('B', shipping.Upload{})
	remove()
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	remove()
	a.deployInPlan('A', shipping.Upload{Customer: "globex"})
	mu.Lock()
	defer mu.Unlock()
	checktest.Equal(t, "the ends", ends, []string{"job dated: true", "job dated: false", "job dated: true", "job dated: true"})
	if all := a.Owners.All(); len(all) != 1 || all[0].Job != "job" || all[0].Customer != "globex" || all[0].Removed {
		t.Errorf("All() = %+v, want the job of globex", all)
	}
}

func TestCommandsReadWhatTheHostHasOnItsDisk(t *testing.T) {
	a := planning(t).join("")
	checktest.Equal(t, "HasDeployed() at first", a.HasDeployed(), false)
	a.deployInPlan('A', shipping.Upload{Customer: "acme", Sidecar: []byte("timeout = '1s'")})
	a.await('A')
	c := *a.config.Load()
	owners := checktest.Must(shipping.OwnersOnDisk(t.Context(), &c))(t)
	checktest.Equal(t, "the customer, and HasDeployed()", []any{owners.CustomerOf("job"), a.HasDeployed()}, []any{"acme", true})
	module, sidecar, err := checktest.Must(shipping.Deployed(t.Context(), &c))(t)["job"].Read(t.Context())
	checktest.Equal(t, "the version", []any{module, string(sidecar), err}, []any{lettered(t, 'A'), "timeout = '1s'", nil})

	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	if removed := checktest.Must(shipping.Deployed(t.Context(), &c))(t)["job"]; removed == nil || removed.Read != nil {
		t.Errorf("a removed job has %+v, want an empty assignment, so that its file does not serve", removed)
	}
	c.Store.Handlers = false
	checktest.Equal(t, "the jobs without the store", len(checktest.Must(shipping.Deployed(t.Context(), &c))(t)), 0)
	checktest.Equal(t, "the owners without the store", len(checktest.Must(shipping.OwnersOnDisk(t.Context(), &c))(t).All()), 0)
}

func TestRedeployKeepsTheModule(t *testing.T) {
	a := sharing(t).join("")
	again := shipping.Upload{Job: "job", Sidecar: []byte("timeout = '7s'")}
	wantError(t, "Redeploy() without a version", errorOf(a.Redeploy(t.Context(), again)), drivers.ErrNotFound, "deploy one first")
	first := a.deploy('A')
	checktest.Equal(t, "Redeploy()", checktest.Must(a.Redeploy(t.Context(), again))(t), shipping.Change{Job: "job", Version: 2, Digest: first.Digest})
	a.settled()
	checktest.Equal(t, "the timeout", a.timeout(), 7*time.Second)
}

func TestADraftHasTheSettingsOfADeploy(t *testing.T) {
	a := planning(t).join("")
	draft := func(u shipping.Upload) (config.Handler, error) {
		u.Job = "job"
		h, _, err := a.Draft(t.Context(), u)
		return h, err
	}
	wantError(t, "a draft without a plan", errorOf(draft(shipping.Upload{Customer: "acme"})), shipping.ErrRefused, "not a handler of a plan")
	checktest.Equal(t, "the customer of a new job", checktest.Must(draft(shipping.Upload{Plan: "basic", Customer: "acme"}))(t).Customer, "acme")
	a.deployInPlan('A', shipping.Upload{Customer: "globex", Sidecar: []byte("timeout = '1s'"), Secrets: config.Secrets{"A": "kept", "B": "old"}})
	h := checktest.Must(draft(shipping.Upload{Secrets: config.Secrets{"B": "new"}}))(t)
	checktest.Equal(t, "the draft", []any{h.Customer, h.Timeout, h.Secrets["A"], h.Secrets["B"]}, []any{"globex", time.Second, "kept", "new"})
	checktest.Equal(t, "the versions", len(a.versions().Versions), 1)
}

func TestARemovalWarnsOfSchedules(t *testing.T) {
	a := sharing(t).join("")
	c := *a.config.Load()
	c.Schedules = map[string]schedule.Schedule{"own": {Queue: "q", Job: "job"}, "other": {Queue: "q", Job: "other"}}
	a.config.Store(&c)
	a.deploy('A')
	if got := checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t).Warning; !strings.Contains(got, "from [schedules.own], which") {
		t.Errorf("the warning is %q", got)
	}
}

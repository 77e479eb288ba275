package shipping_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

var tenth = &record.Rules{Percent: 10}

func TestANameMeansOneVersion(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("")
		for _, step := range []string{"A 2", "A first", "B 3", "C twice", "D twice", "E 5"} {
			checktest.Must(h.try(step[0], shipping.Upload{Label: step[2:]}))(t)
		}
		rollBack := func(n shipping.Name) error { return errorOf(h.Rollback(t.Context(), "job", n, "ops")) }
		wantError(t, "a number and a label", rollBack(shipping.Name{Any: "2"}), drivers.ErrInvalid, "version 1 by its label, version 2 by its number")
		wantError(t, "a label of two", rollBack(shipping.Name{Label: "twice"}), drivers.ErrInvalid, "with --number")
		wantError(t, "a number as a label", rollBack(shipping.Name{Label: "1"}), drivers.ErrNotFound, `no version "1"`)
		for name, want := range map[shipping.Name]byte{{Label: "2"}: 'A', {Number: 2}: 'B', {Any: "5"}: 'E', {Any: "4"}: 'D'} {
			checktest.OK(t, fmt.Sprint("a rollback to ", name), rollBack(name))
			h.await(want)
		}
	})
}

func TestDeploysOfAPipelineDuringACanary(t *testing.T) {
	inBothModes(t, func(t *testing.T, f *fleet) {
		h := f.join("")
		h.deploy('A')
		id := h.canary('B', *tenth).Canary
		checktest.Equal(t, "the canary of the same deploy", h.canary('B', *tenth).Canary, id)
		for _, u := range []shipping.Upload{{}, {Canary: tenth, Sidecar: []byte("timeout = '7s'")}} {
			wantError(t, "another deploy of its module", errorOf(h.try('B', u)), shipping.ErrConflict, "runs as a canary")
		}
		if c := h.canary('A', *tenth); c.Version != 1 || c.Canary != "" || h.versions().Canary.State != record.Rejected {
			t.Errorf("a deploy of the serving version returns %+v, want version 1 and the end of the canary", c)
		}
	})
}

func TestSecretsOfACanary(t *testing.T) {
	f := planning(t)
	a, b := f.join(""), f.join("")
	expect := func(what, serving, canary string) {
		t.Helper()
		hosttest.Eventually(t, patience, what, func() bool {
			return b.owner() == "basic job map["+serving+"]" && fmt.Sprint(b.CanarySecrets("job")) == "map["+canary+"]"
		})
	}
	a.deployInPlan('A', shipping.Upload{Secrets: config.Secrets{"K": "old", "L": "old"}})
	tried := shipping.Upload{Canary: tenth, Secrets: config.Secrets{"K": "new", "M": "new"}}
	a.deployInPlan('B', tried)
	expect("secrets for the canary alone", "K:old L:old", "K:new L:old M:new")
	a.deployInPlan('B', shipping.Upload{Canary: tenth, Secrets: config.Secrets{"K": "other"}})
	expect("a deploy with another secret to replace the canary", "K:old L:old", "K:other L:old")
	a.deployInPlan('B', tried)
	id := a.versions().Canary.ID
	a.deployInPlan('B', tried)
	checktest.Equal(t, "the canary after the same deploy", a.versions().Canary.ID, id)
	checktest.Must(a.ChangeSecrets(t.Context(), "job", shipping.SecretChange{Set: config.Secrets{"K": "both", "L": "both"}}))(t)
	expect("a change of both versions", "K:both L:both", "K:both L:both M:new")
	a.rollBack("")
	expect("a rejection to discard the secret", "K:both L:both", "")

	a.deployInPlan('A', tried)
	expect("a canary that differs only in its secrets", "K:both L:both", "K:new L:both M:new")
	a.rollBack("1")
	expect("a rollback to discard them", "K:both L:both", "")
	a.deployInPlan('B', tried)
	checktest.Must(a.Decide(t.Context(), "job", "", true, "ops"))(t)
	expect("a takeover with the secrets", "K:new L:both M:new", "")

	b.old.Store(true)
	tried.Secrets["K"] = "newer"
	wantError(t, "secrets beside an older host", errorOf(a.try('C', tried)), shipping.ErrRefused, "older guesthand")
}

func TestACanaryWaitsForEveryHost(t *testing.T) {
	f := sharing(t)
	a, b := f.join(""), f.join("")
	a.deploy('A')
	a.settled()
	b.stop()
	f.mu.Lock()
	f.living = append(f.living, b) // it lives, and never reports on the canary
	f.mu.Unlock()
	a.canary('B', record.Rules{Percent: 10, Successes: 1})
	hosttest.Eventually(t, patience, "the first host to load it", func() bool { return a.versions().Hosts[0].State == shipping.Ready })
	checktest.OK(t, "judging the canary", a.JudgeWith(t.Context(), "job", record.Counts{Succeeded: 1}))
	checktest.Equal(t, "the canary while a host loads it", a.versions().Canary.State, record.Running)
	f.mu.Lock()
	f.living = f.living[:1]
	f.mu.Unlock()
	a.await('B')
}

func TestAHostThatRefusesBothVersionsStopsACanary(t *testing.T) {
	f := sharing(t)
	a := f.join("")
	a.deploy('A')
	f.join(fmt.Sprintf("[handlers.job]\nsha256 = %q", strings.Repeat("0", 64)))
	a.canary('B', record.Rules{Percent: 10, Successes: 1})
	wantError(t, "accepting it", errorOf(a.Decide(t.Context(), "job", "", true, "ops")), shipping.ErrConflict, "has not loaded it")
	wantError(t, "a rollback to it", errorOf(a.Rollback(t.Context(), "job", shipping.Name{Number: 2}, "ops")), shipping.ErrConflict, "has not loaded it")
	checktest.OK(t, "judging the canary", a.JudgeWith(t.Context(), "job", record.Counts{Succeeded: 1}))
	if c := a.versions().Canary; c.State != record.Rejected || !strings.Contains(c.Reason, "refuses it") {
		t.Errorf("the canary is %s because %q, want that the host refuses it", c.State, c.Reason)
	}
}

func TestADeployNeverDropsTheVersionOfASleeper(t *testing.T) {
	t.Parallel()
	h := (&fleet{t: t}).join("[handlers.job]\ndurable = true")
	r := record.Record{Job: "job"}
	used := runcounts.Modules{}
	for n := range record.MaxAsleep {
		r.Serve(r.Add(record.Version{Digest: fmt.Sprint(n)}), time.Now())
		used.Add(fmt.Sprint(n), runcounts.Usage{Runs: 1, Wakes: time.Now().Add(time.Hour)})
	}
	h.Usage.GiveBack("job", used)
	checktest.OK(t, "a deploy of a kept version", h.CheckVersions(t.Context(), r, record.Version{Digest: "7"}))
	wantError(t, "one more version", h.CheckVersions(t.Context(), r, record.Version{Digest: "new"}), shipping.ErrRefused, "sleeping")
}

func TestTheNextDeployOfACustomerReplacesItsCanary(t *testing.T) {
	f := planning(t)
	a, b := f.join(""), f.join("")
	a.deployInPlan('A', shipping.Upload{})
	first := a.canary('B', *tenth).Canary
	wantError(t, "a deploy beyond the plan", errorOf(a.try('C', shipping.Upload{Sidecar: []byte("timeout = '1h'")})), shipping.ErrRefused, "timeout")
	checktest.Equal(t, "the canary after a refused deploy", a.versions().Canary.State, record.Running)
	if c := a.canary('C', *tenth); c.Canary == first || c.Canary == "" {
		t.Errorf("a second canary returns %+v", c)
	}
	checktest.Equal(t, "the hosts", a.settled(), "ready, ready")
	a.deploy('D')
	b.await('D')
	checktest.Equal(t, "the canary's end", b.versions().Canary.Reason, "a later deploy has replaced it")
}

func TestAnIdleCanaryDoesNotReadItsCounts(t *testing.T) {
	f := planning(t)
	h := f.join("")
	h.deployInPlan('A', shipping.Upload{})
	var polls, counts atomic.Int64
	f.board.Hook(func(_, key string) error {
		if strings.HasPrefix(key, "counts.") {
			counts.Add(1)
		} else {
			polls.Add(1)
		}
		return nil
	})
	h.canary('B', *tenth)
	h.settled()
	counts.Store(0)
	polls.Store(0)
	hosttest.Eventually(t, patience, "ten polls of the store", func() bool { return polls.Load() >= 10 })
	if n := counts.Load(); n > 3 {
		t.Errorf("meanwhile the host has read the counts %d times", n)
	}
}

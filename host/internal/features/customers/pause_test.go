package customers_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const pauseAcme, resumeAcme = "POST /v1/customers/acme/pause", "POST /v1/customers/acme/resume"

func isPaused(h *featuretest.Host, customer string) bool {
	return of(h).Paused(customer, "", "q", "job")
}

func TestPauseHoldsOnAllHostsAndThroughARestart(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a, b := s.Start("a"), s.Start("b")
		stored := fmt.Sprintf(`{"paused":[{"customer":"acme","at":%d}]}`, time.Now().UnixMilli())
		for range 2 {
			checktest.Equal(t, "the answer", featuretest.Read[customers.Changed](a.Call(pauseAcme, nil)),
				customers.Changed{Customer: "acme"})
			checktest.Equal(t, "the stored list", s.storedList(), stored)
			checktest.Equal(t, "who is paused", []bool{isPaused(a, "acme"), isPaused(b, "acme"), isPaused(b, "eve")},
				[]bool{true, true, false})
			s.Pass(time.Second)
		}
		a.Call("POST /v1/customers/globex/pause", nil).OK()
		a.Put(featuretest.Message("waits", "acme", succeeds))
		a.Stop()
		b.Stop()

		a = s.Start("a")
		s.run(a, featuretest.Message("runs", "eve", succeeds))
		s.Pass(30 * time.Second)
		checktest.Equal(t, "the runs during the pause", s.runs(a), "runs")
		waiting := checktest.Must(a.Waiting(t.Context(), ledger.Filter{}))(t)
		if len(waiting) != 1 || waiting[0].Why != "customer-paused" {
			t.Errorf("the waiting messages are %+v, want one with the reason customer-paused", waiting)
		}
		resumed := time.Now()
		a.Call(resumeAcme, nil).OK()
		a.Ended("waits")
		checktest.Between(t, "the time from the resume to the run", time.Since(resumed), 0, 3*time.Second)
		checktest.Equal(t, "globex is still paused", isPaused(a, "globex"), true)
	})
}

func TestPauseOfALimitedTokenHoldsOnlyItsJobs(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("the customer stays paused")
		a := s.Start("a")
		s.ship(a, "basic-sync", "basic", "acme")
		s.ship(a, "pro-sync", "pro", "acme")
		a.As("TEAM").Call(pauseAcme, nil).OK()
		a.As("BACKEND").Call(pauseAcme, nil).OK()
		for place, want := range map[[3]string]bool{
			{"", "q", "job"}: true, {"", "other", "job"}: false, {"", "q", "effects"}: false,
			{"basic", "other", "not-deployed"}: true, {"pro", "q", "pro-sync"}: false,
		} {
			checktest.Equal(t, fmt.Sprint("paused in ", place), of(a).Paused("acme", place[0], place[1], place[2]), want)
		}
		for _, job := range []string{"job", "effects", "basic-sync", "pro-sync"} {
			a.Put(effect(job, job, "acme"))
		}
		s.Pass(20 * time.Second)
		checktest.Equal(t, "the runs", s.runs(a), "effects pro-sync")
	})
}

func TestTokenEndsOnlyThePausesWithinItsLimit(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.ship(a, "sync", "basic", "acme")
		paused := func() bool { return of(a).Paused("acme", "basic", "q", "sync") }
		a.As("ACME").Call(pauseAcme, nil).OK()
		a.As("BACKEND").Call(pauseAcme, nil).OK()
		a.As("ACME").Call(resumeAcme, nil).Refused(http.StatusForbidden, "acme stays paused, because a token with other rights than acme")
		checktest.Equal(t, "paused after the customer's own resume", paused(), true)
		a.As("ACME").Call(pauseAcme, nil).OK()
		a.As("BACKEND").Call(resumeAcme, nil).OK()
		checktest.Equal(t, "paused after the backend's resume", paused(), false)
		checktest.Equal(t, "the stored list", s.storedList(), "{}")
	})
}

func TestSilentHostLearnsOfAPauseFromTheStore(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a, b := s.Start("a"), s.Start("b")
		s.Pass(3 * time.Second)
		s.Fail(func(c featuretest.Call) error {
			if c.Host == "b" && strings.HasPrefix(c.Key, "customers") {
				return errBroker
			}
			return nil
		})
		checktest.Equal(t, "the silent hosts", featuretest.Read[customers.Changed](a.Call(pauseAcme, nil)).Silent, []string{"b"})
		checktest.Equal(t, "the silent hosts for a limited token",
			featuretest.Read[customers.Changed](a.As("TEAM").Call(pauseAcme, nil)).Silent,
			[]string{api.HiddenReasons})
		s.Pass(20 * time.Second)
		checktest.Equal(t, "paused on the silent host", isPaused(b, "acme"), false)
		const warning = "cannot read the paused and erased customers"
		checktest.Equal(t, "the warnings of a and b", []int{strings.Count(a.Log.String(), warning), strings.Count(b.Log.String(), warning)},
			[]int{0, 1})
		unread := a.ProblemsOf(problems.Unread)
		checktest.Equal(t, "the hosts that use their last copy", []any{len(unread), unread[0].Workers}, []any{1, []string{"b"}})
		s.Fail(nil)
		s.Pass(5 * time.Second)
		checktest.Equal(t, "paused after five seconds", isPaused(b, "acme"), true)
	})
}

func TestHostReadsTheListOnlyAfterAChange(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.storeList(`{"paused":[{"customer":"acme","at":1}]}`)
		a := s.Start("a")
		s.Pass(time.Second)
		checktest.OK(t, "storing the list", s.Bucket(membership.Bucket).Put(t.Context(), []byte("customers"), []byte("{}"), 0))
		s.Pass(11 * time.Second)
		checktest.Equal(t, "paused while the version is the same", isPaused(a, "acme"), true)
		s.storeList("{}")
		s.Pass(5 * time.Second)
		checktest.Equal(t, "paused after the version has changed", isPaused(a, "acme"), false)
	})
}

func TestListOfANewerHostIsLeftAlone(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.storeList(`{"format":1,"paused":[{"customer":"acme","at":1}]}`)
		a := s.Start("a")
		s.Pass(time.Second)
		s.storeList(`{"format":2}`)
		s.Pass(5 * time.Second)
		contains(t, "the answer", a.Call(resumeAcme, nil).Body, "has format 2", true)
		checktest.Equal(t, "the stored list", s.storedList(), `{"format":2}`)
		checktest.Equal(t, "paused", isPaused(a, "acme"), true)
	})
}

func TestPauseFailsIfTheStoreRefusesIt(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		for _, key := range []string{"customers", "customers.version"} {
			s.Fail(func(c featuretest.Call) error {
				if c.Key == key && c.Writes {
					return errBroker
				}
				return nil
			})
			for _, request := range []string{pauseAcme, "DELETE /v1/customers/acme"} {
				contains(t, "the answer", a.Call(request, nil).Body, "change the list of paused and erased customers: ", true)
			}
		}
	})
}

func TestNarrowTokenCanResumeButNotPauseInAHalfFullList(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.storeList(fmt.Sprintf(`{"paused":[{"customer":%q,"at":1},{"customer":"eve","at":1,"places":["q/job"]}]}`,
			strings.Repeat("x", 300<<10)))
		contains(t, "the answer", a.As("TEAM").Call(pauseAcme, nil).Body, "too many customers are paused", true)
		a.As("TEAM").Call("POST /v1/customers/eve/pause", nil).OK()
		a.As("TEAM").Call("POST /v1/customers/eve/resume", nil).OK()
		a.Call(pauseAcme, nil).OK()
		checktest.Equal(t, "acme and eve are paused", []bool{isPaused(a, "acme"), isPaused(a, "eve")}, []bool{true, false})
	})
}

func TestOlderHostPreventsPausesAndErasures(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		older := membership.New(membership.Options{Bucket: s.Bucket(membership.Bucket), ID: "old", Name: "old", Logger: slog.New(slog.DiscardHandler),
			Entry: func() any { return map[string]string{"worker": "old"} }})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { older.Run(ctx) })
		defer running.Wait()
		defer stop()
		s.Pass(3 * time.Second)
		for _, request := range []string{pauseAcme, "GET /v1/customers/acme", "DELETE /v1/customers/acme"} {
			a.Call(request, nil).Refused(http.StatusConflict, "host old runs an older guesthand")
		}
		stop()
		s.Pass(time.Second)
		a.Call(pauseAcme, nil).OK()
	})
}

// twoBrokers removes the broker under [store], and gives the queue "other" a broker of its own.
var twoBrokers = []string{"store = false\nplans = false\nadmin.tokens = false", "brokers.c.driver = 'second'\nqueues.other.broker = 'c'"}

func TestSeveralBrokersNeedOneForTheList(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", twoBrokers...)
		for _, request := range []string{pauseAcme, resumeAcme, "DELETE /v1/customers/acme"} {
			contains(t, "the answer", a.Call(request, nil).Body, "no broker keeps the list of paused and erased customers for all queues",
				true)
		}
		s.run(a, featuretest.Message("m", "acme", succeeds))
		checktest.Equal(t, "the runs", s.runs(a), "m")
	})
}

func TestRemovalEndsThePausesOfItsJob(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		pauses := func() (jobs string) {
			for _, p := range checktest.Must(a.Lookup().Pauses())(t).Of("q") {
				jobs += p.Job + ";"
			}
			return jobs
		}
		s.ship(a, "sync", "basic", "eve")
		for _, job := range []string{"sync", "job"} {
			checktest.OK(t, "pausing", a.Pause(t.Context(), worker.Pause{Queue: "q", Job: job}))
		}
		s.Pass(time.Second)
		s.Fail(func(c featuretest.Call) error {
			if c.Bucket == membership.Bucket && c.Key == "board" && c.Writes {
				return errBroker
			}
			return nil
		})
		a.Call("DELETE /v1/handlers/sync", nil).OK()
		s.Pass(3 * time.Second)
		const warning = "could not end the pause of a removed handler"
		checktest.Equal(t, "the warnings", strings.Count(a.Log.String(), warning), 1)
		s.Fail(nil)
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the pauses after the removal", pauses(), "job;")

		// The name's next handler can be paused before it is deployed.
		checktest.OK(t, "pausing", a.Pause(t.Context(), worker.Pause{Queue: "q", Job: "sync"}))
		s.ship(a, "sync", "basic", "eve")
		contains(t, "the pauses after the next deploy", pauses(), "sync;", true)
	})
}

func TestHandlersOwnPauseEndsWithTheHandler(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("the message that has asked for the pause stays delayed")
		a := s.Start("a")
		s.ship(a, "sync", "basic", "eve")
		a.Put(effect("pauses", "sync", "", pauseForADay))
		s.Pass(time.Second)
		a.Call("DELETE /v1/handlers/sync", nil).OK()
		s.ship(a, "sync", "basic", "eve")
		a.Put(effect("next", "sync", ""))
		s.Pass(20 * time.Second)
		contains(t, "the runs", s.runs(a), "next", true)
	})
}

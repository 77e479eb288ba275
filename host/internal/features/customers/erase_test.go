package customers_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

const (
	eraseEve    = "DELETE /v1/customers/eve"
	results     = "guesthand.results"
	limitedNote = "the token is limited, so what the customer has in other jobs stays; a token without a limit erases that too"
)

// fill gives a customer a bit of everything, in a handler of its own and in the operator's. Each id begins with "ID-of-CUSTOMER".
func (s shop) fill(h *featuretest.Host, customer string) {
	s.T.Helper()
	job, id := customer+"-sync", "ID-of-"+customer
	s.ship(h, job, "basic", customer)
	s.run(h, effect(id+"-1", job, "", put("a", "1"), put("b", "2")), effect(id+"-2", job, "", die("")),
		featuretest.Message(id+"-3", customer, dies+";died-of-"+customer))
	h.Put(later(effect(id+"-4", job, "")), later(featuretest.Message(id+"-5", customer, succeeds)))
	for name, d := range map[string]schedules.Definition{"-own": {Job: job}, "-shared": {Job: "job", Customer: customer}} {
		d.Queue, d.Cron = "q", "0 0 1 6 *"
		h.Call("PUT /v1/schedules/"+customer+name, d).OK()
	}
	s.Pass(10 * time.Second)
}

// shown returns the answers of all routes that read.
func shown(h *featuretest.Host) (all string) {
	names := strings.NewReplacer("{queue}", "q", "{job}", "eve-sync")
	for path, methods := range featuretest.Read[struct{ Paths map[string]map[string]any }](h.Call("GET /v1/openapi.json", nil)).Paths {
		if methods["get"] != nil && path != "/v1/live" {
			all += h.Call("GET "+names.Replace(path), nil).Body
		}
	}
	return all
}

func holdings(c featuretest.Client, customer string) customers.Holdings {
	return featuretest.Read[customers.Holdings](c.Call("GET /v1/customers/"+customer, nil))
}

// filled is what fill leaves.
func filled(customer string) customers.Holdings {
	return customers.Holdings{Erased: customers.Erased{Customer: customer, Handlers: []string{customer + "-sync"}}, Secrets: 1,
		Schedules: 2,
		Counts:    customers.Counts{Values: 2, Waiting: 2, Dead: 2, Results: 3, Runs: 3}}
}

func nothing(customer string) customers.Holdings {
	return customers.Holdings{Erased: customers.Erased{Customer: customer, Handlers: []string{}}}
}

func TestEraseDeletesAllOfOneCustomerOnAllHosts(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("the other customer's delayed messages stay")
		b := s.Start("b")
		s.fill(b, "eve")
		s.fill(b, "acme")
		a := s.Start("a")
		s.Pass(3 * time.Second)
		a.Call("POST /v1/customers/eve/pause", nil).OK()
		for _, h := range []*featuretest.Host{a, b} {
			checktest.Equal(t, "what eve has", holdings(h.Client, "eve"), filled("eve"))
			contains(t, "the causes", h.Call("GET /v1/overview", nil).Body, "ID-of-eve", true)
		}
		recorded := base64.StdEncoding.EncodeToString([]byte(dies + ";died-of-eve"))
		for _, marker := range []string{"ID-of-eve", recorded} {
			contains(t, "the disk", s.disk(b), marker, true)
		}
		contains(t, "the store", s.values(results), "ID-of-eve", true)

		checktest.Equal(t, "the answer", featuretest.Read[customers.Erased](a.Call(eraseEve, nil)), filled("eve").Erased)
		contains(t, "the log", a.Log.String(), "handlers=1", true)
		for _, marker := range []string{"ID-of-eve", recorded} {
			contains(t, "the disk", s.disk(b), marker, false)
		}
		contains(t, "the store", s.values(results), "ID-of-eve", false)
		contains(t, "the store", s.values(results), "ID-of-acme-5", true)
		contains(t, "the disk", s.disk(b), base64.StdEncoding.EncodeToString([]byte(dies+";died-of-acme")), true)
		for _, h := range []*featuretest.Host{a, b} {
			contains(t, "an answer", shown(h), "-of-eve", false)
			checktest.Equal(t, "eve is paused", isPaused(h, "eve"), false)
		}
		checktest.Equal(t, "what eve has", holdings(a.Client, "eve"), nothing("eve"))
		checktest.Equal(t, "what acme has", holdings(a.Client, "acme"), filled("acme"))
		checktest.Equal(t, "the queue", fmt.Sprint(s.depth(), " ", s.dead(a, "q")), "2 ID-of-acme-2 ID-of-acme-3")
		checktest.Equal(t, "the list", listed(a.Client, "?customer=eve"), "")
		checktest.Equal(t, "the runs in the usage", featuretest.Read[meter.Report](a.Call("GET /v1/usage?customer=eve", nil)).Total.Runs, 3)

		checktest.Equal(t, "a second answer", featuretest.Read[customers.Erased](a.Call(eraseEve, nil)), nothing("eve").Erased)
		checktest.Equal(t, "the marks of eve", strings.Count(s.storedList(), "eve"), 1)
		s.ship(a, "eve-sync", "basic", "eve")
		s.run(a, effect("again", "eve-sync", ""))
		contains(t, "the list after eve's return", listed(a.Client, "?customer=eve"), "dead=0 runs=1", true)
	})
}

func TestLimitedTokenErasesOnlyWithinItsLimit(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		b := s.Start("b")
		s.fill(b, "eve")
		s.ship(b, "eve-pro", "pro", "eve")
		a := s.Start("a")
		s.Pass(3 * time.Second)
		a.Call("POST /v1/customers/eve/pause", nil).OK()
		notes := []string{limitedNote, "the token does not reach 1 of the customer's handlers, which stay"}
		team := customers.Holdings{Erased: customers.Erased{Customer: "eve", Handlers: []string{}, Notes: notes},
			Schedules: 1,
			Counts:    customers.Counts{Waiting: 1, Dead: 1, Results: 1, Runs: 1}}
		backend := customers.Holdings{Erased: customers.Erased{Customer: "eve", Handlers: []string{"eve-sync"},
			Notes: notes},
			Secrets: 1, Schedules: 1, Counts: customers.Counts{Values: 2, Waiting: 1, Dead: 1, Results: 2, Runs: 2}}
		checktest.Equal(t, "what the backend would erase", holdings(a.As("BACKEND"), "eve"), backend)
		checktest.Equal(t, "the backend's answer", featuretest.Read[customers.Erased](a.As("BACKEND").Call(eraseEve, nil)), backend.Erased)
		checktest.Equal(t, "the runs", s.runs(b), "ID-of-eve-3")
		checktest.Equal(t, "what the team would erase", holdings(a.As("TEAM"), "eve"), team)
		a.As("TEAM").Call(eraseEve, nil).OK()
		left := nothing("eve")
		left.Handlers, left.Secrets = []string{"eve-pro"}, 1
		checktest.Equal(t, "what is left", holdings(a.Client, "eve"), left)
		checktest.Equal(t, "the operator's pause holds", isPaused(a, "eve"), true)
		a.As("SUPPORT").Call(eraseEve, nil).OK() // no handler within its limit is left, so it needs no role deploy
	})
}

func TestEraseStopsRunsInProgress(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", "queues.q.concurrency = 4")
		a.Put(featuretest.Message("ID-of-eve", "eve", "hang"), featuretest.Message("other", "acme", "sleep 20000"))
		s.Pass(time.Second)
		began := time.Now()
		a.Call(eraseEve, nil).OK()
		checktest.Between(t, "the time of the erasure", time.Since(began), time.Second, 2*time.Second)
		checktest.Equal(t, "the unfinished messages", s.depth(), 1)
		checktest.Equal(t, "the other customer's run", a.Ended("other").Outcome, "success")
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the runs and dead letters", s.runs(a)+s.dead(a, "q"), "other")
		contains(t, "the disk", s.disk(a), "ID-of-eve", false)
		for id, want := range map[string]bool{"ID-of-eve": false, "other": true} {
			contains(t, "the store", s.values(results), `{"row":{"id":"`+id, want)
		}
	})
}

func TestEraseCoversWhatIsSentUntilAllHostsHaveReadTheMark(t *testing.T) {
	for _, slow := range []time.Duration{50 * time.Millisecond, 600 * time.Millisecond} {
		inShop(t, func(t *testing.T, s shop) {
			a, b := s.Start("a"), s.Start("b")
			s.Pass(10 * time.Second)
			var first atomic.Bool
			s.Fail(func(c featuretest.Call) error {
				if c.Host == "b" && c.Key == "customers" && !first.Swap(true) { // a run on b sends while b reads the list
					time.Sleep(slow)
					b.Put(later(featuretest.Message("follow-up", "eve", succeeds)))
				}
				return nil
			})
			a.Call(eraseEve, nil).OK()
			checktest.Equal(t, "b has read the list", first.Load(), true)
			checktest.Equal(t, fmt.Sprint("the messages that stay beside a host that takes ", slow), s.depth(), 0)
		})
	}
}

func TestNoMessageIsMergedIntoAnErasedOne(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", "handlers.job.unique = true")
		a.Put(featuretest.Message("erased", "eve", succeeds))
		s.Pass(100 * time.Millisecond) // it waits for its duplicates
		a.Call(eraseEve, nil).OK()
		a.Put(featuretest.Message("new", "eve", succeeds), featuretest.Message("duplicate", "eve", succeeds))
		outcomes := []string{a.Ended("new").Outcome, a.Ended("duplicate").Outcome}
		checktest.Equal(t, "the outcomes", slices.Sorted(slices.Values(outcomes)), []string{"merged", "success"})
	})
}

func TestHostThatWasAwayErasesItsPartOnce(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		away := s.Start("away")
		s.run(away, featuretest.Message("ID-of-eve", "eve", succeeds), featuretest.Message("ID-of-globex", "globex", succeeds),
			featuretest.Message("kept", "acme", succeeds))
		away.Stop()
		a := s.Start("a")
		a.Call(eraseEve, nil).OK()
		a.Call("DELETE /v1/customers/globex", nil).OK()
		a.Stop()
		contains(t, "the disk of the stopped host", s.disk(away), "ID-of-eve", true)
		away = s.Start("away")
		s.Pass(time.Second)
		contains(t, "the disk after the return", s.disk(away), "ID-of-", false)
		s.run(away, featuretest.Message("second-life", "eve", succeeds))
		away.Stop()
		away = s.Start("away")
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the runs after another start", s.runs(away), "kept second-life")
		contains(t, "the store", s.values(results), "second-life", true)
	})
}

func TestHostThatWasCutOffErasesWhatItHasWrittenMeanwhile(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		b := s.Start("b")
		b.Put(featuretest.Message("ID-of-eve", "eve", "sleep 30000"))
		a := s.Start("a")
		s.Pass(3 * time.Second)
		s.cutOff("b")
		checktest.Equal(t, "the silent hosts before", holdings(a.As("TEAM"), "eve").Silent, []string{api.HiddenReasons})
		checktest.Equal(t, "the silent hosts", featuretest.Read[customers.Erased](a.Call(eraseEve, nil)).Silent, []string{"b"})
		s.Pass(40 * time.Second)
		checktest.Equal(t, "the runs of the silent host", s.runs(b), "ID-of-eve")
		contains(t, "the store", s.values(results), "ID-of-eve", true)
		s.Fail(nil)
		s.Pass(10 * time.Second)
		contains(t, "the disk or the store", s.disk(b)+s.values(results), "ID-of-eve", false)
	})
}

// A host that has lost its connection copies its results to the store when it returns, before it has read of the erasure.
func TestHostThatWasCutOffErasesResultsThatArriveLate(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		b := s.Start("b")
		s.run(b, featuretest.Message("ID-of-eve", "eve", succeeds))
		a := s.Start("a")
		s.Pass(3 * time.Second)
		bucket, late := s.Bucket(results), map[string][]byte{}
		keys, _, err := bucket.ListKeys(t.Context(), nil, "", 100)
		checktest.OK(t, "listing the results", err)
		for _, key := range keys {
			late[string(key)] = checktest.Must(bucket.Get(t.Context(), key))(t)
		}
		s.cutOff("b")
		a.Call(eraseEve, nil).OK()
		for key, value := range late {
			checktest.OK(t, "storing a result", bucket.Put(t.Context(), []byte(key), value, 0))
		}
		contains(t, "the store", s.values(results), "ID-of-eve", true)
		s.Fail(nil)
		s.Pass(10 * time.Second)
		contains(t, "the store after the return", s.values(results), "ID-of-eve", false)
	})
}

func TestHostThatWasCutOffErasesItsLateDeadLetter(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", "queues.q.retry.delay = '5s'")
		a.Put(featuretest.Message("late", "eve", "1|"+dies))
		s.Pass(time.Second)
		s.cutOff("a")
		s.storeList(fmt.Sprintf(`{"erased":[{"customer":"eve","at":%d}]}`, time.Now().UnixMilli()))
		s.Until("the dead letter", func() bool { return s.dead(a, "q") == "late" })
		s.Fail(nil)
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the runs and dead letters", s.runs(a)+s.dead(a, "q"), "")
	})
}

// The mark stands alone, as it does if the broker cannot delete waiting messages, or if the leader of the erasure has crashed.
func TestHostDropsErasedMessagesOnDelivery(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		checktest.OK(t, "pausing", a.Pause(t.Context(), worker.Pause{Queue: "q"}))
		a.Put(featuretest.Message("erased", "eve", dies), featuretest.Message("other", "acme", succeeds),
			effect("outside", "effects", "eve"))
		s.Pass(time.Second)
		at := time.Now().UnixMilli()
		s.Pass(time.Second)
		a.Put(featuretest.Message("new", "eve", succeeds))
		s.storeList(fmt.Sprintf(`{"erased":[{"customer":"eve","at":%d,"places":["q/job"]},{"customer":"globex","at":%d}]}`, at, at+2000))
		s.Pass(10 * time.Second)
		checktest.OK(t, "resuming", a.Resume(t.Context(), worker.Pause{Queue: "q"}))
		s.Until("an empty queue", func() bool { return s.depth() == 0 })
		s.Pass(time.Second)
		checktest.Equal(t, "the runs and dead letters", s.runs(a)+s.dead(a, "q"), "new other outside")
	})
}

func TestHostThatCannotEraseSaysSoAndTriesAgain(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.ExpectError("could not erase a customer on this host")
		a, b := s.Start("a"), s.Start("b")
		s.Pass(3 * time.Second)
		obstacle := filepath.Join(b.Config().Data, "records", "job", "folder.jsonl")
		checktest.OK(t, "making a folder in the place of a recording", os.MkdirAll(obstacle, 0o700))
		began := time.Now()
		contains(t, "the answer", a.Call(eraseEve, nil).Body, "only a part of eve is erased, so repeat the erasure: host b: open ", true)
		limited := a.As("TEAM").Call("DELETE /v1/customers/acme", nil).Body
		contains(t, "the answer to a limited token", limited, "so repeat the erasure: "+api.HiddenReasons, true)
		contains(t, "the log", a.Log.String(), `msg="could not erase all of a customer" customer=acme`, true)
		s.Pass(20 * time.Second)
		found := b.ProblemsOf("erasure")
		if len(found) != 1 || !strings.HasPrefix(found[0].Text, "this host cannot erase a customer: open ") {
			t.Fatalf("the problems are %+v, want one about the recording", found)
		}
		checktest.Between(t, "the beginning of the problem", found[0].First.Sub(began), 0, 3*time.Second)
		const line = "could not erase a customer on this host"
		checktest.Equal(t, "the errors in the log", strings.Count(b.Log.String(), line), 1)
		checktest.OK(t, "removing the folder", os.Remove(obstacle))
		s.Pass(6 * time.Second)
		checktest.Equal(t, "the problems after the repair", len(b.ProblemsOf("erasure")), 0)
		a.Call(eraseEve, nil).OK()

		checktest.OK(t, "making the folder again", os.MkdirAll(obstacle, 0o700))
		contains(t, "the answer of the host itself", b.Call(eraseEve, nil).Body, "host b: open ", true)
		checktest.Equal(t, "the errors in the log", strings.Count(b.Log.String(), line), 2)
	})
}

func TestFailedRemovalKeepsThePauseUntilTheErasureIsRepeated(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.fill(a, "eve")
		a.Call("POST /v1/customers/eve/pause", nil).OK()
		s.Fail(func(c featuretest.Call) error {
			if c.Writes && strings.HasPrefix(c.Key, "records.") {
				return errBroker
			}
			return nil
		})
		contains(t, "the answer", a.Call(eraseEve, nil).Body, "only a part of eve is erased", true)
		left := filled("eve")
		left.Schedules, left.Counts = 0, customers.Counts{Values: 2}
		checktest.Equal(t, "what is left", holdings(a.Client, "eve"), left)
		checktest.Equal(t, "eve is paused", isPaused(a, "eve"), true)
		s.Fail(nil)
		a.Call(eraseEve, nil).OK()
		checktest.Equal(t, "what is left after the repetition", holdings(a.Client, "eve"), nothing("eve"))
	})
}

func TestEraseDeletesValuesThatCameAfterTheRemoval(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.ship(a, "sync", "basic", "eve")
		bucket := a.Shipping().Owners.Of("sync").Bucket()
		a.Call("DELETE /v1/handlers/sync", nil).OK()
		s.Pass(10 * time.Second)
		checktest.OK(t, "storing a value", s.Bucket(bucket).Put(t.Context(), []byte("k"), []byte("late"), 0))
		checktest.Equal(t, "the values", holdings(a.Client, "eve").Values, 1)
		a.Call(eraseEve, nil).OK()
		checktest.Equal(t, "the values after the erasure", s.values(bucket), "")
	})
}

func TestEarlierOwnerOfANameCanBeErased(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.ship(a, "sync", "basic", "eve")
		s.run(a, effect("ID-of-eve", "sync", ""))
		a.Call("DELETE /v1/handlers/sync", nil).OK()
		s.ship(a, "sync", "basic", "acme")
		s.run(a, effect("ID-of-acme", "sync", ""))
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the removed handlers", featuretest.Read[customers.Erased](a.As("BACKEND").Call(eraseEve, nil)).Handlers,
			[]string{})
		checktest.Equal(t, "the runs", s.runs(a), "ID-of-acme")
		contains(t, "the store", s.values(results), "ID-of-eve", false)
	})
}

func TestEraseTakesTheMessagesForOnDead(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", "on_dead = 'effects'")
		checktest.OK(t, "pausing", a.Pause(t.Context(), worker.Pause{Queue: "q", Job: "effects"}))
		for _, customer := range []string{"eve", "acme"} {
			s.ship(a, customer+"-sync", "basic", customer)
			s.run(a, effect("ID-of-"+customer, customer+"-sync", "", die("")))
		}
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the messages for on_dead", s.depth(), 2)
		a.Call(eraseEve, nil).OK()
		checktest.OK(t, "resuming", a.Resume(t.Context(), worker.Pause{Queue: "q", Job: "effects"}))
		s.Pass(20 * time.Second)
		runs := a.Call("GET /v1/runs?job=effects", nil).Body
		contains(t, "the runs of on_dead", runs, `"customer":"acme"`, true)
		contains(t, "the runs of on_dead", runs, `"customer":"eve"`, false)
		contains(t, "the disk or an answer", s.disk(a)+shown(a), "ID-of-eve", false)
	})
}

// A list of the broker shows only the beginning of these payloads, and the host has no ledger to note the erasure in. It has its broker
// for itself, so its results are in a file.
func TestEraseOfACustomerInThePayloadWithoutALedger(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("the other customer's delayed message stays")
		config := []string{"ledger = false",
			"customer = 'json:/tenant'\nledger.driver = 'none'\nqueues.q.retry.delay = '1s'\nbrokers.b.driver = 'alone'"}
		message := func(id, tenant string) drivers.Message {
			// The handler fails on the JSON before the bar, and succeeds in its second run.
			return featuretest.Message(id, "",
				fmt.Sprintf(`{"padding": %q, "tenant": %q, "steps": "|0|"}`, strings.Repeat("x", 100<<10), tenant))
		}
		a := s.Start("a", config...)
		s.run(a, message("ID-of-eve-1", "eve"))
		a.Put(later(message("ID-of-eve-2", "eve")), later(message("ID-of-acme", "acme")))
		s.Pass(10 * time.Second)
		checktest.Equal(t, "what eve has", holdings(a.Client, "eve").Counts, customers.Counts{Waiting: 1, Results: 1})
		contains(t, "the disk", s.disk(a), "ID-of-eve", true)
		a.Call(eraseEve, nil).OK()
		contains(t, "the disk", s.disk(a), "ID-of-eve", false)
		checktest.Equal(t, "what eve and acme have",
			[]customers.Counts{holdings(a.Client, "eve").Counts, holdings(a.Client, "acme").Counts},
			[]customers.Counts{{}, {Waiting: 1}})
		s.run(a, message("second-life", "eve"))
		a.Stop()
		a = s.Start("a", config...)
		a.Call("DELETE /v1/customers/nobody", nil).OK() // which waits for the earlier erasure too
		a.Call("GET /v1/messages/second-life", nil).Refused(http.StatusOK, `"state":"succeeded"`)
	})
}

func TestMarksOfErasuresHaveDifferentTimes(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		ahead := time.Now().Add(time.Minute).UnixMilli() // the clock of another host
		s.storeList(fmt.Sprintf(`{"erased":[{"customer":"acme","at":%d}]}`, ahead))
		s.Start("a").As("TEAM").Call(eraseEve, nil).OK()
		checktest.Equal(t, "the stored list", s.storedList(),
			fmt.Sprintf(`{"erased":[{"customer":"acme","at":%d},{"customer":"eve","at":%d,"places":["q/job"],"token":"team"}]}`, ahead, ahead+1))
		checktest.Equal(t, "the time of the answer", time.Now().UnixMilli(), ahead+1001)
	})
}

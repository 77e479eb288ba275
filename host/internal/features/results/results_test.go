package results_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/results"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

var (
	errDown = errors.New("the store is down")
	bucket  = resultstore.BucketOptions(0).Name
)

func refOf(sent drivers.Sent) resultstore.Ref {
	return resultstore.Ref{Queue: "q", Job: "job", ID: sent.ID, Ticket: sent.Ticket}
}

// outcome returns the outcome that a host has for a message, or "".
func outcome(t *testing.T, in interface{ Features() feature.Parts }, sent drivers.Sent) string {
	t.Helper()
	if end := checktest.Must(featuretest.Of[results.Results](in).StoreOf("q").End(t.Context(), refOf(sent)))(t); end != nil {
		return end.Row.Outcome
	}
	return ""
}

func TestSettings(t *testing.T) {
	for lines, want := range map[string]string{
		"":                          "24h0m0s 268435456",
		"keep = '1h'\nmax = '1MiB'": "1h0m0s 1048576",
		"keep = 'off'":              "0s 268435456",
		"keep = 'long'":             "results.keep",
		"max = '1023KiB'":           "results.max",
	} {
		text := "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n[results]\n" + lines
		c, err := config.Parse("config.toml", []byte(text), os.LookupEnv, []*drivers.Kind{&memdriver.Kind}, results.Feature.Settings)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Results.Keep, c.Results.Max)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q gives %s, want %s", lines, got, want)
		}
	}
}

func TestEachMessageOfASendHasItsOwnAnswer(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		r := featuretest.Of[results.Results](a)
		sent := checktest.Must(r.Send(t.Context(), "q", []drivers.Message{
			{ID: "forged", Job: "job", Headers: drivers.Header{abi.HeaderParent: {"p"}}},
			featuretest.Message("first", "", "0"),
			{ID: "wrong", Job: "job", Headers: drivers.Header{abi.HeaderResult: {"all"}}},
			featuretest.Message("second", "", "12"),
		}))(t)
		s.Pass(time.Second)
		var got []string
		for _, one := range sent {
			got = append(got, fmt.Sprintf("%s %t %s", one.ID, errors.Is(one.Err, drivers.ErrInvalid), outcome(t, b, one)))
		}
		checktest.Equal(t, "the ids, refusals and outcomes", got,
			[]string{"forged true ", "first false success", "wrong true ", "second false permanent"})
		checktest.Equal(t, "the runs", len(checktest.Must(a.AllRuns(t.Context(), ledger.Filter{}))(t).Items), 2)

		_, err := r.Send(t.Context(), "absent", []drivers.Message{{Job: "job"}})
		checktest.Equal(t, "an unknown queue is refused, and has no store", []bool{err != nil, r.StoreOf("absent") == nil},
			[]bool{true, true})
	})
}

func TestWhereResultsAreKept(t *testing.T) {
	for text, want := range map[string]struct {
		places []string
		shared bool
	}{
		"":                                       {[]string{"", "b"}, true},
		"brokers.b.driver = 'alone'":             {[]string{""}, false},
		"brokers.b.driver = 'bare'\nstore=false": {[]string{""}, false},
		"results.keep = 'off'":                   {},
	} {
		featuretest.Run(t, text, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			sent := a.Put(featuretest.Message("m", "", "12"))[0]
			s.Pass(time.Second)
			var places []string
			for _, line := range a.Scrape("guesthand_store_dropped_total") {
				if _, place, _ := strings.Cut(line, `place="`); strings.Contains(line, `store="results"`) {
					places = append(places, place[:strings.Index(place, `"`)])
				}
			}
			checktest.Equal(t, "the places of the stores with "+text, places, want.places)
			if want.places == nil {
				checktest.Equal(t, "the store", featuretest.Of[results.Results](a).StoreOf("q"), nil)
				return
			}
			checktest.Equal(t, "the outcome", outcome(t, a, sent), "permanent")
			checktest.Equal(t, "another host has the outcome", outcome(t, s.Command("b"), sent) != "", want.shared)
		})
	}
}

func TestReplayOutdatesAResult(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		sent := a.Put(featuretest.Message("m", "", "12"))[0]
		a.Ended("m")
		a.Stop()
		command := s.Command("a")
		store := featuretest.Of[results.Results](command).StoreOf("q")
		end, letters := checktest.Must(store.End(t.Context(), refOf(sent)))(t), checktest.Must(command.Dead(t.Context(), "q"))(t)
		checktest.Equal(t, "Replayed() before", checktest.Must(store.Replayed(t.Context(), end))(t), false)
		s.Pass(time.Second)
		checktest.OK(t, "the replay", letters.ReplayDead(t.Context(), checktest.Must(letters.GetDead(t.Context(), "m"))(t)[0].Entry))
		checktest.Equal(t, "Replayed() afterwards", checktest.Must(store.Replayed(t.Context(), end))(t), true)
	})
}

func TestCommandKeepsTheEndsOfCancelledMessages(t *testing.T) {
	featuretest.Run(t, "queues.q.handler = 'effects'", func(t *testing.T, s *featuretest.Site) {
		r := featuretest.Of[results.Results](s.Command("a"))
		waited := &drivers.Delivery{ID: "m", Job: "job", Key: "k", Headers: drivers.Header{abi.HeaderTicket: {"t"}}}
		waited.Carry.Failures = 2
		r.KeepCancelled("q", []*drivers.Delivery{{ID: "without a ticket"}, waited})
		r.KeepCancelled("absent", []*drivers.Delivery{waited})
		row := checktest.Must(r.StoreOf("q").End(t.Context(), refOf(drivers.Sent{ID: "m", Ticket: "t"})))(t).Row
		checktest.Equal(t, "the end",
			[]any{row.ID, row.Key, row.Queue, row.Job, row.Attempt, row.Outcome, row.Code, row.Settlement, time.Since(row.Finished)},
			[]any{"m", "k", "q", "effects", 2, "cancelled", -1, ledger.Acked, time.Duration(0)})
		checktest.Equal(t, "the ends", checktest.Must(r.EraseShared(t.Context(), counting))(t), 1)
	})
}

// counting counts all ends, and erases none.
var counting = resultstore.Erasure{End: func(r *ledger.Row) bool { return r.Settlement != "" }, DryRun: true}

func TestStoreThatTakesNoResults(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		r := featuretest.Of[results.Results](a)
		unkept := func(want int) {
			t.Helper()
			checktest.Equal(t, "the metric", a.Collect("guesthand_results_unkept"),
				[]string{fmt.Sprint(`guesthand_results_unkept{broker="b"} `, want)})
			checktest.Equal(t, "the problems", len(a.ProblemsOf(problems.Unkept)), min(1, want))
		}
		unkept(0)
		s.FailBucket(bucket, errDown)
		sent := a.Put(featuretest.Message("", "", "0"))[0]
		s.Pass(time.Minute)
		unkept(2)
		if text := a.ProblemsOf(problems.Unkept)[0].Text; !strings.Contains(text, "broker b does not take results") {
			t.Errorf("the problem is %q", text)
		}
		checktest.Equal(t, "the problems while the broker is away", a.Features().Problems(map[string]error{"b": errDown}), nil)
		checktest.Equal(t, "the ends in the file", checktest.Must(r.EraseHere(t.Context(), counting))(t), 1)
		s.Fail(nil)
		s.Pass(time.Minute)
		unkept(0)
		checktest.Equal(t, "the outcome on another host", outcome(t, s.Command("b"), sent), "success")
	})
}

func TestErasureAtAllBrokers(t *testing.T) {
	const text = "store = false\nbrokers.second.driver = 'second'\nqueues.far.broker = 'second'"
	featuretest.Run(t, text, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		r := featuretest.Of[results.Results](a)
		sent := a.Put(featuretest.Message("erased", "acme", "0"), featuretest.Message("spared", "bolt", "0"))
		checktest.Must(a.Send(t.Context(), "far", []drivers.Message{featuretest.Message("far", "acme", "0")}))(t)
		s.Pass(time.Second)
		erasure := resultstore.Erasure{End: func(r *ledger.Row) bool { return r.Customer == "acme" },
			Label: func(_ resultstore.Label, ended bool) bool { return ended }}

		s.FailBucket(bucket, errDown)
		if _, err := r.EraseShared(t.Context(), erasure); !errors.Is(err, errDown) ||
			!strings.HasPrefix(err.Error(), "the results at broker ") {
			t.Errorf("EraseShared() = %v, want the store's error with its broker", err)
		}
		s.Fail(nil)
		checktest.Equal(t, "the erased ends", checktest.Must(r.EraseShared(t.Context(), erasure))(t), 2)
		command := s.Command("b")
		checktest.Equal(t, "the outcomes", []string{outcome(t, command, sent[0]), outcome(t, command, sent[1])},
			[]string{"cancelled", "success"})
	})
}

func TestErrorOfAnErasureNamesTheFile(t *testing.T) {
	featuretest.Run(t, "brokers.b.driver = 'alone'", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(featuretest.Message("m", "", "0"))
		a.Ended("m")
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := featuretest.Of[results.Results](a).EraseHere(ended, counting)
		checktest.Equal(t, "the error", fmt.Sprint(err), "the file of results: context canceled")
	})
}

func TestOlderHostsAreKnownWithinTwoSeconds(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		s.Start("b")
		older := func(what string, want bool) {
			t.Helper()
			checktest.Equal(t, "HasOlderHosts() "+what, featuretest.Of[results.Results](a).HasOlderHosts(t.Context(), "q"), want)
		}
		s.Pretend("damaged", `{"results":"x"}`)
		older("beside a new host", false)
		leave := s.Pretend("old", `{}`)
		older("a second after an older host has come", false)
		s.Pass(time.Second)
		older("after two seconds", true)
		older("at once again", true)
		leave()
		s.FailBucket(membership.Bucket, errDown)
		s.Pass(2 * time.Second)
		older("while the store is down", true)
		checktest.Equal(t, "the lines about that", strings.Count(a.Log.String(), "could not read the versions of the other hosts"), 1)
		s.Fail(nil)
		s.Pass(2 * time.Second)
		older("after it has left", false)
		s.Start("c", "results.keep = 'off'")
		s.Pass(2 * time.Second)
		older("beside a host that keeps no results", true)
		alone := featuretest.Of[results.Results](s.Start("d", "brokers.b.driver = 'alone'"))
		checktest.Equal(t, "HasOlderHosts() at a broker for one host", alone.HasOlderHosts(t.Context(), "q"), false)
	})
}

// The results of the largest holder give way first, so one customer cannot push out those of the others.
func TestCustomersShareTheRoomForResults(t *testing.T) {
	featuretest.Run(t, "results.max = '1MiB'\n[plans.basic]", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.DeployFor("basic", "eve", "greedy", hosttest.Puppet(t))
		store, own := featuretest.Of[results.Results](a).StoreOf("q"), a.Put(featuretest.Message("m", "", "0"))[0]
		a.Ended("m")
		greedy := func(i int) resultstore.Ref {
			return resultstore.Ref{Queue: "q", Job: "greedy", ID: "m", Ticket: fmt.Sprint(i)}
		}
		for i := range 200 {
			store.Keep([]resultstore.End{{Ref: greedy(i), Row: ledger.Row{Result: make([]byte, 10<<10)}}})
			store.Settled(greedy(i))
			s.Pass(100 * time.Millisecond)
		}
		checktest.Equal(t, "the customer's oldest result", checktest.Must(store.End(t.Context(), greedy(0)))(t), nil)
		checktest.Equal(t, "the operator's older outcome", outcome(t, a, own), "success")
	})
}

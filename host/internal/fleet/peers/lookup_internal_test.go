package peers

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

func inQueueR(r ledger.Row) ledger.Row {
	r.Queue = "r"
	return r
}

func TestRuns(t *testing.T) {
	scenario(t, "of all hosts", func(t *testing.T, s *site) {
		ctx := t.Context()
		other := s.other()
		other.record(row("a", 2, ledger.Acked)) // its clock is behind
		s.record(row("a", 1, ledger.Retried))
		other.record(row("b", 1, ledger.Acked))
		s.record(inQueueR(row("b", 3, ledger.Acked)))
		checktest.Equal(t, "AllRuns()", runs(items(s.AllRuns(ctx, ledger.Filter{}))), "b#3 b#1 a#1 a#2")
		checktest.Equal(t, "AllRuns() with a limit", runs(items(s.AllRuns(ctx, ledger.Filter{Limit: 2}))), "b#3 b#1")
		checktest.Equal(t, "AllRuns() of one message", runs(items(s.AllRuns(ctx, ledger.Filter{ID: "a"}))), "a#2 a#1")
		checktest.Equal(t, "LastRuns()", runs(s.LastRuns(ctx, "q", "a", "b")), "a#2 b#1 a#1")

		s.config.Ledger.Driver = "none"
		checktest.Equal(t, "AllRuns() without an own ledger", runs(items(s.AllRuns(ctx, ledger.Filter{}))), "b#1 a#2")
		checktest.Equal(t, "LastRuns() without an own ledger", runs(s.LastRuns(ctx, "", "a")), "a#2")
		other.config.Ledger.Driver = "none"
		checktest.Equal(t, "AllRuns() without any ledger", runs(items(s.AllRuns(ctx, ledger.Filter{}))), ErrNoLedger.Error())
	})
	scenario(t, "of an older host, which ignores filters", func(t *testing.T, s *site) {
		s.others(map[string]asktest.Host{"old": asktest.Answers([]ledger.Row{row("a", 1, ledger.Acked)})})
		s.Ledger = nil
		checktest.Equal(t, "AllRuns() of a customer", runs(items(s.AllRuns(t.Context(), ledger.Filter{Customer: "ann"}))), "")
		checktest.Equal(t, "LastRuns() in another queue", runs(s.LastRuns(t.Context(), "r", "a")), "")
		checktest.Equal(t, "lastOfEachHost() of another job", runs(s.lastOfEachHost(t.Context(), "q", "mail", []string{"a"})), "")
	})
	scenario(t, "have large results only for one message", func(t *testing.T, s *site) {
		r := row("a", 1, ledger.Acked)
		r.Result = make([]byte, MaxListedResult+1)
		s.record(r)
		for id, want := range map[string]int{"": 0, "a": len(r.Result)} {
			rows, err := s.Runs(t.Context(), ledger.Filter{ID: id})
			is(t, "Runs()", err, nil)
			checktest.Equal(t, fmt.Sprintf("the size of the result with the id %q", id), len(rows[0].Result), want)
		}
	})
	scenario(t, "for a host whose clock is ahead", func(t *testing.T, s *site) {
		s.record(row("a", 1, ledger.Acked))
		later := time.Now().Add(time.Hour)
		answer, err := s.Answer(t.Context(), ask.Question{Now: later, Runs: &ledger.Filter{Since: later}})
		checktest.Equal(t, "Answer()", runs(answer.([]ledger.Row), err), "a#1")
	})
	scenario(t, "an unreadable answer is an error", func(t *testing.T, s *site) {
		s.others(map[string]asktest.Host{"odd": asktest.Answers(7)})
		_, runsErr := s.AllRuns(t.Context(), ledger.Filter{})
		_, lastErr := s.LastRuns(t.Context(), "q", "a")
		_, waitingErr := s.AllWaiting(t.Context(), ledger.Filter{})
		_, historyErr := s.History(t.Context(), ledger.HistoryFilter{}, noMore)
		_, hostsErr := Hosts(t.Context(), s.Peers)
		for i, err := range []error{runsErr, lastErr, waitingErr, historyErr, hostsErr} {
			checktest.Equal(t, fmt.Sprint("the beginning of error ", i), fmt.Sprintf("%.22v", err), "the answer of host odd")
		}
		checktest.Equal(t, "the number of silent brokers in a survey", len(Take(t.Context(), s.Peers).Silent), 1)
	})
}

func TestHistory(t *testing.T) {
	scenario(t, "adds up all hosts", func(t *testing.T, s *site) {
		other := s.other()
		began := time.Now().UTC()
		version := func(digest string, after time.Duration) ledger.Version {
			return ledger.Version{Job: "job", Digest: digest, Loaded: began.Add(after)}
		}
		s.Ledger.Loaded(version("old", -time.Hour))
		s.Ledger.Loaded(version("new", 2*time.Second))
		other.Ledger.Loaded(version("new", time.Second))
		s.record(row("a", 1, ledger.Acked))
		other.record(row("b", 1, ledger.Acked), row("c", 1, ledger.DeadLettered))
		h, err := s.History(t.Context(), ledger.HistoryFilter{Step: ledger.Minute, Since: began}, noMore)
		is(t, "History()", err, nil)
		checktest.Equal(t, "the periods, outcomes, deaths and durations", fmt.Sprint(len(h.Items), h.Items[0].Outcomes, h.Items[0].Dead, h.Items[0].Took),
			"1 map[retry:1 success:2] 1 map[]")
		checktest.Equal(t, "Versions", h.Versions, []ledger.Version{version("new", time.Second)})
	})
	_, err := Lookup{}.History(t.Context(), ledger.HistoryFilter{}, noMore)
	is(t, "History() without a ledger", err, ErrNoLedger)
}

func TestWaiting(t *testing.T) {
	scenario(t, "after a run on this host", func(t *testing.T, s *site) {
		ctx := t.Context()
		failed := row("failed", 2, ledger.Retried)
		failed.Delay = time.Hour
		failed.Error = "Boom"
		delayed := row("delayed", 1, ledger.Delayed)
		delayed.Outcome = "delay"
		delayed.Customer = "ann"
		s.record(failed, delayed, row("done", 1, ledger.Acked))
		all, err := s.Waiting(ctx, ledger.Filter{})
		checktest.Equal(t, "Waiting()", waits(all, err), "q/delayed#1:delayed q/failed#2:retry")
		checktest.Equal(t, "their waits", []time.Duration{all[0].Until.Sub(all[0].Since), all[1].Until.Sub(all[1].Since)}, []time.Duration{time.Second, time.Hour})
		checktest.Equal(t, "Waiting() with a text", waits(s.Waiting(ctx, ledger.Filter{Text: "bOOm"})), "q/failed#2:retry")
		checktest.Equal(t, "Waiting() of a customer", waits(s.Waiting(ctx, ledger.Filter{Customer: "ann"})), "q/delayed#1:delayed")
		all, err = s.Waiting(ctx, ledger.Filter{Limit: 1})
		is(t, "Waiting() with a limit", err, nil)
		checktest.Equal(t, "the number of messages with a limit", len(all), 1)

		failed.Delay = 0
		checktest.Equal(t, "the wait of a row without a delay", s.waitingRow(failed).Until.Sub(failed.Finished),
			s.config.Policy("q", s.config.Handlers["job"]).Wait(2, func() float64 { return 1 }))

		one := ledger.Filter{ID: "failed"}
		is(t, "pausing another job", s.pauses.Set(worker.Pause{Queue: "q", Job: "mail"}), nil)
		s.addWorker()
		checktest.Equal(t, "Waiting() without a handler", waits(s.Waiting(ctx, one)), "q/failed#2:no-handler")
		some, whole := s.PausesOf(s.pauses, s.config.Queues["q"])
		checktest.Equal(t, "the number of pauses, and whether the whole queue is paused", fmt.Sprint(len(some), whole), "1 false")
		_, whole = s.PausesOf(s.pauses, config.Queue{Name: "q", Handler: "mail"})
		checktest.Equal(t, "whether a queue is paused whose only handler is", whole, true)
		is(t, "pausing the queue", s.pauses.Set(worker.Pause{Queue: "q"}), nil)
		checktest.Equal(t, "Waiting() in a paused queue", waits(s.Waiting(ctx, one)), "q/failed#2:paused")
		_, whole = s.PausesOf(s.pauses, s.config.Queues["q"])
		checktest.Equal(t, "whether the whole queue is paused", whole, true)

		s.config.Ledger.Driver = "none"
		checktest.Equal(t, "Waiting() of a host without a ledger", waits(s.Waiting(ctx, one)), "")
		s.Worker = nil
		checktest.Equal(t, "Waiting() of a command without a ledger", waits(s.Waiting(ctx, one)), ErrNoLedger.Error())
	})
	scenario(t, "at the broker", func(t *testing.T, s *site) {
		s.config.Customer = "header:Customer"
		s.record(row("acked", 1, ledger.Acked), row("died", 1, ledger.DeadLettered))
		for _, id := range []string{"new", "acked", "died"} {
			s.send("r", message(id, ""))
		}
		s.send("q", message("died", ""))
		finds := func(f ledger.Filter, want string) {
			t.Helper()
			checktest.Equal(t, fmt.Sprintf("Waiting(%+v)", f), waits(s.Waiting(t.Context(), f)), want)
			checktest.Equal(t, fmt.Sprintf("AllWaiting(%+v)", f), waits(items(s.AllWaiting(t.Context(), f))), want)
		}
		finds(ledger.Filter{}, "")
		finds(ledger.Filter{ID: "new", Customer: "ann"}, "r/new#0:turn")
		finds(ledger.Filter{ID: "new", Customer: "bob"}, "")
		finds(ledger.Filter{ID: "new", Queue: "q"}, "")
		finds(ledger.Filter{ID: "new", Job: "mail"}, "")
		finds(ledger.Filter{ID: "acked"}, "")
		finds(ledger.Filter{ID: "acked", Queue: "r"}, "r/acked#0:turn")
		finds(ledger.Filter{ID: "died"}, "q/died#0:turn")
		delete(s.queues, "r")
		finds(ledger.Filter{ID: "new"}, "")
		finds(ledger.Filter{ID: "new", Queue: "r"}, errBroker.Error())
	})
	scenario(t, "later runs on other hosts outdate an entry", func(t *testing.T, s *site) {
		other := s.other()
		s.record(row("ended", 1, ledger.Retried), row("again", 1, ledger.Retried), row("hidden", 1, ledger.Retried), row("own", 1, ledger.Retried))
		other.record(row("ended", 2, ledger.Acked), row("again", 2, ledger.Retried), row("hidden", 2, ledger.Acked))
		other.record(inQueueR(row("hidden", 1, ledger.Acked)), inQueueR(row("own", 5, ledger.Acked)))
		checktest.Equal(t, "AllWaiting()", waits(items(s.AllWaiting(t.Context(), ledger.Filter{}))), "q/own#1:retry q/again#2:retry")
		checktest.Equal(t, "AllWaiting() with a limit", waits(items(s.AllWaiting(t.Context(), ledger.Filter{ID: "again", Limit: 1}))), "q/again#2:retry")
	})
	scenario(t, "a host that holds a message knows best", func(t *testing.T, s *site) {
		ran := row("held", 1, ledger.Retried)
		s.record(ran)
		held := worker.Waiting{ID: "held", Queue: "q", Job: "job", Attempt: 1, Why: worker.WhyTurn, Here: true, Worker: "other"}
		running := worker.Waiting{ID: "runs", Queue: "q", Job: "job", Attempt: 1, Why: worker.WhyRunning, Worker: "other"}
		s.others(map[string]asktest.Host{"other": func(q ask.Question) (any, error) {
			if q.Waiting == nil {
				return []ledger.Row{}, nil
			}
			return []worker.Waiting{held, running}, nil
		}})
		all, err := items(s.AllWaiting(t.Context(), ledger.Filter{}))
		checktest.Equal(t, "AllWaiting()", waits(all, err), "q/runs#1:running q/held#1:turn")
		checktest.Equal(t, "Here and Since of the held message", fmt.Sprint(all[1].Here, all[1].Since.Equal(ran.Finished)), "false true")
		checktest.Equal(t, "AllWaiting() with a text", waits(items(s.AllWaiting(t.Context(), ledger.Filter{Text: "RUN"}))), "q/runs#1:running")
		all, sure, err := s.HeldElsewhere(t.Context(), "q", "held")
		checktest.Equal(t, "HeldElsewhere()", fmt.Sprint(waits(all, err), " ", sure), "q/held#1:turn true")
		s.others(map[string]asktest.Host{"mute": asktest.Silent})
		all, sure, err = s.HeldElsewhere(t.Context(), "q", "held")
		checktest.Equal(t, "HeldElsewhere() with a silent host", fmt.Sprint(waits(all, err), sure), "false")
	})
}

func TestOutdates(t *testing.T) {
	w := worker.Waiting{Attempt: 2, Since: time.Unix(1000, 0)}
	for _, c := range []struct {
		attempt    int
		settlement string
		after      time.Duration
		want       bool
	}{
		{3, ledger.Retried, -time.Hour, true},
		{3, ledger.Acked, 1 - clockSlack, true},
		{3, ledger.Acked, -clockSlack, false},
		{2, ledger.Acked, 0, true},
		{2, ledger.Acked, -1, false},
		{2, ledger.Retried, time.Hour, false},
		{1, ledger.Acked, time.Hour, false},
	} {
		r := ledger.Row{Attempt: c.attempt, Settlement: c.settlement, Finished: w.Since.Add(c.after)}
		checktest.Equal(t, fmt.Sprintf("outdates(%+v) of an entry with attempt 2", c), outdates(r, w), c.want)
	}
}

func TestAwaitByID(t *testing.T) {
	scenario(t, "a command polls the ledger", func(t *testing.T, s *site) {
		s.record(row("a", 1, ledger.Retried))
		checktest.Equal(t, "End() of an unfinished message", run(s.End(soon(t), "q", "a")), stillWaits)
		time.AfterFunc(time.Second, func() { s.Ledger.Record(row("a", 2, ledger.Acked)) })
		checktest.Equal(t, "End()", run(s.End(soon(t), "q", "a")), "a#2")
	})
	scenario(t, "a host is told of its own ends", func(t *testing.T, s *site) {
		var e Ends
		for i, queue := range []string{"q", ""} {
			id := fmt.Sprint(i)
			time.AfterFunc(time.Second, func() {
				s.Ledger.Record(row(id, 1, ledger.Acked))
				if err := s.Ledger.Flush(context.Background()); err != nil {
					t.Errorf("flushing the ledger: %v", err)
				}
				e.Tell("q", id)
			})
			checktest.Equal(t, fmt.Sprintf("Await() in the queue %q", queue), run(e.Await(soon(t), s.Lookup, queue, id)), id+"#1")
		}
		checktest.Equal(t, "the awaited messages and the requests afterwards", fmt.Sprint(len(e.waiting), e.any.Load()), "0 0")
	})
	scenario(t, "a host asks the others", func(t *testing.T, s *site) {
		var e Ends
		s.others(map[string]asktest.Host{"old": asktest.Answers([]ledger.Row{row("a", 2, ledger.Acked), row("b", 1, ledger.Retried)})})
		go e.Watch(t.Context(), s.Lookup)
		checktest.Equal(t, "Await()", run(e.Await(soon(t), s.Lookup, "q", "a")), "a#2")
		checktest.Equal(t, "Await() in another queue", run(e.Await(soon(t), s.Lookup, "r", "a")), stillWaits)
		checktest.Equal(t, "Await() of an unfinished message", run(e.Await(soon(t), s.Lookup, "q", "b")), stillWaits)
	})
	scenario(t, "a death is an end unless its letter was replayed", func(t *testing.T, s *site) {
		letters, dropped := s.bury(message("dropped", ""))
		_, replayed := s.bury(message("replayed", ""))
		s.record(row("dropped", 1, ledger.DeadLettered), row("replayed", 1, ledger.DeadLettered))
		checktest.Equal(t, "End() of a dead letter", run(s.End(soon(t), "q", "replayed")), "replayed#1")
		is(t, "DropDead()", letters.DropDead(t.Context(), dropped), nil)
		is(t, "ReplayDead()", letters.ReplayDead(t.Context(), replayed), nil)
		checktest.Equal(t, "End() of a dropped letter", run(s.End(soon(t), "q", "dropped")), "dropped#1")
		checktest.Equal(t, "End() of a replayed letter", run(s.End(soon(t), "q", "replayed")), stillWaits)
		s.other().record(row("dropped", 2, ledger.Acked))
		checktest.Equal(t, "End() of a letter that has run on another host", run(s.End(t.Context(), "q", "dropped")), "dropped#2")
		delete(s.queues, "q")
		checktest.Equal(t, "End() without the broker", run(s.End(soon(t), "q", "replayed")), errBroker.Error())
		delete(s.config.Queues, "q")
		checktest.Equal(t, "End() in a former queue", run(s.End(soon(t), "q", "replayed")), "replayed#1")
	})
}

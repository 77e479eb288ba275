package peers

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

const someUUID = "01890000-0000-7000-8000-000000000000"

func ref(id, ticket string) resultstore.Ref {
	return resultstore.Ref{Queue: "q", Job: "job", ID: id, Ticket: ticket}
}

// label notes a send in the store of results. Then a second passes.
func (s *site) label(queue, id, ticket string) {
	s.Kept(queue).Sent(s.t.Context(), queue, []drivers.Message{message(id, ticket)}, []drivers.Sent{{ID: id}}, time.Now())
	time.Sleep(time.Second)
}

func (s *site) keep(ends ...resultstore.End) {
	s.Kept("q").Keep(ends)
	for _, end := range ends {
		s.Kept("q").Settled(end.Ref)
	}
}

// endOf returns the end of a message whose ticket is its id.
func endOf(id, settlement string) resultstore.End {
	return resultstore.End{Ref: ref(id, id), Row: row(id, 1, settlement)}
}

func merged(id string, into resultstore.Ref) resultstore.End {
	end := endOf(id, ledger.Acked)
	end.Into = &into
	return end
}

func ended(end *resultstore.End, err error) string {
	if end == nil {
		return run(nil, err)
	}
	return run(&end.Row, err)
}

func TestIdentify(t *testing.T) {
	scenario(t, "finds the latest send", func(t *testing.T, s *site) {
		finds := func(r resultstore.Ref, want string) {
			t.Helper()
			m, err := s.Identify(t.Context(), r)
			is(t, "Identify()", err, nil)
			got := "nothing"
			if m != nil {
				got = fmt.Sprintf("%s/%s, sent: %t", m.Queue, m.Ticket, !m.Sent.IsZero())
			}
			checktest.Equal(t, fmt.Sprintf("Identify(%+v)", r), got, want)
		}
		finds(ref("a", "t1"), "nothing")
		s.keepResults()
		s.label("q", "a", "t1")
		s.label("r", "a", "t2")
		finds(resultstore.Ref{ID: "a"}, "r/t2, sent: true")
		s.label("q", "a", "t3")
		finds(resultstore.Ref{ID: "a"}, "q/t3, sent: true")
		finds(ref("a", "t3"), "q/t3, sent: true")
		finds(ref("b", "t4"), "q/t4, sent: false")
		finds(ref("b", ""), "nothing")
	})
}

func TestIsRunOf(t *testing.T) {
	l := Lookup{Config: asktest.Config}
	r := row("a", 1, ledger.Acked)
	for name, c := range map[string]struct {
		label resultstore.Label
		want  bool
	}{
		"a unique id":           {resultstore.Label{Ref: ref("a", "a")}, true},
		"another queue":         {resultstore.Label{Ref: resultstore.Ref{Queue: "r", Job: "job", ID: "a", Ticket: "a"}}, false},
		"another job":           {resultstore.Label{Ref: resultstore.Ref{Queue: "q", Job: "mail", ID: "a", Ticket: "a"}}, false},
		"an unknown time":       {resultstore.Label{Ref: ref("a", "t")}, false},
		"a send before the run": {resultstore.Label{Ref: ref("a", "t"), Sent: r.Started}, true},
		"a send after the run":  {resultstore.Label{Ref: ref("a", "t"), Sent: r.Started.Add(1)}, false},
		"a superseded send":     {resultstore.Label{Ref: ref("a", "t"), Sent: r.Started, Superseded: true}, false},
	} {
		checktest.Equal(t, "IsRunOf() for "+name, l.IsRunOf(&c.label, r), c.want)
	}
}

func TestAwaitByTicket(t *testing.T) {
	awaits := func(s *site, r resultstore.Ref, follow bool, want string) {
		s.t.Helper()
		checktest.Equal(s.t, fmt.Sprintf("AwaitRow(%+v, %t)", r, follow), run(s.AwaitRow(soon(s.t), r, follow)), want)
	}
	scenario(t, "a kept end", func(t *testing.T, s *site) {
		s.keepResults()
		awaits(s, ref("a", "a"), false, stillWaits)
		time.AfterFunc(time.Second, func() { s.keep(endOf("a", ledger.Acked)) })
		awaits(s, ref("a", "a"), false, "a#1")
		lost := endOf("b", ledger.Acked)
		lost.Lost = true
		s.keep(lost)
		awaits(s, ref("b", "b"), false, "message b has succeeded, but "+ErrResultLost.Error())
	})
	scenario(t, "merged messages", func(t *testing.T, s *site) {
		s.keepResults()
		s.record(row(someUUID, 1, ledger.Acked))
		s.keep(merged("a", ref("b", "b")), merged("b", ref("c", "c")), endOf("c", ledger.Acked),
			merged("loop", ref("loop", "loop")), merged("vague", ref("c", "")), merged("foreign", ref(someUUID, "")))
		awaits(s, ref("a", "a"), false, "a#1")
		awaits(s, ref("a", "a"), true, "c#1")
		awaits(s, ref("loop", "loop"), true, "loop#1")
		awaits(s, ref("vague", "vague"), true, "vague#1")
		awaits(s, ref("foreign", "foreign"), true, someUUID+"#1")
	})
	scenario(t, "an end that only a ledger has", func(t *testing.T, s *site) {
		s.keepResults()
		s.label("q", "labelled", "labelled")
		s.record(row("labelled", 1, ledger.Acked), row("expired", 1, ledger.Acked), row("unfinished", 1, ledger.Retried))
		awaits(s, ref("expired", "expired"), false, "expired#1")
		awaits(s, ref("expired", "another"), false, stillWaits)
		awaits(s, ref("labelled", "labelled"), false, stillWaits)
		s.Ends = new(Ends)
		awaits(s, ref("expired", ""), false, "expired#1")

		s.Older = func(context.Context, string) bool { return true }
		awaits(s, ref("labelled", "labelled"), false, "labelled#1")
		time.AfterFunc(time.Second, func() { s.Ledger.Record(row("unfinished", 2, ledger.Acked)) })
		awaits(s, ref("unfinished", "unfinished"), false, "unfinished#2")
	})
	scenario(t, "a death is an end unless its letter was replayed", func(t *testing.T, s *site) {
		s.keepResults()
		letters, entry := s.bury(message("a", "a"))
		s.bury(message("a", "another"))
		s.keep(endOf("a", ledger.DeadLettered), endOf("dropped", ledger.DeadLettered))
		s.send("q", message("dropped", "another"))
		ends := func(id, want string) {
			t.Helper()
			checktest.Equal(t, "Ended() of "+id, ended(s.Ended(t.Context(), &resultstore.Label{Ref: ref(id, id)})), want)
		}
		ends("a", "a#1")
		ends("dropped", "dropped#1")
		is(t, "ReplayDead()", letters.ReplayDead(t.Context(), entry), nil)
		ends("a", "")
		awaits(s, ref("a", "a"), false, stillWaits)
	})
	scenario(t, "a replay counts although the broker does not find the message", func(t *testing.T, s *site) {
		s.keepResults()
		letters, entry := s.bury(message("a", "a"))
		death := endOf("a", ledger.DeadLettered)
		s.keep(death)
		noting := &resultstore.Letters{DeadLetters: letters, Queue: letters.(drivers.Queue), Name: "q", Store: s.Kept("q")}
		is(t, "ReplayDead()", noting.ReplayDead(t.Context(), entry), nil)
		_, err := noting.Receive(t.Context(), 1)
		is(t, "Receive()", err, nil)
		awaits(s, ref("a", "a"), false, stillWaits)
		death.Row.Attempt, death.Row.Finished = 2, time.Now()
		s.keep(death)
		awaits(s, ref("a", "a"), false, "a#2")
	})
}

func TestUnfinishedByTicket(t *testing.T) {
	scenario(t, "according to the hosts", func(t *testing.T, s *site) {
		m := &resultstore.Label{Ref: ref("a", "t"), Sent: time.Now()}
		for _, c := range []struct {
			w    worker.Waiting
			want bool
		}{
			{worker.Waiting{Job: "job", Ticket: "t"}, true},
			{worker.Waiting{Job: "job", Ticket: "another", Since: m.Sent}, false},
			{worker.Waiting{Job: "mail", Ticket: "t"}, false},
			{worker.Waiting{Job: "job", Since: m.Sent}, true},
			{worker.Waiting{Job: "job"}, false},
		} {
			c.w.Queue = "q"
			c.w.Worker = "other"
			s.others(map[string]asktest.Host{"other": func(ask.Question) (any, error) { return []worker.Waiting{c.w}, nil }})
			all, err := s.Unfinished(t.Context(), m)
			is(t, "Unfinished()", err, nil)
			checktest.Equal(t, fmt.Sprintf("whether Unfinished() lists %+v", c.w), len(all.Items) == 1, c.want)
		}
	})
	scenario(t, "at the broker, or as it was sent", func(t *testing.T, s *site) {
		s.send("q", message("a", "t"))
		s.send("q", message("a", "another"))
		m := &resultstore.Label{Ref: ref("a", "t"), Sent: time.Now()}
		checktest.Equal(t, "AtBroker()", waits(s.AtBroker(t.Context(), m)), "q/a#0:turn")
		asSent := func(rows ...ledger.Row) string {
			w, err := s.AsSent(m, rows)
			return waits([]worker.Waiting{w}, err)
		}
		checktest.Equal(t, "AsSent()", asSent(), "q/a#0:turn")
		checktest.Equal(t, "AsSent() after a failed run", asSent(row("a", 1, ledger.Retried)), "q/a#1:retry")
		m.Due = time.Now().Add(time.Hour)
		checktest.Equal(t, "AsSent() of a delayed message", asSent(row("a", 1, ledger.Acked)), "q/a#0:delayed")
		checktest.Equal(t, "AsSent() after a run in another queue", asSent(inQueueR(row("a", 1, ledger.Retried))), "q/a#0:delayed")
	})
}

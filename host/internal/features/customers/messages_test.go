package customers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/kept"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

func TestErasedMessageEndsAsCancelledAtEachStep(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		at := time.Now()
		s.storeList(fmt.Sprintf(`{"erased":[{"customer":"eve","at":%d}]}`, at.UnixMilli()))
		c := of(s.Start("a"))
		s.Pass(time.Second)
		site, steps := stagetest.New(t, "customer = 'header:Customer'", ""), c.Stage()
		for _, m := range []struct {
			customer string
			sent     time.Duration // after the mark
			erased   bool
		}{{"eve", -time.Hour, true}, {"eve", 0, true}, {"eve", time.Microsecond, false}, {"eve", time.Second, false}, {"acme", 0, false}} {
			what := fmt.Sprintf("for a message of %s, %v after the mark, ", m.customer, m.sent)
			attempt := func() *stage.Attempt {
				return site.Attempt(drivers.Delivery{Headers: drivers.Header{"Customer": {m.customer}}, EnqueuedAt: at.Add(m.sent)})
			}
			answer := steps.Arrive(t.Context(), attempt())
			stagetest.Equal(t, what+"the arrival cancels", answer != nil && answer.End.Cause == abi.Cancelled, m.erased)

			ran := stagetest.Ran(attempt(), engine.Result{End: stagetest.Returned(abi.Success)})
			steps.AfterRun(ran)
			stagetest.Equal(t, what+"the end of the run cancels", ran.End().Cause == abi.Cancelled, m.erased)
			steps.Settled(ran)
			stagetest.Equal(t, what+"the host looks for what the run has left", c.Overtaken(), m.erased)

			lost := stagetest.Ran(attempt(), engine.Result{End: abi.End{Cause: abi.LeaseLost}})
			steps.AfterRun(lost)
			stagetest.Equal(t, what+"the cause after a lost lease", lost.End().Cause, abi.LeaseLost)

			dropped := attempt()
			dropped.SetEnd(stage.Cancelled(""))
			steps.Settled(dropped)
			stagetest.Equal(t, what+"the host looks for what a message without a run has left", c.Overtaken(), false)

			stagetest.Equal(t, what+"a lost lease is replaced", steps.Persist(lost) != nil, false)
			for kind, leaves := range map[abi.Kind]bool{abi.Success: false, abi.Retry: true, abi.Permanent: true} {
				decided := stagetest.Ran(attempt(), engine.Result{End: stagetest.Returned(kind)})
				stagetest.Equal(t, fmt.Sprint(what, "the outcome ", kind, " is replaced"), steps.Persist(decided) != nil,
					m.erased && leaves)
			}
		}
	})
}

func TestWhichResultsAndLabelsAnErasureMeans(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.ship(a, "eve-sync", "basic", "eve")
		s.ship(a, "acme-sync", "basic", "acme")
		mark := time.Now().Truncate(time.Millisecond)
		s.Pass(time.Minute)
		read := time.Now().Truncate(time.Millisecond).Add(time.Millisecond)
		for name, c := range map[string]struct {
			row       ledger.Row
			own, want bool
		}{
			"at the mark":                        {ledger.Row{Finished: mark}, false, true},
			"after the mark":                     {ledger.Row{Finished: mark.Add(1)}, false, false},
			"on this disk until the reading":     {ledger.Row{Finished: read}, true, true},
			"on this disk after the reading":     {ledger.Row{Finished: read.Add(1)}, true, false},
			"of this host until the reading":     {ledger.Row{Finished: read, Worker: "late"}, false, true},
			"of another host before the reading": {ledger.Row{Finished: read, Worker: "other"}, false, false},
		} {
			c.row.Customer = "eve"
			stagetest.Equal(t, "a result "+name, of(a).Selection("eve", mark.UnixMilli(), nil, c.own).End(&c.row), c.want)
		}
		label := func(job, id string, sent time.Time) kept.Label {
			return kept.Label{Ref: kept.Ref{Job: job, ID: id}, Sent: sent}
		}
		for name, c := range map[string]struct {
			label       kept.Label
			places      []string
			ended, want bool
		}{
			"of the customer's handler":         {label("eve-sync", "m", mark), nil, false, true},
			"after the mark":                    {label("eve-sync", "m", mark.Add(1)), nil, true, false},
			"of another customer's handler":     {label("acme-sync", "m", mark), nil, false, false},
			"that may be from another queue":    {label("eve-sync", "m", mark), []string{"q"}, false, false},
			"with a limit that has both queues": {label("eve-sync", "m", mark), []string{"q", "other"}, false, true},
			"whose result is erased":            {label("job", "m", mark), nil, true, true},
			"whose message is dropped":          {label("job", "dropped", mark), nil, false, true},
			"of another message":                {label("job", "other", mark), nil, false, false},
		} {
			stagetest.Equal(t, "a label "+name, of(a).Selection("eve", mark.UnixMilli(), c.places, false).Label(c.label, c.ended), c.want)
		}
	})
}

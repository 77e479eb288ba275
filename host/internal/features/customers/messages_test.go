package customers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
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
			checktest.Equal(t, what+"the arrival cancels", answer != nil && answer.End.Cause == abi.Cancelled, m.erased)

			ran := stagetest.Ran(attempt(), engine.Result{End: stagetest.Returned(abi.Success)})
			steps.AfterRun(ran)
			checktest.Equal(t, what+"the end of the run cancels", ran.End().Cause == abi.Cancelled, m.erased)
			steps.Settled(ran)
			checktest.Equal(t, what+"the host looks for what the run has left", c.Overtaken(), m.erased)

			lost := stagetest.Ran(attempt(), engine.Result{End: abi.End{Cause: abi.LeaseLost}})
			steps.AfterRun(lost)
			checktest.Equal(t, what+"the cause after a lost lease", lost.End().Cause, abi.LeaseLost)

			dropped := attempt()
			dropped.SetEnd(stage.Cancelled(""))
			steps.Settled(dropped)
			checktest.Equal(t, what+"the host looks for what a message without a run has left", c.Overtaken(), false)

			checktest.Equal(t, what+"a lost lease is replaced", steps.Persist(lost) != nil, false)
			for kind, leaves := range map[abi.Kind]bool{abi.Success: false, abi.Retry: true, abi.Permanent: true} {
				decided := stagetest.Ran(attempt(), engine.Result{End: stagetest.Returned(kind)})
				checktest.Equal(t, fmt.Sprint(what, "the outcome ", kind, " is replaced"), steps.Persist(decided) != nil,
					m.erased && leaves)
			}
		}
	})
}

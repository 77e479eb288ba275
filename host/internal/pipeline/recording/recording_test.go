package recording_test

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/pipeline/recording"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestWhichRunsAreStored(t *testing.T) {
	s := stagetest.New(t, "[handlers.job]\nrecord = { share = 1.0 }", "")
	success, failure := stagetest.Returned(abi.Success), stagetest.Returned(abi.Retry)
	for name, tc := range map[string]struct {
		share            float64
		failures         bool
		result           engine.Result
		incomplete       string
		recorded, stored bool
		logged           string
	}{
		"sampled":                      {share: 1, result: engine.Result{End: success}, recorded: true, stored: true},
		"not sampled":                  {result: engine.Result{End: failure}},
		"a failure":                    {failures: true, result: engine.Result{End: failure}, recorded: true, stored: true},
		"no failure":                   {failures: true, result: engine.Result{End: success}, recorded: true},
		"no failure, but sampled":      {share: 1, failures: true, result: engine.Result{End: success}, recorded: true, stored: true},
		"told to stop":                 {share: 1, result: engine.Result{End: failure, ToldToStop: true}, recorded: true},
		"asleep":                       {share: 1, result: engine.Result{End: failure, Asleep: true}, recorded: true},
		"different from an earlier":    {share: 1, result: engine.Result{End: failure, Difference: &engine.Difference{}}, recorded: true},
		"interrupted":                  {share: 1, result: engine.Result{End: abi.End{Cause: abi.Interrupted}}, recorded: true},
		"without a lease":              {share: 1, result: engine.Result{End: abi.End{Cause: abi.LeaseLost}}, recorded: true},
		"cancelled":                    {share: 1, result: engine.Result{End: abi.End{Cause: abi.Cancelled}}, recorded: true},
		"too large for a record":       {share: 1, result: engine.Result{End: success}, incomplete: "too large", recorded: true, logged: "too large"},
		"ended before the run's start": {share: 1, recorded: true, logged: "could not record"},
	} {
		dir := t.TempDir()
		a := s.Attempt(drivers.Delivery{})
		a.Handler.Record = new(*a.Handler.Record)
		a.Handler.Record.Share = tc.share
		a.Handler.Record.Failures = tc.failures
		store := records.Open(records.Options{Dir: dir, Handler: func(string) config.Handler { return *a.Handler },
			Logger: slog.New(slog.DiscardHandler)})
		runs, recorded := 0, false
		recording.Stage(store).Run(func(a *stage.Attempt, _ *plugindir.Plugin) {
			runs++
			a.Result = tc.result
			recorded = a.Input.Record != nil
			if recorded {
				a.Input.Record.Job = "job"
				a.Input.Record.End = tc.result.End
				a.Input.Record.Incomplete = tc.incomplete
			}
		})(a, nil)
		store.Close()
		checktest.Equal(t, name+": runs, recorded, stored", fmt.Sprint(runs, recorded, records.Count(dir, "job") == 1), fmt.Sprint(1, tc.recorded, tc.stored))
		checktest.Equal(t, name+": the record that a second run would get", a.Input.Record, nil)
		s.Log.Expect(t, tc.logged)
	}
}

func TestHandlerWithoutRecords(t *testing.T) {
	ran := false
	recording.Stage(nil).Run(func(a *stage.Attempt, _ *plugindir.Plugin) { ran = a.Input.Record == nil })(&stage.Attempt{Handler: &config.Handler{}}, nil)
	checktest.Equal(t, "the handler ran without a record", ran, true)
}

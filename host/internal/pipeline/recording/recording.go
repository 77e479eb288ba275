// Package recording is the stage for handlers with the setting `record`. It stores some of their runs, so that an author can repeat
// these runs, or compare them with a new version of the handler.
package recording

import (
	"math/rand/v2"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Stage returns the feature's stage. store may be nil if no handler has the setting `record`.
func Stage(store *records.Store) stage.Stage {
	return stage.Stage{Run: func(run stage.Runner) stage.Runner {
		return func(a *stage.Attempt, p *plugindir.Plugin) {
			settings := a.Handler.Record
			// Whether a run fails is only known afterwards. So if failures are kept, every run is recorded at first.
			if settings == nil || !(settings.Failures || sampled(settings.Share)) {
				run(a, p)
				return
			}
			record := new(engine.Record)
			a.Input.Record = record
			run(a, p)
			a.Input.Record = nil
			if isWanted(a) {
				add(store, a, record)
			}
		}
	}}
}

func sampled(share float64) bool { return rand.Float64() < share }

// isWanted reports whether the record of a run that has ended should be stored.
func isWanted(a *stage.Attempt) bool {
	result := &a.Result
	if result.ToldToStop || result.Asleep || result.Difference != nil { // the record of a later run has the whole work
		return false
	}
	switch result.End.Cause {
	case abi.Interrupted, abi.LeaseLost, abi.Cancelled: // the host has cut the run off
		return false
	}
	settings := a.Handler.Record
	alreadySampled := !settings.Failures
	return alreadySampled || stage.Failed(result.End) || sampled(settings.Share)
}

func add(store *records.Store, a *stage.Attempt, record *engine.Record) {
	neverBegan := record.End.Cause == ""
	if record.Incomplete != "" || neverBegan {
		a.Queue.Warn("record "+a.Job+record.Incomplete, "could not record a run",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Reason, record.Incomplete)
		return
	}
	store.Add(record, *a.Handler)
}

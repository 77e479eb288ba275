package durable_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

func watchedRig(t *testing.T) *rig {
	r := newRig(t)
	r.Watch = &durable.Watch{Bucket: func(string) drivers.Bucket { return r.bucket }}
	return r
}

func TestMessageWaitsForItsKey(t *testing.T) {
	r := watchedRig(t)
	awaits := engine.Result{End: abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Delay, Delay: time.Hour}}, Awaits: "paid"}
	checktest.Equal(t, "Persist()", r.stage.Persist(r.wrote("m", awaits)), nil)
	checktest.Must(r.store.Signal(t.Context(), "q", "paid", nil))(t)
	checktest.Equal(t, "WaitsForKey() with the right key", r.Watch.WaitsForKey(), false)

	r.store = journal.New(r.bucket, []byte("another"), slog.New(slog.DiscardHandler))
	a := r.Attempt(again("m", drivers.Tally{Delays: 1, Interruptions: 1_000_000}))
	stagetest.PutsBack(t, "BeforeAdmission()", r.stage.BeforeAdmission(t.Context(), a), time.Second, time.Minute)
	stagetest.PutsBack(t, "BeforeRun()", r.stage.BeforeRun(t.Context(), a), time.Second, time.Minute)
	checktest.Equal(t, "WaitsForKey()", r.Watch.WaitsForKey(), true)
}

func TestLostJournalShows(t *testing.T) {
	r := watchedRig(t)
	delayed := stagetest.Ran(r.opened(drivers.Delivery{ID: "delayed"}), engine.Result{End: stagetest.Returned(abi.Delay)})
	checktest.Equal(t, "Persist()", r.stage.Persist(delayed), nil)
	checktest.Equal(t, "Persist()", r.stage.Persist(r.wrote("slept", engine.Result{End: stagetest.Returned(abi.Delay), Asleep: true})), nil)
	r.opened(again("delayed", drivers.Tally{Delays: 1}))
	r.opened(again("slept", drivers.Tally{Delays: 1}))
	r.opened(again("failed", drivers.Tally{Failures: 1}))
	checktest.Equal(t, "the number of problems", len(r.Watch.Problems()), 0)

	r.opened(again("lost", drivers.Tally{Delays: 1}))
	r.Log.Expect(t, "has no journal")
	checktest.Equal(t, "the messages of the problem", r.Watch.Problems()[0].Count, 1)
}

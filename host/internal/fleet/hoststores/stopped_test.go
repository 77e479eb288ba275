package hoststores_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

func TestRestoreOfStoppedHosts(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		restore := w.Backup()
		w.plant()
		w.h.Stop()
		restore()
		w.Start("empty")
		w.Pass(10 * time.Minute) // it raises the counter past the one on the disk
		w.h = w.Start("a")
		w.Pass(3 * time.Minute)
		w.expect("after the restore", fate(outlastsRestore))
		checktest.Equal(t, "whether status reports the restore", len(w.h.ProblemsOf(problems.Restored)) > 0, true)
	})
}

func TestErasureIsRepeatedBeforeAStoppedHostIsReady(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.plant()
		restore := w.Backup()
		w.h.Call(eraseEve, nil).OK()
		w.h.Stop()
		restore()
		w.h = w.Start("a")
		for _, name := range []string{"messages", "dead letters", "stored schedules", "stored values", "customers", "versions"} {
			checktest.Equal(t, "whether eve is in the store "+name, rows[name].has(w, feature.Store{}), false)
		}
		w.Pass(3 * time.Minute)
		w.expect("after the restore", fate(outlastsErasure))
	})
}

func TestNoMessageRunsAgainstWhatARestoreHasTaken(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Restless("the pauses stay")
		w.h.DeployFor("basic", "eve", "own", hosttest.Noop(t))
		w.h.Call("PUT /v1/schedules/of-eve", schedules.Definition{Queue: "q", Job: "own", Cron: "* * * * *"}).OK()
		soon := time.Now().Add(20 * time.Second)
		ofDebtor := featuretest.Message("of-the-debtor", "debtor", "0")
		ofDebtor.NotBefore = soon
		w.h.Put(message("of-eve", "own", "", time.Until(soon)), ofDebtor, drivers.Message{ID: "of-the-job", Job: "effects", NotBefore: soon})
		restore := w.Backup()
		w.h.Call(eraseEve, nil).OK()
		w.h.DeployFor("basic", "eve", "own", hosttest.Noop(t))
		w.h.Call("POST /v1/customers/debtor/pause", nil).OK()
		checktest.OK(t, "pausing", w.h.Pause(t.Context(), worker.Pause{Queue: "q", Job: "effects"}))
		w.h.Stop()
		restore()
		w.Pass(time.Minute)
		w.h = w.Start("a")
		w.Pass(3 * time.Minute)
		checktest.Equal(t, "the runs", len(checktest.Must(w.h.Runs(t.Context(), ledger.Filter{}))(t)), 0)
	})
}

func TestErasureTakesSchedulesFromEachDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		other := &world{Site: w.Site, h: w.Start("b")}
		w.h.DeployFor("basic", "eve", "own", hosttest.Noop(t))
		w.h.Call("PUT /v1/schedules/of-eve", schedules.Definition{Queue: "q", Job: "own", Cron: "0 0 1 7 *"}).OK()
		w.Pass(time.Minute)
		has := func() []bool {
			copies := feature.Store{Files: []string{sharedlist.Folder}}
			return []bool{onDisk("0 0 1 7 *")(w, copies), onDisk("0 0 1 7 *")(other, copies)}
		}
		checktest.Equal(t, "whether the disks have the schedule", has(), []bool{true, true})
		w.h.Call(eraseEve, nil).OK()
		checktest.Equal(t, "whether they have it after the erasure", has(), []bool{false, false})
	})
}

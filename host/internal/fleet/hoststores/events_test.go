package hoststores_test

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

const eraseEve = "DELETE /v1/customers/eve"

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		w := &world{Site: s, h: s.Start("a")}
		s.Pass(10 * time.Second)
		test(t, w)
	})
}

func TestErasure(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.plant()
		backup := w.Backup()
		w.h.Call(eraseEve, nil).OK()
		w.Pass(3 * time.Minute)
		w.expect("after the erasure", fate(outlastsErasure))

		// The customer returns, and another one takes the name of its job.
		w.h.Put(message("second-life", "job", "0", 0))
		w.h.Ended("second-life")
		backup()
		w.h.Put(message("later", "job", "12", 0))
		w.Pass(3 * time.Minute)
		w.expect("after the restore of an earlier backup", fate(outlastsErasure))
		checktest.Equal(t, "whether the later run and dead letter stay", []bool{shows("GET /v1/runs", "second-life")(w, feature.Store{}),
			shows("GET /v1/queues/q/dead", `"later"`)(w, feature.Store{})}, []bool{true, true})
	})
}

func TestRestoreLeavesNothingOfAnErasedOwnerWhoseJobHasAnother(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.plant()
		backup := w.Backup()
		w.h.Call(eraseEve, nil).OK()
		w.h.DeployFor("basic", "acme", "own", hosttest.Noop(t))
		w.Pass(3 * time.Minute)
		pieces := checktest.Must(w.Bucket(modules.BucketName).Size(t.Context()))(t).Keys
		backup()
		w.Pass(3 * time.Minute)
		checktest.Equal(t, "whether eve's value is there", rows["stored values"].has(w, feature.Store{}), false)
		checktest.Equal(t, "the pieces of modules", checktest.Must(w.Bucket(modules.BucketName).Size(t.Context()))(t).Keys, pieces)
	})
}

func TestRestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		backup := w.Backup()
		w.plant()
		backup()
		w.Pass(3 * time.Minute)
		w.expect("after the restore", fate(outlastsRestore))
		w.h.Stop()
		w.h = w.Start("a") // it knows only what the store has
		w.Pass(time.Minute)
		w.expect("after the restore and a restart", fate(outlastsRestore))
	})
}

func TestRepairThatFailsIsAProblemUntilItWorks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.h.Put(message("ran-of-eve", "job", "0", 0))
		w.Pass(10 * time.Second)
		backup := w.Backup()
		w.h.Call(eraseEve, nil).OK()
		w.FailBucket(resultstore.BucketName, errors.New("the bucket is away"))
		backup()
		w.Pass(time.Minute)
		texts := func() (all string) {
			for _, p := range w.h.ProblemsOf(problems.Restored) {
				all += p.Text
			}
			return all
		}
		checktest.Equal(t, "whether "+texts()+" has the cause", strings.Contains(texts(), "cannot repair the customers: erase eve again"), true)
		w.Fail(nil)
		w.Pass(time.Minute)
		checktest.Equal(t, "whether the problem or the result stays", []bool{strings.Contains(texts(), "cannot repair"),
			inBucket("ran-of-eve")(w, feature.Store{Bucket: resultstore.BucketName})}, []bool{false, false})
	})
}

// The test copies the values itself, as the driver of NATS does. The messages and dead letters are in e2e/brokers.
func TestImport(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.plant()
		w.h.Stop()
		file := checktest.Must(worker.OpenPauses(filepath.Join(w.h.Config().Data, hoststores.PausesFile)))(t)
		checktest.OK(t, "pausing", errors.Join(file.Set(worker.Pause{Queue: "q", Job: "in-the-file", Since: time.Now()}),
			file.Set(worker.Pause{Queue: "q", Job: "only-here", Since: time.Now(), Here: true})))

		// The cluster has its own lists, its own shards of cohorts, and its own change counters of deploys.
		to := &world{Site: featuretest.New(t, settings), values: w.values, tree: w.tree}
		to.h = to.Start("a")
		to.h.DeployFor("basic", "acme", "other", hosttest.Noop(t))
		to.h.Put(drivers.Message{ID: "own-tree", Job: "job", NotBefore: time.Now().Add(time.Hour)})
		to.h.Call("POST /v1/tree/cancel?id=own-tree", nil).OK()
		to.h.Call("POST /v1/customers/acme/pause", nil).OK()
		for range 64 {
			checktest.Must(to.h.OpenCohort(t.Context(), cohorts.NewCohort{Queue: "q"}))(t)
		}
		to.Pass(time.Minute)

		for _, s := range append(features.Stores(), feature.Store{Bucket: w.values}) {
			if s.Bucket != "" {
				w.eachValue(s.Bucket, func(key, value []byte) {
					left := checktest.Must(w.Bucket(s.Bucket).TimeLeft(t.Context(), key))(t)
					if err := to.Bucket(s.Bucket).Create(t.Context(), key, value, left); !errors.Is(err, drivers.ErrExists) {
						checktest.OK(t, "copying", err)
					}
				})
			}
		}
		checktest.OK(t, "JoinStores()", operations.JoinStores(t.Context(), w.Broker, to.Broker, []string{w.h.Config().Data}, slog.Default()))
		paused := featuretest.Of[customers.Customers](to.h).Paused
		checktest.Equal(t, "what the host knows at once", []bool{paused("eve", "", "q", "job"), paused("acme", "", "q", "job"),
			shows("GET /v1/queues", "in-the-file")(to, feature.Store{}), shows("GET /v1/queues", "only-here")(to, feature.Store{})},
			[]bool{true, true, true, false})
		to.Pass(30 * time.Second)
		to.expect("after the import", fate(moves))
	})
}

func TestImportWaitsForAHostThatCannotConfirm(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		s.Pretend("old", `{"worker":"old"}`)
		began := time.Now()
		checktest.OK(t, "JoinStores()", operations.JoinStores(t.Context(), featuretest.New(t, "").Broker, s.Broker, nil, slog.Default()))
		checktest.Between(t, "the time of the step", time.Since(began), sharedlist.ReadEvery+sharedlist.StoreTime, 15*time.Second)
	})
}

func TestNewKey(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Restless("the planted message sleeps on")
		w.plant()
		w.h.Stop()
		w.h = w.Start("a", "store = { key = 'env:NEW', old_keys = ['env:KEY'] }")
		done := featuretest.Read[keys.Result](w.h.Call("POST /v1/rekey", nil))
		checktest.Equal(t, "what was rewritten", []bool{done.Done, done.Secrets > 0, done.JournalParts > 0}, []bool{true, true, true})
		w.h.Stop()
		w.h = w.Start("a", "store.key = 'env:NEW'")
		w.Pass(time.Minute)
		w.expect("with the new key alone", func(row) bool { return true })
		checktest.Equal(t, "the problems with keys", w.h.ProblemsOf(problems.WrongKey), []problems.Problem{})
	})
}

func TestOlderHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Restless("the planted message sleeps on")
		reported := func() (texts []string) {
			defer w.Pretend("old", `{"worker":"old"}`)()
			for _, p := range w.h.ProblemsOf(problems.OlderHost) {
				texts = append(texts, p.Workers[0]+": "+p.Text)
			}
			return slices.Sorted(slices.Values(texts))
		}
		checktest.Equal(t, "the problems while nothing is in use", reported(), nil)
		w.plant()
		w.h.Configure("schedules.yearly.end = '2100-01-01'")
		var want []string
		for _, s := range features.Stores() {
			if rows[s.Name].fates&needsNewHosts != 0 {
				want = append(want, "old: an older guesthand "+s.Older.Says+"; upgrade or stop it")
			}
		}
		checktest.Equal(t, "the problems", reported(), slices.Sorted(slices.Values(want)))
		checktest.Equal(t, "the problems after it has left", len(w.h.ProblemsOf(problems.OlderHost)), 0)
	})
}

func TestHostThatStartsWithoutTheStoreKeepsThePauses(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Restless("the pauses stay")
		w.h.Call("POST /v1/customers/eve/pause", nil).OK()
		checktest.OK(t, "pausing", w.h.Pause(t.Context(), worker.Pause{Queue: "q", Job: "effects"}))
		w.h.Put(message("of-eve", "job", "0", 0), drivers.Message{ID: "of-the-job", Job: "effects"})
		w.h.Stop()
		w.FailBucket(membership.Bucket, errors.New("the bucket is away"))
		w.h = w.Start("a")
		w.Pass(time.Minute)
		unread := w.h.ProblemsOf(problems.Unread)
		checktest.Equal(t, "the problem", unread[0].Text, "broker b: the bucket is away; the host uses its last copy of these lists: "+
			"pauses and cancellations; cancelled trees; paused and erased customers")
		w.Fail(nil)
		w.Pass(10 * time.Second)
		checktest.Equal(t, "the runs and the problems", []int{len(checktest.Must(w.h.Runs(t.Context(), ledger.Filter{}))(t)),
			len(w.h.ProblemsOf(problems.Unread))}, []int{0, 0})
	})
}

func TestFullListOfPausesShows(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var full peers.State
		for i := range 1000 {
			full.Pauses = append(full.Pauses, worker.Pause{Queue: "q", Job: fmt.Sprint("job", i), Since: time.Now(), Until: time.Now().Add(time.Minute)})
		}
		checktest.OK(t, "Add()", peers.Board.Add(t.Context(), peers.NewPlace(membership.Options{Bucket: w.Bucket(membership.Bucket)}), full))
		err := w.h.Pause(t.Context(), worker.Pause{Queue: "q"})
		checktest.Equal(t, "whether another pause is refused", errors.Is(err, drivers.ErrInvalid), true)
		const labels = `{place="b",store="pauses"}`
		checktest.Equal(t, "the metrics", slices.Concat(w.h.Scrape("guesthand_store_fill_ratio"+labels), w.h.Scrape("guesthand_store_refused_total"+labels)),
			[]string{"guesthand_store_fill_ratio" + labels + " 1", "guesthand_store_refused_total" + labels + " 1"})
	})
}

func TestImportedErasureSparesACustomerWhoHasReturned(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.h.Call(eraseEve, nil).OK()
		to := &world{Site: featuretest.New(t, settings)}
		to.h = to.Start("a")
		to.h.Put(message("second-life", "job", "0", 0))
		to.Pass(time.Minute)
		checktest.OK(t, "JoinStores()", operations.JoinStores(t.Context(), w.Broker, to.Broker, nil, slog.Default()))
		to.Pass(time.Minute)
		checktest.Equal(t, "whether the run stays", shows("GET /v1/runs", "second-life")(to, feature.Store{}), true)
	})
}

// These tests try combinations of features. A seed switches some features on, starts up to three whole hosts, and lets an operator send
// messages and act at random. Half of the seeds also have faults: kills, lost answers of the broker, and restores. When the hosts have
// come to rest, each feature checks what the manual promises.
//
// A feature is a function in a file of its own, and a line in allFeatures. The harness is in the files whose names do not begin with
// "with". It learns what has run from the log of the one handler, testdata/actor.c, and everything else from the API.
//
// A seed fixes the choices, but not the order of goroutines. So a promise must hold for every order, and a failure prints its trace.
package swarm_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// allFeatures has the features in the order in which they shape a message, and in which they wind down.
var allFeatures = []func(*world) feature{
	withMessages, withPlans, withSignals, withMerges, withLimits, withFairness, withRetries, withFollowUps, withDeadLetters,
	withHosts, withKills, withLostAnswers, withRestores,
	withPauses, withCancels, withCustomers, withQuota, withDeadQuota, withDeploys, withDrafts, withHistory, withKeys, withPending,
	withResults, withSchedules, withTrees, withUsage, withWebhooks, withCohorts, withBudgets, withOnDead, withReaders,
	withRecorded, withRestarts, withOutages, withClockSteps, withStatus,
}

// fixedSeeds is how many seeds TestFixedSeeds runs, from 1.
const fixedSeeds = 40

func TestFixedSeeds(t *testing.T) {
	ran, reached := 0, map[string][]uint64{}
	for seed := uint64(1); seed <= fixedSeeds; seed++ {
		runSeed(t, "memory", seed, func(w *world) {
			ran++
			for _, f := range w.on {
				if f.reached != nil && f.reached() {
					reached[f.name] = append(reached[f.name], seed)
				}
			}
		})
	}
	t.Logf("the seeds that reach the rare promises: %v", reached)
	if ran < fixedSeeds { // -run has chosen some, or a failure has cut one short
		return
	}
	for _, with := range allFeatures {
		if f := with(&world{}); f.reached != nil && len(reached[f.name]) == 0 {
			t.Errorf("no fixed seed reaches the promises of %s; give its acts more weight", f.name)
		}
	}
}

// TestNewSeeds runs random seeds for the time GUESTHAND_SWARM_FOR, or the one in GUESTHAND_TEST_SEED.
func TestNewSeeds(t *testing.T) {
	period, chosen := os.Getenv("GUESTHAND_SWARM_FOR"), os.Getenv("GUESTHAND_TEST_SEED")
	if period == "" && chosen == "" {
		t.Skip("make soak-swarm runs this")
	}
	end := time.Now().Add(checktest.Must(time.ParseDuration(cmp.Or(period, "0s")))(t))
	for name := range brokers {
		t.Run(name, func(t *testing.T) {
			if name != "memory" { // a bubble must be alone in the process, because hosts share some variables of packages
				t.Parallel()
			}
			for again := true; again; again = time.Now().Before(end) {
				seed := cmp.Or(chosen, fmt.Sprint(rand.Uint32()))
				runSeed(t, name, checktest.Must(strconv.ParseUint(seed, 10, 64))(t), func(*world) {})
			}
		})
	}
}

// runSeed gives the world to ended, unless the seed stops early.
func runSeed(t *testing.T, broker string, seed uint64, ended func(*world)) {
	t.Run(fmt.Sprint(seed), func(t *testing.T) {
		run := func(t *testing.T) {
			w := newWorld(t, broker, seed)
			w.run()
			ended(w)
		}
		if broker != "memory" {
			run(t)
			return
		}
		// A goroutine that waits for a sync.Mutex stops the clock of a bubble. If the holder waits for the broker, neither goes on.
		stuck := time.AfterFunc(5*time.Minute, func() {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("seed %d hangs; look for a sync.Mutex that is held during a call of the broker, and use chans.Lock", seed))
		})
		defer stuck.Stop()
		synctest.Test(t, run)
	})
}

func TestEachFeatureOfTheHostHasActsAndPromises(t *testing.T) {
	described := map[string]bool{}
	for _, with := range allFeatures {
		f := with(&world{})
		described[f.name] = (len(f.acts) > 0 || f.shape != nil) && len(f.promises) > 0
	}
	folders := checktest.Must(os.ReadDir(filepath.Join(hosttest.Root(), "host", "internal", "features")))(t)
	for _, folder := range slices.DeleteFunc(folders, func(e os.DirEntry) bool { return !e.IsDir() }) {
		if !described[folder.Name()] {
			t.Errorf("the feature %s has no acts or no promises; write them in a file with_*_test.go, and add it to allFeatures", folder.Name())
		}
	}
}

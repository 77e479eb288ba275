package cpu

import (
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// rig lets runs compute in rounds, without goroutines. In each round every run that has a processor uses one time slice.
type rig struct {
	Scheduler
	turns []*Turn
}

func withRig(t *testing.T, processors int, test func(t *testing.T, r *rig)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(processors))
	synctest.Test(t, func(t *testing.T) {
		r := new(rig)
		test(t, r)
		for _, turn := range r.turns {
			r.Release(turn)
			r.Leave(turn, false)
		}
		if len(r.jobs) > 0 || r.waiting != 0 || r.looping.Load() != 0 {
			t.Errorf("after all runs have left: %d jobs, %d waiting runs and %d looping jobs, want none", len(r.jobs), r.waiting, r.looping.Load())
		}
	})
}

func (r *rig) add(job string, runs int) {
	for range runs {
		turn := new(Turn)
		r.turns = append(r.turns, turn)
		r.lineUp(turn, Request{Job: job, Computed: time.Millisecond})
	}
}

// rounds returns how many slices each job has got.
func (r *rig) rounds(n int) map[string]int {
	got := map[string]int{}
	for range n {
		time.Sleep(time.Millisecond)
		synctest.Wait()
		for _, turn := range slices.Clone(r.holders) {
			got[turn.job.name]++
			r.lineUp(turn, Request{Computed: time.Millisecond})
		}
	}
	return got
}

func TestJobsShareEquallyWhateverTheirRuns(t *testing.T) {
	withRig(t, 2, func(t *testing.T, r *rig) {
		r.add("many", 30)
		if got := r.rounds(1000)["many"]; got != 2000 {
			t.Errorf("a job that is alone got %d slices, want all 2000", got)
		}
		r.add("few", 2)
		if got := r.rounds(500); got["few"] < 480 || got["few"] > 520 || got["few"]+got["many"] != 1000 {
			t.Errorf("jobs with 30 and 2 runs got the slices %v, want about 500 each", got)
		}
	})
}

func TestLoopingJobLeavesAProcessorToOthers(t *testing.T) {
	withRig(t, 4, func(t *testing.T, r *rig) {
		expect := func(when string, want int) {
			t.Helper()
			r.rounds(2)
			if got := len(r.holders); got != want {
				t.Errorf("%s, the job has %d processors, want %d", when, got, want)
			}
		}
		r.add("loop", 8)
		r.NoteRun("other", time.Now())
		expect("before it counts as looping", 4)
		r.rounds(100)
		r.NoteRun("loop", time.Now())
		expect("beside its own runs", 4)
		r.NoteRun("other", time.Now())
		expect("beside another job", 3)
		r.rounds(int(othersFor / time.Millisecond))
		expect("when the other job has no more work", 4)
		r.NoteRun("other", time.Now())
		r.Release(r.turns[0])
		r.Leave(r.turns[0], true)
		r.turns = r.turns[1:]
		expect("after one of its runs has returned", 4)
	})
}

func TestWaitForAProcessorEnds(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		r.add("blocked", 1)
		await := func(done chan struct{}) time.Duration {
			turn := new(Turn)
			r.turns = append(r.turns, turn)
			began := time.Now()
			r.Await(turn, Request{Job: "other", Done: func() <-chan struct{} { return done }})
			return time.Since(began)
		}
		stopped := make(chan struct{})
		close(stopped)
		if got := await(stopped); got != 0 {
			t.Errorf("a stopped run waited for %s, want no wait", got)
		}
		if got := await(nil); got != maxHold {
			t.Errorf("a run behind a blocked one waited for %s, want %s", got, maxHold)
		}
	})
}

func TestNetworkYieldReturns(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot wait for a pipe")
	}
	var n networkYield
	for i := range 1000 {
		if err := n.awaitPoll(); err != nil {
			t.Fatalf("call %d of awaitPoll() = %v, want nil", i, err)
		}
	}
	if err := n.close(); err != nil {
		t.Errorf("close() = %v, want nil", err)
	}
}

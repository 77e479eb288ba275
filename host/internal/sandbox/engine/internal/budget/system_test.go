package budget

import (
	"log/slog"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

const gib = 1 << 30

func unlimited() system {
	return system{mappings: math.MaxUint64, threads: sysmem.Threads{Runs: math.MaxUint64}}
}

func logged(s system) (*Budget, *strings.Builder) {
	log := new(strings.Builder)
	return newOn(s, 4*gib, slog.New(slog.NewTextHandler(log, nil))), log
}

func TestThreadsBoundRuns(t *testing.T) {
	if b, _ := logged(unlimited()); b.LimitsRuns() {
		t.Error("runs wait for threads without a limit")
	}
	for runs, want := range map[uint64]int32{0: 1, 1: 1, 7: 7} {
		synctest.Test(t, func(t *testing.T) {
			s := unlimited()
			s.threads = sysmem.Threads{Quota: sysmem.Quota{Name: "pids.max", Limit: 40}, Tight: true, Runs: runs}
			b, log := logged(s)
			var passed atomic.Int32
			end, stopped := make(chan struct{}), make(chan struct{})
			for range 20 {
				go func() {
					defer b.AwaitThread(stopped)()
					passed.Add(1)
					<-end
				}()
				synctest.Wait()
			}
			expect := func(when string, want int32) {
				if synctest.Wait(); passed.Load() != want {
					t.Errorf("with threads for %d runs, %d have passed %s, want %d", runs, passed.Load(), when, want)
				}
			}
			expect("at first", want)
			end <- struct{}{}
			expect("after one end", want+1)
			close(stopped)
			expect("after a stop", 20)
			close(end)
			if strings.Count(log.String(), "raise the limit of 40 threads (pids.max)") != 1 {
				t.Errorf("the log has %s", log)
			}
		})
	}
}

// A start may take what runs leave to the heap. It waits only if a run or another start can give address space back.
func TestStartsTakeTurns(t *testing.T) {
	s := unlimited()
	s.addresses, s.addressesLeft = sysmem.Quota{Name: "ulimit -v", Room: 3 * gib}, func() uint64 { return 3 * gib }
	b, _ := logged(s)
	if b.Max != gib || !strings.Contains(b.WhyMax(), "ulimit -v") {
		t.Errorf("a handler may have %d bytes, because %s; want a third of the room", b.Max, b.WhyMax())
	}
	if !b.AdmitStart(4*gib) || b.AdmitStart(gib) || b.Admit(1, 1) {
		t.Error("a start that is too large must go alone")
	}
	if b.Made(4 * gib); !b.AdmitStart(gib) || !b.AdmitStart(3*gib/2) || b.AdmitStart(gib/2) {
		t.Error("exactly two starts fit beside the heap's reserve")
	}
}

func TestShareFollowsAddressSpace(t *testing.T) {
	for left, full := range map[uint64]bool{gib: false, gib / 4: true} {
		s := unlimited()
		s.addresses, s.addressesLeft = sysmem.Quota{Name: "ulimit -v"}, func() uint64 { return left }
		if b, _ := logged(s); (b.Share() == 1) != full {
			t.Errorf("with %d bytes left, the share is %f", left, b.Share())
		}
	}
}

// Instances leave the address space by which the heap may grow, whether or not they have taken their own yet.
func TestAddressSpaceBoundsInstances(t *testing.T) {
	for room, want := range map[uint64]int{10 * gib: 6, gib / 2: 1} {
		for _, takes := range []bool{false, true} {
			s, left := unlimited(), room
			s.addresses, s.addressesLeft = sysmem.Quota{Name: "ulimit -v", Limit: 12 * gib}, func() uint64 { return left }
			b, log := logged(s)
			n := 0
			for ; n < 100 && b.Admit(1, gib); n++ {
				if takes {
					left -= min(left, gib)
					b.Made(gib)
				}
			}
			b.Warn(gib)
			warning := log.String()
			if n != want || !strings.Contains(warning, "12 GiB on address space (ulimit -v)") {
				t.Errorf("in %d bytes, taken %t: %d instances, want %d; %s", room, takes, n, want, warning)
			}
		}
	}
}

func TestTightNamesTheLimitThatDecides(t *testing.T) {
	for _, c := range []struct {
		threads, room uint64
		want          string
	}{
		{16, 20 * gib, ""},
		{15, 20 * gib, "threads (pids.max) lets about 15 messages run at once, and the queues have 16 slots"},
		{15, 10 * gib, "address space (ulimit -v), with 1 GiB for each run, lets about 6 messages"},
		{0, 10 * gib, "threads (pids.max) seems too low for even one run"},
		{15, 3 * gib, "address space (ulimit -v), with 1 GiB for each run, seems too low for even one run"},
	} {
		s := system{threads: sysmem.Threads{Quota: sysmem.Quota{Name: "pids.max"}, Runs: c.threads}, addresses: sysmem.Quota{Name: "ulimit -v", Room: c.room}}
		if got := s.tight(4*gib, gib, 16); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("threads for %d runs, and %d bytes: %q, want %q", c.threads, c.room, got, c.want)
		}
	}
	if got := unlimited().tight(math.MaxUint64, gib, 10000); got != "" {
		t.Errorf("without limits: %s", got)
	}
}

package budget

import (
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
)

const gib = 1 << 30

func unlimited() system {
	return system{mappings: math.MaxUint64, threads: sysmem.Threads{Runs: math.MaxUint64}}
}

// admitAll admits instances until the budget refuses one, and returns the warning.
func admitAll(s system, made func(*Budget)) (n int, warning string) {
	var log strings.Builder
	b := New(4*gib, slog.New(slog.NewTextHandler(&log, nil)))
	b.system = s
	for ; n < 100 && b.Admit(1, gib); n++ {
		made(b)
	}
	if b.IsCrowded() {
		b.Warn()
	}
	return n, log.String()
}

func TestThreadsBoundInstances(t *testing.T) {
	for runs, want := range map[uint64]int{0: 1, 1: 1, 7: 7} {
		s := unlimited()
		s.threads = sysmem.Threads{Quota: sysmem.Quota{Name: "pids.max", Limit: 40}, Runs: runs}
		if n, warning := admitAll(s, func(*Budget) {}); n != want || !strings.Contains(warning, "raise the limit of 40 threads (pids.max)") {
			t.Errorf("with threads for %d runs: %d instances, and %s", runs, n, warning)
		}
	}
}

// Instances leave the address space by which the heap may grow, whether or not they have taken their own yet.
func TestAddressSpaceBoundsInstances(t *testing.T) {
	for room, want := range map[uint64]int{10 * gib: 6, gib / 2: 1} {
		for _, takes := range []bool{false, true} {
			s, left := unlimited(), room
			s.addresses, s.addressesLeft = sysmem.Quota{Name: "ulimit -v", Limit: 12 * gib}, func() uint64 { return left }
			n, warning := admitAll(s, func(b *Budget) {
				if takes {
					left -= min(left, gib)
					b.Made(gib)
				}
			})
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
		{15, 10 * gib, "address space (ulimit -v) lets about 6 messages"},
		{0, 10 * gib, "threads (pids.max) seems too low for even one run"},
		{15, gib, "address space (ulimit -v) seems too low for even one run"},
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

package sysmem

import (
	"math"
	"testing"
)

func TestDivide(t *testing.T) {
	if got := divide(noQuota, 16, 16); got.Tight || got.Processors != 16 || got.Meters != 160 || got.Runs != math.MaxUint64 {
		t.Errorf("without a limit: %+v", got)
	}
	before := uint64(0)
	for room := range uint64(1000) {
		got := divide(Quota{Room: room}, 16, 16)
		taken := uint64(ownThreads + otherThreads + got.Processors + got.Meters)
		if got.Processors < 1 || got.Processors > 16 || got.Meters < 1 || got.Runs < before || got.Runs > 0 && taken > room {
			t.Fatalf("with room for %d threads: %+v", room, got)
		}
		if got.Tight != (room < 248) || (got.Runs == 0) != (room < 29) {
			t.Fatalf("with room for %d threads: tight %t, %d runs", room, got.Tight, got.Runs)
		}
		before = got.Runs
	}
}

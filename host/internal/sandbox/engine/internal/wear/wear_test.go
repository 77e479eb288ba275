package wear_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/holding"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/wear"
)

func TestTracker(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name             string
		limit            uint64
		used             []uint64 // after the start, and after each message
		passing, refused bool     // refused is about the last message
		worn, inherited  bool
	}{
		{name: "a leak with room left", limit: 64, used: []uint64{0, 10, 20, 30, 40}},
		{name: "a leak near the limit", limit: 64, used: []uint64{0, 10, 20, 30, 40, 50}, worn: true},
		{name: "a pool that fills once", limit: 64, used: []uint64{0, 64, 64, 60, 64}},
		{name: "a passing holding", limit: 16, used: []uint64{0, 8, 16}, passing: true},
		{name: "a refusal after a leak", limit: 64, used: []uint64{0, 1, 1}, refused: true, worn: true, inherited: true},
		{name: "a refusal on a new instance", limit: 64, used: []uint64{5, 5}, refused: true},
		{name: "a refusal that leaves it full", limit: 64, used: []uint64{5, 64}, refused: true, worn: true},
		{name: "a refusal after a little growth", limit: 64 * mib, used: []uint64{mib, 2 * mib, 2 * mib}, refused: true},
		{name: "a refusal after much growth", limit: 64 * mib, used: []uint64{mib, 9 * mib, 9 * mib}, refused: true, worn: true, inherited: true},
	} {
		var tracker wear.Tracker
		var got wear.Verdict
		for i, used := range tc.used {
			all := []holding.Holding{{Name: "things", Used: used, Limit: tc.limit, Passing: tc.passing,
				Refused: tc.refused && i == len(tc.used)-1}}
			switch {
			case got != wear.Verdict{}:
				t.Errorf("%s: After() = %+v before message %d, want nothing yet", tc.name, got, i)
			case i == 0:
				tracker.Start(all)
			default:
				got = tracker.After(all)
			}
		}
		if (got.Worn != "") != tc.worn || got.Inherited != tc.inherited {
			t.Errorf("%s: After() = %+v, want worn %t and inherited %t", tc.name, got, tc.worn, tc.inherited)
		}
	}
}

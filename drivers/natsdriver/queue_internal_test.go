package natsdriver

import (
	"fmt"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// Several deliveries of one message may end in any order, and twice.
func TestTokenSet(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}, {1, 0, 2}} {
		var s tokenSet
		ts := []*token{{seq: 7, stamp: 1}, {seq: 7, stamp: 2}, {seq: 7, stamp: 2}, {seq: 8, stamp: 2}}
		for _, one := range ts {
			s.add([]*drivers.Delivery{{Token: one}})
		}
		s.markLost(ts[2])
		for i, one := range ts {
			if one.lost.Load() != (i == 1) { // the first is from a stream that was replaced
				t.Errorf("delivery %d is lost: %v", i, one.lost.Load())
			}
		}
		for n, i := range order {
			s.remove(ts[i])
			s.remove(ts[i])
			if left := s.all(); len(left) != len(ts)-n-1 || slices.Contains(left, ts[i]) {
				t.Errorf("%d deliveries are left after removing %v", len(left), order[:n+1])
			}
		}
		if len(s.latest) != 1 {
			t.Errorf("%d sequences are left after removing %v", len(s.latest), order)
		}
	}
}

// BenchmarkRedeliveryAmongMany measures the bookkeeping for a retry while other messages run.
func BenchmarkRedeliveryAmongMany(b *testing.B) {
	for _, n := range []uint64{100, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var s tokenSet
			for i := range n {
				s.add([]*drivers.Delivery{{Token: &token{seq: 2 + i}}})
			}
			again := &token{seq: 1}
			ds := []*drivers.Delivery{{Token: again}}
			for b.Loop() {
				s.markLost(again)
				s.add(ds)
				s.remove(again)
			}
		})
	}
}

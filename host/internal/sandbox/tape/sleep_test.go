package tape

import (
	"slices"
	"testing"
	"time"
)

func TestHurriedRunSkipsLongSleeps(t *testing.T) {
	scenario(t, "days", func(t *testing.T) {
		record := new(Record)
		g := play(Options{Record: record, Hurried: true}, func(g *guest) {
			began := g.Now()
			g.nap(72 * time.Hour)
			g.call(get, "a")
			g.nap(2 * time.Second)
			time.Sleep(time.Second) // computing
			if passed, left := time.Duration(g.Now()-began), time.Duration(g.Deadline()-g.Now()); passed != 72*time.Hour+4*time.Second ||
				left != timeout-4*time.Second {
				t.Errorf("for the guest, %s have passed, and %s are left", passed, left)
			}
		})
		if g.end != success || time.Since(g.began) != 4*time.Second || !slices.Equal(record.Sleeps, []time.Duration{72 * time.Hour}) {
			t.Errorf("%+v after %s, with the sleeps %v", g.end, time.Since(g.began), record.Sleeps)
		}
	})
}

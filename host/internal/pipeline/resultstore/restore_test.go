package resultstore_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// backUp returns a function that restores the bucket as it is now.
func (s *store) backUp(t *testing.T) (restore func()) {
	saved := map[string][]byte{}
	for after, more := "", true; more; more = after != "" {
		keys, next, err := s.Bucket.(drivers.KeyLister).ListKeys(t.Context(), nil, after, 0)
		check(t, err)
		for _, key := range keys {
			saved[string(key)], err = s.Bucket.Get(t.Context(), key)
			check(t, err)
		}
		after = next
	}
	return func() {
		check(t, s.Bucket.(drivers.Clearer).Clear(t.Context()))
		for key, value := range saved {
			check(t, s.Bucket.Put(t.Context(), []byte(key), value, keep))
		}
	}
}

var large = make([]byte, maximum/128)

// finishMany lets hosts take turns to end n messages, each on its own page of the log.
func finishMany(name string, n int, hosts ...host) {
	for i := range n {
		hosts[i%len(hosts)].finish(ref(name+strconv.Itoa(i)), large)
		time.Sleep(time.Second)
	}
}

func TestOldestResultsGoFirstAfterARestore(t *testing.T) {
	for name, c := range map[string]struct {
		backedUp int  // results before the backup
		idle     bool // the second host writes only after the first has passed its page number
		replaced bool // new hosts take over
	}{
		"full": {backedUp: 200}, "half full": {backedUp: 60}, "empty": {},
		"with an idle host": {backedUp: 200, idle: true}, "with new hosts": {backedUp: 200, replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shared := newStore(t)
				a, b := start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
				finishMany("restored", c.backedUp, a, b)
				restore := shared.backUp(t)
				finishMany("lost", map[bool]int{true: 20, false: 300}[c.idle], a, b)
				restore()
				finishMany("first", 30, a)
				if !strings.Contains(a.log.String(), "restored or emptied") {
					t.Errorf("the host has not noticed the restore; its log has %q", a.log)
				}
				if c.replaced {
					a, b = start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
				}
				finishMany("new", 110, a, b)
				reader := start(t, t.TempDir(), shared)
				for i := range 110 {
					reader.wantResult(ref("new"+strconv.Itoa(i)), large)
				}
				for i := range c.backedUp {
					if reader.end(ref("restored"+strconv.Itoa(i))) != nil {
						t.Fatalf("the restored result %d has outlasted newer ones", i)
					}
				}
			})
		})
	}
}

func TestWaitersAreWokenAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		waiting, running := start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
		pause, stop := waiting.Watch(ref("a"))
		defer stop()
		finishMany("restored", 5, running)
		restore := shared.backUp(t)
		finishMany("lost", 5, running)
		restore()
		time.Sleep(2 * time.Second)
		pause(t.Context()) // takes the signal from before
		began := time.Now()
		running.finish(ref("a"), nil)
		if pause(t.Context()); time.Since(began) > time.Second {
			t.Errorf("the waiter was woken %s after the end, want within a second", time.Since(began))
		}
	})
}

// However many pages the log has, and whichever host dropped the last one, a host finds the oldest at once.
func TestMakingRoomTakesFewReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		a, b := start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
		finishMany("a", 200, a, b)
		before := shared.gets.Load()
		finishMany("b", 100, a, b)
		if reads := shared.gets.Load() - before; reads > 450 {
			t.Errorf("100 results in a full store took %d reads, want at most 450", reads)
		}
		if strings.Contains(a.log.String()+b.log.String(), "restored") {
			t.Errorf("a host has taken the log for a restored one:\n%s%s", a.log, b.log)
		}
	})
}

func TestDropsAreAProblem(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, shared *store) {
		h := start(t, t.TempDir(), shared)
		finishMany("a", 60, h)
		if found := h.board.Problems(); len(found) > 0 {
			t.Fatalf("Problems() = %v with room, want none", found)
		}
		finishMany("b", 100, h)
		gone := 0
		for i := range 60 {
			if h.end(ref("a"+strconv.Itoa(i))) == nil {
				gone++
			}
		}
		if found := h.board.Problems(); len(found) != 1 || found[0].Count != gone {
			t.Errorf("Problems() = %v, want one for %d results", found, gone)
		}
	})
}

func TestUnkeptResultsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		h := start(t, t.TempDir(), shared)
		var counts []int
		for _, away := range []bool{false, true, false} {
			shared.away.Store(away)
			finishMany("a", 5, h)
			n, err := h.Unkept(t.Context())
			check(t, err)
			counts = append(counts, n)
		}
		if !slices.Equal(counts, []int{0, 5, 0}) {
			t.Errorf("Unkept() before, during and after an outage = %v, want 0, 5 and 0", counts)
		}
	})
}

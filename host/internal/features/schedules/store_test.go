package schedules

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

func all(*entry) bool { return true }

func names(s *Schedules) (list []string) {
	for _, e := range s.store.entries(all) {
		list = append(list, e.parsed.Name)
	}
	return list
}

func (w *world) changes() []change {
	w.t.Helper()
	return decodeList(checktest.Must(w.bucket.Get(w.t.Context(), []byte(changesKey)))(w.t))
}

func TestListHasEachChangeOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		s, now := w.idle(), time.Now().UnixMicro()
		for range 2 {
			w.do(s, set, "s", `"every":"10s"`)
		}
		w.do(s, pausing(false), "s", "")
		for range 2 {
			w.do(s, pausing(true), "s", "")
		}
		w.do(s, remove, "s", "")
		checktest.Equal(t, "the list", w.changes(), []change{{now, "s", false}, {now + 1, "s", false}, {now + 2, "s", true}})
		for i := range 300 {
			w.do(s, set, "s", fmt.Sprintf(`"every":"%ds"`, i+1))
		}
		list := w.changes()
		checktest.Equal(t, "the length and the ends of a full list", []int64{int64(len(list)), list[0].At, list[255].At},
			[]int64{256, now + 47, now + 302})
	})
}

// A host lists a change before it makes it, and may die in between.
func TestListedChangeIsAwaitedForTenSeconds(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := w.idle(), w.idle()
		changing := func() bool { return checktest.Must(b.store.refresh(t.Context()))(t) }
		w.do(a, set, "s", `"every":"10s"`)
		checktest.Equal(t, "the polls after a change", []bool{changing(), changing()}, []bool{true, false})
		w.do(a, remove, "s", "")
		checktest.Equal(t, "the polls after a removal", []bool{changing(), changing()}, []bool{true, false})
		checktest.Must(a.store.announce(t.Context(), change{Name: "s"}))(t)
		changing()
		w.until(10)
		checktest.Equal(t, "the polls while the change may come", []bool{changing(), changing()}, []bool{true, true})
		w.until(10.1)
		checktest.Equal(t, "the polls afterwards", []bool{changing(), changing()}, []bool{true, false})
	})
}

func TestStoreThatFails(t *testing.T) {
	for _, tc := range []struct {
		call, key string
		handle    func(*Schedules, *api.Request) (any, error)
	}{
		{"Get", changesKey, set}, {"Get", "schedule/s", set}, {"Replace", changesKey, set}, {"Replace", "schedule/s", set},
		{"Get", "schedule/s", pausing(true)}, {"Replace", "schedule/s", pausing(true)}, {"Get", "schedule/s", show},
		{"Get", "schedule/s", remove}, {"Replace", changesKey, remove}, {"Delete", "schedule/s", remove},
	} {
		inBubble(t, func(t *testing.T, w *world) {
			b := w.watch()
			s := w.idle()
			w.do(s, set, "s", `"every":"10s"`)
			before := s.store.entries(all)[0].text
			b.fail(tc.call, tc.key, errDown)
			if _, err := ask(s, api.Caller{}, tc.handle, "s", `{"queue":"q","job":"j","every":"20s"}`); !errors.Is(err, errDown) {
				t.Errorf("%s of %s fails, and the error is %v", tc.call, tc.key, err)
			}
			b.fail("", "", nil)
			checktest.Equal(t, "the entry and its copy", [][]byte{w.entry("s").text, s.store.entries(all)[0].text},
				[][]byte{before, before})
		})
	}
}

func TestHostThatCannotFollowTheStore(t *testing.T) {
	for _, tc := range []struct{ call, key string }{{"Get", changesKey}, {"ListKeys", ""}, {"Get", "schedule/s3"}} {
		inBubble(t, func(t *testing.T, w *world) {
			b := w.watch()
			for i := range 5 {
				w.do(w.idle(), set, fmt.Sprint("s", i), `"every":"1h"`)
			}
			w.until(100)
			b.fail(tc.call, tc.key, errDown)
			s, _ := w.start()
			w.until(101)
			checktest.Equal(t, "the problems", texts(s.problems(nil)),
				[]string{" 0 this host cannot follow the changes of schedules: the store is down"})
			b.fail("", "", nil)
			w.until(104)
			checktest.Equal(t, "the schedules and the problems afterwards", []int{len(names(s)), len(s.problems(nil))}, []int{5, 0})
		})
	}
}

func TestValuesOfANewerHostAreLeftAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		const newer = `{"format":2}`
		s := w.idle()
		w.do(s, set, "s", `"every":"10s"`)
		w.check(w.bucket.Clear(t.Context()))
		w.check(w.bucket.Put(t.Context(), keyOf("s"), []byte(newer), 0))
		w.poll(s)
		checktest.Equal(t, "the entry after a repair", string(checktest.Must(w.bucket.Get(t.Context(), keyOf("s")))(t)), newer)
		if got := texts(s.problems(nil)); len(got) != 1 || !strings.HasPrefix(got[0], " 1 schedules do not run here; upgrade this host") {
			t.Errorf("the problems are %q", got)
		}
		_, err := ask(s, api.Caller{Places: []string{"q"}}, remove, "s", "")
		checktest.Equal(t, "a limited token is refused a removal", errors.Is(err, errUnreadable), true)
		w.check(w.bucket.Put(t.Context(), []byte(changesKey), []byte(newer), 0))
		if _, err := s.store.refresh(t.Context()); err == nil ||
			!strings.Contains(err.Error(), "key changes of bucket guesthand.timetable") {
			t.Errorf("refresh() = %v, want the error for a newer list", err)
		}
	})
}

func TestRepairKeepsLaterChanges(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		s := w.idle()
		w.do(s, set, "edited", `"every":"10s"`)
		w.do(s, set, "back", `"every":"10s"`)
		w.do(s, remove, "back", "")
		w.check(w.bucket.Clear(t.Context()))
		w.until(1)
		for _, name := range []string{"edited", "back"} {
			w.do(w.idle(), set, name, `"every":"20s"`)
		}
		w.poll(s)
		checktest.Equal(t, "the intervals", []string{w.entry("edited").Every, w.entry("back").Every}, []string{"20s", "20s"})
	})
}

func TestRepairIsRepeatedAfterAFailure(t *testing.T) {
	for _, tc := range []struct{ call, key string }{{"Get", "schedule/kept"}, {"Delete", "schedule/removed"}, {"Replace", changesKey}} {
		inBubble(t, func(t *testing.T, w *world) {
			b := w.watch()
			s := w.idle()
			w.do(s, set, "removed", `"every":"10s"`)
			restore := w.backUp("removed")
			w.do(s, remove, "removed", "")
			w.do(s, set, "kept", `"every":"10s"`)
			w.check(w.bucket.Clear(t.Context()))
			restore()
			b.fail(tc.call, tc.key, errDown)
			_, err := s.store.refresh(t.Context())
			checktest.Equal(t, "the error", fmt.Sprint(err), "write back the schedules that the store has lost: the store is down")
			b.fail("", "", nil)
			other := w.idle()
			w.poll(s, other)
			checktest.Equal(t, "the schedules", names(other), []string{"kept"})
		})
	}
}

func TestRemovalsAreRememberedWithinABound(t *testing.T) {
	s := newStore(nil, nil, nil)
	s.noteRemoval("s", 2)
	s.noteRemoval("s", 1)
	checktest.Equal(t, "the removals", s.removed, map[string]int64{"s": 2})
	for i := range maxStored + 5 {
		s.noteRemoval(fmt.Sprint(i), 1)
	}
	checktest.Equal(t, "their number", len(s.removed), maxStored)
}

func TestRoomForSchedules(t *testing.T) {
	limited := api.Caller{Places: []string{"q"}}
	inBubble(t, func(t *testing.T, w *world) {
		w.owners["owned"] = ownership.Owner{ID: "1", Plan: "p", Customer: "acme"}
		s := w.idle()
		sized := func(name string, size int) *entry {
			return &entry{Definition: Definition{Payload: make([]byte, size)}, parsed: schedule.Schedule{Name: name}}
		}
		for _, tc := range []struct {
			by      api.Caller
			job     string
			percent int
		}{{limited, "j", 50}, {limited, "owned", 90}, {api.Caller{}, "j", 100}} {
			fits := func(old *entry, size int) bool {
				e := sized("new", size)
				e.Job, e.OfPlan = tc.job, tc.job == "owned"
				err := s.checkRoom(tc.by, old, e)
				if err != nil && !strings.Contains(err.Error(), fmt.Sprintf("may fill %d%% of it", tc.percent)) {
					t.Errorf("checkRoom() = %v, want the share of %d%%", err, tc.percent)
				}
				return err == nil
			}
			s.store.slots = map[string]*slot{"large": {entry: sized("large", (64<<20)*tc.percent/100-10)}, "new": {entry: sized("new", 99)}}
			checktest.Equal(t, "what fits by size",
				[]bool{fits(nil, 10), fits(nil, 11), fits(sized("new", 11), 11), fits(sized("new", 10), 11)},
				[]bool{true, false, true, false})
			s.store.slots = map[string]*slot{}
			one := &slot{entry: sized("other", 0)}
			for i := range 500*tc.percent - 1 {
				s.store.slots[strconv.Itoa(i)] = one
			}
			last := fits(nil, 0)
			s.store.slots["last"] = one
			checktest.Equal(t, "what fits by number", []bool{last, fits(nil, 0), fits(sized("new", 0), 0)}, []bool{true, false, true})
		}
	})
}

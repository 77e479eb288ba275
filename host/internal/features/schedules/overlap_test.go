package schedules

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// awaiting returns a host whose schedule "s" waits for a message, and that message's end.
func (w *world) awaiting() (*Schedules, ending, *checktest.Log) {
	s, log := w.idle(), &checktest.Log{}
	s.site.Log, s.ends = log.Logger(), make(chan ending, 2)
	w.do(s, set, "s", `"every":"10s","overlap":"skip"`)
	w.until(10)
	s.work(w.t.Context(), s.store.slots["s"])
	log.Expect(w.t, "sent a scheduled message")
	return s, ending{"q", "j", "id", w.sent[0].Headers}, log
}

func (w *world) noted(note string) bool { return w.entry("s").Notes[note] != nil }

func TestEndIsNotedOnlyForTheSchedulesOwnMessage(t *testing.T) {
	for _, tc := range []struct {
		queue, job, id string
		want           bool
	}{{"q", "j", "new", true}, {"q", "earlier", "id", true}, {"other", "j", "forged", false}, {"q", "other", "forged", false}} {
		inBubble(t, func(t *testing.T, w *world) {
			s, end, _ := w.awaiting()
			s.noteEnd(t.Context(), ending{tc.queue, tc.job, tc.id, end.headers}, true)
			checktest.Equal(t, fmt.Sprintf("the end of %+v is noted", tc), w.noted("end"), tc.want)
		})
	}
}

func TestCustomerCannotEndAScheduleOfTheConfiguration(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.owners["own"], w.owners["foreign"] = ownership.Owner{ID: "1"}, ownership.Owner{ID: "2"}
		for job, want := range map[string]int{"own": 1, "operator": 1, "foreign": 0} {
			writes := 0
			end := ending{"q", job, "id", drivers.Header{schedule.HeaderName: {"fixed"}}}
			w.check(w.idle().note(t.Context(), end, func(drivers.Bucket) error { writes++; return nil }))
			checktest.Equal(t, "the writes for a message of the job "+job, writes, want)
		}
	})
}

func TestOnlyFinishedMessagesOfSchedulesAreEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		s, end, log := w.awaiting()
		settle := func(h drivers.Header, finished bool) {
			s.settled(&stage.Attempt{Queue: &stage.Queue{Name: "q"}, Delivery: &drivers.Delivery{ID: "id", Job: "j", Headers: h},
				Finished: finished})
		}
		settle(nil, true)
		settle(end.headers, false)
		checktest.Equal(t, "the ends", len(s.ends), 0)
		for range 3 {
			settle(end.headers, true)
		}
		checktest.Equal(t, "the end", <-s.ends, end)
		log.Expect(t, "because too many wait")
	})
}

func TestEndIsNotedAfterAnOutage(t *testing.T) {
	for _, stops := range []bool{false, true} {
		inBubble(t, func(t *testing.T, w *world) {
			b := w.watch()
			s, end, log := w.awaiting()
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var running sync.WaitGroup
			running.Go(func() { w.check(s.noteEnds(ctx)) })
			b.fail("Get", "schedule/s", errDown)
			b.readsOf("schedule/s")
			s.ended(end)
			w.until(14.5)
			checktest.Equal(t, "the tries", b.readsOf("schedule/s"), 5)
			b.fail("", "", nil)
			if stops {
				stop()
			}
			w.until(16)
			checktest.Equal(t, "the end is noted", w.noted("end"), true)
			log.Expect(t, "")

			stop()
			running.Wait()
			b.fail("Get", "schedule/s", errDown)
			s.ended(end)
			w.check(s.noteEnds(ctx))
			log.Expect(t, "so its schedule may skip times")
			checktest.Equal(t, "an end without a time is given up", s.noteEnd(t.Context(), ending{queue: "q"}, false), true)
		})
	}
}

func TestCohortsOfAMessageAreNoted(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		b := w.watch()
		s, end, log := w.awaiting()
		opened := func(h drivers.Header) error {
			return s.cohortsOpened(t.Context(), "q", &drivers.Delivery{ID: "id", Job: "j", Headers: h}, []string{"c"})
		}
		w.check(opened(nil))
		log.Expect(t, "")
		w.check(opened(drivers.Header{"Schedule-Overlap": {"skip"}}))
		log.Expect(t, "so its schedule does not wait for them")
		b.fail("Replace", "schedule/s", errDown)
		checktest.Equal(t, "the error while the store is down", opened(end.headers), errDown)
		b.fail("", "", nil)
		w.check(opened(end.headers))
		s.noteEnd(t.Context(), end, true)
		checktest.Equal(t, "the notes", fmt.Sprintf("%s", w.entry("s").Notes),
			`map[cohorts:{"due":"2000-01-01T00:00:10Z","cohorts":["c"]} end:{"due":"2000-01-01T00:00:10Z"}]`)
	})
}

// slowQueue has one message, and takes a second to say that it has none with an id.
type slowQueue struct {
	drivers.Queue
	drivers.Finder
	caps     drivers.Caps
	err      error
	searches int
}

func (q *slowQueue) Info() drivers.Info { return drivers.Info{Caps: q.caps} }

func (q *slowQueue) Counts(context.Context) (drivers.Counts, error) {
	return drivers.Counts{Depth: 1}, q.err
}

func (q *slowQueue) FindWaiting(context.Context, string) ([]*drivers.Delivery, error) {
	q.searches++
	time.Sleep(time.Second)
	return []*drivers.Delivery{{}}, nil
}

func TestWhenABrokerIsSearched(t *testing.T) {
	finds := drivers.Caps{FindDelayed: true}
	for name, tc := range map[string]struct {
		queue     slowQueue
		fair      bool
		id        string
		searching int32
		want      int
	}{
		"each search has its rest":  {queue: slowQueue{caps: finds}, id: "m", searching: 3, want: 2},
		"too many schedules search": {queue: slowQueue{caps: finds}, id: "m", searching: 4},
		"the id is not known":       {queue: slowQueue{caps: finds}},
		"the broker only estimates": {id: "m"},
		"the broker cannot count":   {queue: slowQueue{caps: finds, err: errDown}, id: "m"},
		"a fair queue may hide it":  {queue: slowQueue{caps: finds}, id: "m", fair: true},
		"a fair queue finds it ready": {queue: slowQueue{caps: drivers.Caps{FindDelayed: true, FindReady: true}}, id: "m", fair: true,
			want: 2},
	} {
		inBubble(t, func(t *testing.T, w *world) {
			if w.queue = &tc.queue; tc.fair {
				w.config.Queues["q"] = config.Queue{Fair: "header:Customer"}
			}
			s := w.idle()
			s.searching.Store(tc.searching)
			var own search
			for _, second := range []float64{0, 10, 20.9, 21} {
				w.until(second)
				checktest.Equal(t, "the message is gone", s.isGone(t.Context(), &own, "q", tc.id), false)
			}
			checktest.Equal(t, "the searches if "+name, tc.queue.searches, tc.want)
		})
	}
}

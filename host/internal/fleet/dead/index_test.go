package dead

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

func TestReadAdaptsItsRequests(t *testing.T) {
	for name, c := range map[string]struct {
		payload, stopAt int
		noBrowse        bool
		want            []int
	}{
		"small letters":    {stopAt: 600, want: []int{1, 8, 16, 32, 64, 128, 256, 256}},
		"large letters":    {payload: smallDead / deadChunk, stopAt: 17, want: []int{1, 8, 8}},
		"huge letters":     {payload: largeDead * 2 / 5, stopAt: 5, want: []int{1, 2, 2}},
		"without browsing": {stopAt: 600, noBrowse: true, want: []int{wholeSample}},
	} {
		s := &store{noBrowse: c.noBrowse}
		s.add(600, "boom", "ann")
		payload := make([]byte, c.payload)
		for i := range s.letters {
			s.letters[i].Payload = payload
		}
		n := 0
		is(t, name+": Read()", Read(t.Context(), s, "", func(l drivers.DeadLetter) bool {
			n++
			checktest.Equal(t, name+": the number of the next letter", number(l.Entry), n)
			return n < c.stopAt || c.noBrowse
		}), nil)
		checktest.Equal(t, name+": the number of letters", n, c.stopAt)
		checktest.Equal(t, name+": the limits of the requests", s.limits, c.want)
	}
}

func TestIndex(t *testing.T) {
	update := func(f *fixture, x *Index, exact bool, want int) {
		f.Helper()
		is(f.T, "Update()", x.Update(f.Context(), len(f.letters), exact), nil)
		checktest.Equal(f.T, fmt.Sprintf("Letters after Update(%d, %t)", len(f.letters), exact), x.Known().Letters, want)
	}
	scenario(t, "reads each letter once", func(t *testing.T, f *fixture) {
		x := NewIndex(f.at, "q")
		update(f, x, true, 0)
		checktest.Equal(t, "the requests for an empty queue", f.limits, nil)
		f.add(2, "boom", "ann")
		update(f, x, true, 2)
		f.letters[0].Reason = "not read again"
		f.add(1, "boom", "ann")
		update(f, x, true, 3)
		known := x.Known()
		checktest.Equal(t, "the causes and Complete", fmt.Sprint(len(known.Causes), known.Causes[0].Customers, known.Complete), "1 [{ann 3}] true")

		f.config.Customer = ""
		update(f, x, true, 3)
		checktest.Equal(t, "the number of causes after a reload", len(x.Known().Causes), 2)

		f.err = errBroker
		is(t, "Update()", x.Update(t.Context(), 3, true), errBroker)
		known = x.Known()
		checktest.Equal(t, "Letters, Complete and Err", fmt.Sprint(known.Letters, known.Complete, known.Err), "3 false the broker is away")
		is(t, "Update() of an unknown queue", NewIndex(f.at, "unknown").Update(t.Context(), 1, true), errBroker)
	})
	scenario(t, "rests after it has read all letters again", func(t *testing.T, f *fixture) {
		x := NewIndex(f.at, "q")
		f.add(8, "boom", "ann")
		f.takes = 30 * time.Second // three requests take half a minute more than indexBurst
		update(f, x, false, 8)
		f.letters = f.letters[1:]
		update(f, x, false, 7)
		f.takes = 0
		f.letters = f.letters[1:]
		time.Sleep(50 * time.Minute)
		update(f, x, false, 7)
		time.Sleep(time.Second)
		update(f, x, false, 6)

		x.resting = time.Now().Add(time.Hour)
		f.letters = f.letters[3:]
		update(f, x, false, 6)
		f.letters = f.letters[1:]
		update(f, x, false, 2)
		f.letters = f.letters[1:]
		update(f, x, true, 1)
	})
	scenario(t, "an outdated count is no reason to read again", func(t *testing.T, f *fixture) {
		x := NewIndex(f.at, "q")
		f.add(3, "boom", "ann")
		is(t, "Update()", x.Update(t.Context(), 2, true), nil)
		checktest.Equal(t, "the number of requests", len(f.limits), 3)
	})
	scenario(t, "shows what it has found so far", func(t *testing.T, f *fixture) {
		x := NewIndex(f.at, "q")
		f.add(indexStep+1, "boom", "ann")
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // the store ignores it, so only the final result is left out
		is(t, "Update()", x.Update(ctx, indexStep+1, true), nil)
		checktest.Equal(t, "Letters and Complete", fmt.Sprint(x.Known().Letters, x.Known().Complete), fmt.Sprint(indexStep, false))
	})
}

func TestCausesKeepTheirOrigins(t *testing.T) {
	scenario(t, "after a replay", func(t *testing.T, f *fixture) {
		f.openLedger()
		told := make(chan []ledger.Origin, 1)
		f.at.Peers = asktest.Peers(t, f.config, map[string]asktest.Host{"other": func(q ask.Question) (any, error) {
			told <- q.Origins
			return true, nil
		}})
		f.add(2, "boom", "ann")
		cause := causes.Of(f.letters[0])
		f.start(Replay, Selection{}, 0)
		origins := <-told
		checktest.Equal(t, "the origins that the other host was told", fmt.Sprint(len(origins), origins[0].Cause, origins[0].Began.Unix()), fmt.Sprint(1, cause, 1))

		f.add(2, "boom", "ann")
		f.letters[0].Digest = "v2"
		for _, queue := range []string{"", "q"} {
			all, err := f.at.Causes(t.Context(), queue, Filter{})
			is(t, "Causes()", err, nil)
			checktest.Equal(t, "the number of causes, and Count, First and Digest", fmt.Sprintln(len(all), all[0].Count, all[0].First.Unix(), all[0].Digest), "1 2 1 v1\n")
		}
		f.start(Replay, Selection{}, 0)
		checktest.Equal(t, "the beginning of the cause in a second replay", (<-told)[0].Began.Unix(), 1)

		_, err := f.at.Causes(t.Context(), "unknown", Filter{})
		is(t, "Causes() of an unknown queue", err, errBroker)
		f.err = errBroker
		_, err = f.at.Causes(t.Context(), "q", Filter{})
		is(t, "Causes() without a broker", err, errBroker)
	})

	origins := map[string]ledger.Origin{"c": {Began: time.Unix(10, 0), Replayed: time.Unix(20, 0)}}
	for name, c := range map[string]struct {
		cause causes.Cause
		want  int64
	}{
		"a letter from before the replay": {causes.Cause{ID: "c", First: time.Unix(15, 0)}, 10},
		"a letter that has died again":    {causes.Cause{ID: "c", First: time.Unix(25, 0), Replayed: true}, 10},
		"only new messages":               {causes.Cause{ID: "c", First: time.Unix(25, 0)}, 25},
		"a letter from before the origin": {causes.Cause{ID: "c", First: time.Unix(5, 0)}, 5},
		"another cause":                   {causes.Cause{ID: "d", First: time.Unix(15, 0), Replayed: true}, 15},
	} {
		AddOrigin(&c.cause, origins)
		checktest.Equal(t, "First with "+name, c.cause.First.Unix(), c.want)
	}
}

package dead

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// shortPages is a store whose pages end after three letters.
type shortPages struct{ *store }

func (s shortPages) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	return s.store.ListDead(ctx, after, min(limit, 3))
}

func (s *store) enlarge() {
	for i := range s.letters {
		s.letters[i].Payload = make([]byte, smallDead)
	}
}

func TestShortPagesSkipNoLetter(t *testing.T) {
	for _, noBrowse := range []bool{false, true} {
		s := &store{noBrowse: noBrowse}
		s.add(20, "boom", "ann")
		s.enlarge()
		n := 0
		is(t, "Read()", Read(t.Context(), shortPages{s}, "", func(drivers.DeadLetter) bool { n++; return true }), nil)
		checktest.Equal(t, "the number of letters", n, 20)
	}
}

func TestTurns(t *testing.T) {
	const call = time.Millisecond
	scenario(t, "readers wait for each other", func(t *testing.T, f *fixture) {
		f.at.Turns = NewTurns(256 << 20)
		f.add(1, "boom", "ann")
		f.takes = call
		began := time.Now()
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() {
				err := f.at.Each(t.Context(), "q", Filter{}, "", func(drivers.DeadLetter) bool { return false })
				checktest.Equal(t, "Each()", err, nil)
			})
		}
		readers.Wait()
		checktest.Equal(t, "the time for ten readers", time.Since(began), 10*call/minTurns)
	})
	for name, want := range map[string]int{"small": batchWorkers, "large": minTurns} {
		scenario(t, "a batch of "+name+" letters", func(t *testing.T, f *fixture) {
			f.at.Turns = NewTurns(256 << 20)
			f.add(10, "boom", "ann")
			if name == "large" {
				f.enlarge()
			}
			f.takes = call
			f.start(Drop, Selection{}, 0)
			f.progress(call, BatchRuns, want, "")
			f.progress(time.Second, BatchEnded, 10, "")
		})
	}
	scenario(t, "readers that hang lose their turns", func(t *testing.T, _ *fixture) {
		turns := NewTurns(1 << 30)
		began := time.Now()
		for range 4 {
			done, err := turns.Take(t.Context())
			is(t, "Take()", err, nil)
			defer done()
		}
		ctx, cancel := context.WithTimeout(t.Context(), call)
		defer cancel()
		_, err := turns.Take(ctx)
		is(t, "Take() without a free turn", err, context.DeadlineExceeded)
		done, err := turns.Take(t.Context())
		is(t, "Take()", err, nil)
		defer done()
		checktest.Equal(t, "the wait", time.Since(began), turnPatience)
		synctest.Wait()
	})
}

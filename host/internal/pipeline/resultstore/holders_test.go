package resultstore_test

import (
	"bytes"
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

// Size implements drivers.Sizer.
func (s *store) Size(ctx context.Context) (drivers.BucketSize, error) {
	return s.Bucket.(drivers.Sizer).Size(ctx)
}

// withPlans makes each job a customer of its own.
func withPlans(o *resultstore.Options) {
	o.HasPlans = func() bool { return true }
	o.Owner = func(_, job string) string { return job }
}

func refOf(job string, n int) resultstore.Ref {
	return resultstore.Ref{Queue: "q", Job: job, ID: "7", Ticket: strconv.Itoa(n)}
}

// With a store, the quiet customer's results go through one host, and the greedy one's through another.
func TestLargestHolderLosesItsOldestResults(t *testing.T) {
	for name, c := range map[string]struct {
		batches, each, size int
		rest                time.Duration
	}{
		"large results":   {40, 1, maximum / 8, time.Second},
		"many small ones": {60, 200, 10, time.Second},
		"a burst":         {60, 1, maximum / 16, 0},
		"one large batch": {1, 200, maximum / 32, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inBothPlaces(t, func(t *testing.T, shared *store) {
				quiet := start(t, t.TempDir(), shared, withPlans)
				greedy := quiet
				if shared != nil {
					greedy = start(t, t.TempDir(), shared, withPlans)
				}
				own, result := bytes.Repeat([]byte("q"), 2000), make([]byte, c.size)
				for batch := range c.batches {
					quiet.finish(refOf("acme", batch), own)
					var ends []resultstore.End
					for i := range c.each {
						ends = append(ends, resultstore.End{Ref: refOf("eve", batch*c.each+i), Row: ledger.Row{Result: result}})
					}
					greedy.Keep(ends)
					for _, e := range ends {
						greedy.Settled(e.Ref)
					}
					time.Sleep(c.rest)
				}
				quiet.finish(refOf("acme", c.batches), own)
				greedy.finish(refOf("eve", -1), result)
				time.Sleep(time.Minute)
				synctest.Wait()
				for batch := range c.batches + 1 {
					greedy.wantResult(refOf("acme", batch), own)
				}
				quiet.wantResult(refOf("eve", -1), result)
				if quiet.end(refOf("eve", 0)) != nil {
					t.Error("the oldest result of the largest holder is still kept")
				}
				if log := quiet.log.String() + greedy.log.String(); log != "" {
					t.Errorf("the hosts have logged %s", log)
				}
			})
		})
	}
}

// fill writes results of eve in one batch, so that one page lists them.
func (h host) fill(n int, result []byte) {
	var ends []resultstore.End
	for i := range n {
		ends = append(ends, resultstore.End{Ref: refOf("eve", i), Row: ledger.Row{Result: result}})
	}
	h.Keep(ends)
	for _, e := range ends {
		h.Settled(e.Ref)
	}
	time.Sleep(time.Second)
}

func TestRestOfABatchGoesBeforeNewerResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, result := newStore(t), make([]byte, maximum/32)
		h := start(t, t.TempDir(), shared, withPlans)
		h.fill(27, result)
		for i := range 8 {
			h.finish(refOf("eve", 100+i), result)
			time.Sleep(time.Minute)
		}
		for i := range 8 {
			h.wantResult(refOf("eve", 100+i), result)
		}
	})
}

func TestHostsMakeTheSpareRoomOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, result := newStore(t), make([]byte, maximum/32)
		start(t, t.TempDir(), shared, withPlans, func(o *resultstore.Options) { o.Existing = slowSize{shared} })
		time.Sleep(1500 * time.Millisecond) // so the second host makes room while the first one waits for the size
		h := start(t, t.TempDir(), shared, withPlans)
		h.fill(27, result)
		h.finish(refOf("eve", 27), result)
		time.Sleep(time.Minute)
		lost := 0
		for i := range 28 {
			if end := h.end(refOf("eve", i)); end == nil || end.Lost {
				lost++
			}
		}
		if lost != 1 {
			t.Errorf("%d results are lost, want 1", lost)
		}
	})
}

// slowSize tells the size that the bucket had a moment ago.
type slowSize struct{ *store }

func (s slowSize) Size(ctx context.Context) (drivers.BucketSize, error) {
	defer time.Sleep(time.Second)
	return s.store.Size(ctx)
}

func TestResultsFromBeforeThePlansMakeRoom(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, shared *store) {
		dir, result := t.TempDir(), make([]byte, maximum/16)
		h := start(t, dir, shared)
		for i := range 14 {
			h.finish(refOf("own", i), result)
			time.Sleep(time.Second)
		}
		h.stop()
		h = start(t, dir, shared, withPlans)
		for i := range 4 {
			h.finish(refOf("acme", i), result)
		}
		for i := range 4 {
			h.wantResult(refOf("acme", i), result)
		}
		h.wantResult(refOf("own", 13), result)
	})
}

func TestResultsKeepTheirHoldersWhileTheStoreIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		h := start(t, t.TempDir(), shared, withPlans)
		shared.away.Store(true)
		h.finish(refOf("acme", 0), []byte("kept"))
		shared.away.Store(false)
		time.Sleep(time.Minute)
		for i := range 40 {
			h.finish(refOf("eve", i), make([]byte, maximum/16))
		}
		start(t, t.TempDir(), shared, withPlans).wantResult(refOf("acme", 0), []byte("kept"))
	})
}

// One host's page is taken apart while the head is still low.
func TestLowHeadIsNotTakenForARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, result := newStore(t), make([]byte, maximum/16)
		h := start(t, t.TempDir(), shared, withPlans)
		h.finish(refOf("acme", 0), []byte("kept"))
		time.Sleep(time.Millisecond) // the first page is written, and the next one is not due yet
		for i := range 20 {
			h.finish(refOf("eve", i), result)
		}
		check(t, shared.Put(t.Context(), []byte("head"), make([]byte, 8), 0))
		time.Sleep(time.Second)
		if log := h.log.String(); log != "" {
			t.Errorf("the host has logged %s", log)
		}
		h.wantResult(refOf("acme", 0), []byte("kept"))
	})
}

// ListKeys implements drivers.KeyLister.
func (s *store) ListKeys(ctx context.Context, prefix []byte, after string, maximum int) ([][]byte, string, error) {
	return s.Bucket.(drivers.KeyLister).ListKeys(ctx, prefix, after, maximum)
}

func TestLargeResultHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		shared.large = make(chan struct{})
		h := start(t, t.TempDir(), shared, withPlans)
		end := resultstore.End{Ref: refOf("eve", 1), Row: ledger.Row{Result: bytes.Repeat([]byte("e"), maximum/8)}}
		stored := make(chan resultstore.Parts)
		go func() { stored <- h.KeepAhead(end) }()
		synctest.Wait()
		h.finish(refOf("acme", 1), []byte("small"))
		h.wantResult(refOf("acme", 1), []byte("small"))
		close(shared.large)
		end.Ahead = <-stored
		want := end.Row.Result
		end.Row.Result = make([]byte, len(want)) // shows that Keep does not write it again
		h.Keep([]resultstore.End{end})
		h.Settled(end.Ref)
		h.wantResult(end.Ref, want)
	})
}

func TestErasureFindsAResultWithoutItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		h := start(t, t.TempDir(), shared, withPlans)
		h.KeepAhead(resultstore.End{Ref: refOf("eve", 1), Row: ledger.Row{Customer: "eve", Result: make([]byte, maximum/8)}})
		ends, err := h.EraseShared(t.Context(), resultstore.Erasure{End: func(r *ledger.Row) bool { return r.Customer == "eve" }})
		check(t, err)
		size, err := shared.Size(t.Context())
		check(t, err)
		if ends != 0 || size.Bytes > 1000 {
			t.Errorf("%d ends are erased, and %d bytes are left", ends, size.Bytes)
		}
	})
}

func TestLargeResultsLeaveRoomForSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		h := start(t, t.TempDir(), shared, withPlans)
		for i := range 30 {
			h.finish(refOf("eve", i), make([]byte, maximum/12))
			size, err := shared.Size(t.Context())
			check(t, err)
			if size.Bytes > maximum*7/8 {
				t.Fatalf("after %d results, %d of %d bytes are used", i+1, size.Bytes, maximum)
			}
			time.Sleep(time.Second)
		}
	})
}

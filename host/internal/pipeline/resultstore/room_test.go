package resultstore_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
)

// shedding is a bucket that drops its oldest keys, as a stream of NATS does.
type shedding struct {
	drivers.Bucket
	mu    sync.Mutex
	order []string
}

func (s *shedding) wrote(key []byte, err error) error {
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.order = append(slices.DeleteFunc(s.order, func(k string) bool { return k == string(key) }), string(key))
	}
	return err
}

func (s *shedding) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return s.wrote(key, s.Bucket.Put(ctx, key, value, ttl))
}

func (s *shedding) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return s.wrote(key, s.Bucket.Create(ctx, key, value, ttl))
}

func (s *shedding) shed(ctx context.Context, bytes int64) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; bytes > 0 && len(s.order) > 0; s.order = s.order[1:] {
		value, getErr := s.Get(ctx, []byte(s.order[0]))
		err = errors.Join(err, getErr, s.Delete(ctx, []byte(s.order[0])))
		bytes -= int64(len(value))
		n++
	}
	return n, err
}

// Shed implements drivers.Shedder.
func (s *store) Shed(ctx context.Context, bytes int64) (int, error) {
	if b, ok := s.Bucket.(*shedding); ok {
		return b.shed(ctx, bytes)
	}
	return 0, drivers.ErrUnsupported
}

func newSheddingStore(t *testing.T) *store {
	s := newStore(t)
	s.Bucket = &shedding{Bucket: s.Bucket}
	return s
}

// The results of one moment are more than the store takes, so it sheds all pages of the log.
func TestSheddingIsNotTakenForARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, result := newSheddingStore(t), make([]byte, maximum/16)
		h := start(t, t.TempDir(), shared)
		h.finish(ref("first"), result)
		time.Sleep(time.Millisecond) // the next page is not due yet
		for i := range 40 {
			h.finish(ref(strconv.Itoa(i)), result)
		}
		time.Sleep(time.Second)
		if h.end(ref("first")) != nil {
			t.Error("the oldest result is still kept")
		}
		start(t, t.TempDir(), shared).wantResult(ref("39"), result)
		if log := h.log.String(); strings.Contains(log, "restored") {
			t.Errorf("the host has logged %s", log)
		}
		if found := h.board.Problems(); len(found) != 1 || found[0].Count < 24 {
			t.Errorf("the problems are %+v, want one with at least 24 dropped entries", found)
		}
	})
}

func TestSheddingEndsIfNothingFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newSheddingStore(t)
		h := start(t, t.TempDir(), shared)
		h.finish(ref("first"), nil)
		time.Sleep(time.Second)
		check(t, shared.Bucket.(*shedding).Bucket.Put(t.Context(), []byte("foreign"), make([]byte, maximum-1000), 0))
		h.finish(ref("large"), make([]byte, 10_000))
		if outage := h.Outage(); outage == nil || !errors.Is(outage.Err, drivers.ErrQuota) {
			t.Errorf("Outage() = %v, want that %s has no room", outage, resultstore.BucketName)
		}
		h.wantResult(ref("large"), make([]byte, 10_000))
	})
}

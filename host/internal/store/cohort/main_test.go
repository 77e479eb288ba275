package cohort_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var id = cohort.ID("test")

// world is a bucket, and the messages that hosts have sent.
type world struct {
	t      *testing.T
	bucket drivers.Bucket
	queue  drivers.Queue // only for its counts and dead letters
	// running: a host has a member of the cohort. released: a host of the last release runs.
	running, released atomic.Bool

	mu               sync.Mutex
	members, closing []drivers.Message
}

func newWorld(t *testing.T) *world { return newWorldOf(t, 0) }

func newWorldOf(t *testing.T, maxBytes int64) *world {
	d := must(memdriver.Open(t.Context(), memdriver.Options{}))
	t.Cleanup(func() { d.Close(context.Background()) })
	return &world{t: t, bucket: must(d.OpenBucket(t.Context(), drivers.BucketOptions{Name: cohort.BucketName, MaxBytes: maxBytes})),
		queue: must(d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true}))}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// host is a store that dies after some writes. The last one takes effect, but gets no answer.
type host struct {
	*cohort.Store
	w      *world
	writes atomic.Int64 // left
}

var errKilled = errors.New("killed")

func (w *world) host() *host {
	h := &host{w: w}
	h.writes.Store(1 << 60)
	h.Store = cohort.New(h.options())
	return h
}

func (h *host) options() cohort.Options {
	w, b := h.w, mortalBucket{h.w.bucket, h}
	return cohort.Options{Bucket: b, Existing: b, Send: h.send, Logger: slog.New(slog.DiscardHandler),
		Queue: func(context.Context, string) (drivers.Info, error) { return drivers.Info{MaxPayload: 1 << 20}, nil },
		Ready: func(context.Context) error { return nil },
		Open:  func(context.Context, string) (drivers.Queue, error) { return w.queue, nil },
		Held: func() map[string]bool {
			if w.running.Load() {
				return map[string]bool{id: true}
			}
			return nil
		},
		AllTell: func(context.Context) (bool, error) { return !w.released.Load(), nil }}
}

func (h *host) write(do func() error) error {
	switch left := h.writes.Add(-1); {
	case left > 0:
		return do()
	case left == 0:
		return errors.Join(errKilled, do())
	}
	return errKilled
}

func (h *host) send(_ context.Context, _ string, ms []drivers.Message) ([]drivers.Sent, error) {
	sent := make([]drivers.Sent, len(ms))
	return sent, h.write(func() error {
		h.w.mu.Lock()
		defer h.w.mu.Unlock()
		for i, m := range ms {
			switch {
			case m.Job == "refused":
				sent[i].Err = drivers.ErrTooLarge
			case m.Headers[abi.HeaderCohortEnd] != nil && m.Headers[abi.HeaderCohort] == nil:
				h.w.closing = append(h.w.closing, m)
			default:
				h.w.members = append(h.w.members, m)
			}
		}
		return nil
	})
}

type mortalBucket struct {
	drivers.Bucket
	h *host
}

func (b mortalBucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.h.write(func() error { return b.Bucket.Put(ctx, key, value, ttl) })
}

func (b mortalBucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.h.write(func() error { return b.Bucket.Create(ctx, key, value, ttl) })
}

func (b mortalBucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return b.h.write(func() error { return b.Bucket.(drivers.Replacer).Replace(ctx, key, old, value, ttl) })
}

func (b mortalBucket) Delete(ctx context.Context, key []byte) error {
	return b.h.write(func() error { return b.Bucket.Delete(ctx, key) })
}

// sweep lets a new host sweep for a while. It needs a synctest bubble.
func (w *world) sweep(d time.Duration) {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	w.host().Run(ctx)
}

func messages(n int) (ms []*cohort.Message) {
	for range n {
		ms = append(ms, &cohort.Message{Queue: "q", Job: "work"})
	}
	return ms
}

func (h *host) open(c cohort.Settings) {
	must(h.Open(h.w.t.Context(), id, c, &cohort.Message{Queue: "q", Job: "report"}))
}

// start opens the cohort, adds n members and seals it.
func (h *host) start(c cohort.Settings, n int) {
	h.open(c)
	must(h.Add(h.w.t.Context(), id, cohort.Addition{Messages: messages(n), Seal: true}))
}

func (w *world) ref(message, replays int) cohort.Ref {
	w.mu.Lock()
	defer w.mu.Unlock()
	ref, _ := cohort.RefOf(w.members[message].Headers)
	ref.Replays = replays
	return ref
}

func (h *host) end(message, replays int, state cohort.State, result string) {
	e := cohort.End{Ref: h.w.ref(message, replays), State: state, Details: cohort.Details{Result: []byte(result)}}
	if err := h.Count(h.w.t.Context(), []cohort.End{e})[0]; err != nil {
		h.w.t.Error(err)
	}
}

func (w *world) expect(state string, n cohort.Counts, closing int) {
	w.t.Helper()
	if c := must(w.host().Get(w.t.Context(), id)); c.State != state || c.Counts != n || len(w.closing) != closing {
		w.t.Errorf("the cohort is %s with %+v and %d closing messages, want %s with %+v and %d", c.State, c.Counts, len(w.closing), state, n, closing)
	}
}

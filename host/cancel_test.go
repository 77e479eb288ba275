package host_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// cancelSoon cancels a message and does not wait for its end.
func cancelSoon(h *running, id string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	_, _ = h.Cancel(ctx, "q", id)
}

// If a message is cancelled too late to stop its run, it does not run again.
func TestCancelledWhileItEnds(t *testing.T) {
	r := newRig(t, sending)
	r.expectError("follow-up messages could not be sent")
	var h *running
	id := make(chan string, 1)
	r.journal(func(what string) error {
		if strings.HasPrefix(what, "send") {
			cancelSoon(h, <-id)
			return drivers.ErrClosed // without the cancellation, the message would run again
		}
		return nil
	})
	r.installEffects("a")
	h = r.start()
	sent := h.send("a", hosttest.Op('s', "out x", 0, ""))
	id <- sent
	if got := outcomes(h.end(sent)); got != "cancelled/acked" {
		t.Errorf("%s", got)
	}
}

// finding is a stub that also implements drivers.Finder.
type finding struct {
	*stub
	drivers.Finder
}

// If a message is put back while it is cancelled, it is dropped at the broker. If the broker cannot find it, it is
// dropped at its next delivery.
func TestCancelledWhileItIsPutBack(t *testing.T) {
	for name, finds := range map[string]bool{"found": true, "not found": false} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, quick)
			r.restless("a delayed message stays")
			var h *running
			cancelled := make(chan error, 1)
			var state host.Cancelled
			s := stub{settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
				id := ss[0].Delivery.ID
				go func() {
					var err error
					state, err = h.Cancel(context.Background(), "q", id)
					cancelled <- err
				}()
				for range 50 { // until the other message waits too
					cancelSoon(h, id)
				}
				return q.Settle(ctx, ss)
			}}
			r.wrap = func(q drivers.Queue) drivers.Queue {
				s.Queue = q
				if finds {
					return finding{&s, q.(drivers.Finder)}
				}
				return &s
			}
			r.install("puppet")
			h = r.start()
			h.send("puppet", "10 3600000")
			err := <-cancelled
			if err != nil || (state == host.CancelledNow) != finds {
				t.Errorf("%s, %v", state, err)
			}
			if qs, err := h.Queues(t.Context()); err != nil || (qs[0].Depth == 0) != finds {
				t.Errorf("%+v, %v", qs, err)
			}
		})
	}
}

// A message that another host runs is stopped there.
func TestCancelOnAnotherHost(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick)
	r.install("puppet")
	busy := r.start()
	id := busy.send("puppet", "loop")
	hosttest.Eventually(t, patience, "a run", func() bool { return busy.Overview(t.Context()).Queues[0].Running == 1 })
	r.config = strings.Replace(r.config, `data    = "data"`, `data    = "other"`, 1)
	if err := os.Mkdir(filepath.Join(r.dir, "other"), 0o700); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(r.dir, "other"))
	other := r.start()
	if state, err := other.Cancel(t.Context(), "q", id); err != nil || state != host.CancelledLater {
		t.Fatalf("%s, %v", state, err)
	}
	if got := outcomes(busy.end(id)); got != "cancelled/acked" {
		t.Error(got)
	}
	if state, err := other.Cancel(t.Context(), "q", id); !errors.Is(err, host.ErrNotCancelled) {
		t.Errorf("once more: %s, %v", state, err)
	}
	r.awaitNoMarks() // so that a message with the same id runs
}

// hosts returns the bucket in which hosts share what holds for all of them.
func (r *rig) hosts() sharedBucket {
	r.t.Helper()
	b, err := r.driver.(drivers.KeyValue).OpenBucket(r.t.Context(), drivers.BucketOptions{Name: membership.Bucket})
	if err != nil {
		r.t.Fatal(err)
	}
	return b.(sharedBucket)
}

// sharedBucket is a bucket in which hosts can agree.
type sharedBucket interface {
	drivers.Bucket
	drivers.Replacer
}

// awaitNoMarks waits until no message is marked as cancelled.
func (r *rig) awaitNoMarks() {
	r.t.Helper()
	b := r.hosts()
	hosttest.Eventually(r.t, patience, "the mark to go", func() bool {
		text, err := b.Get(r.t.Context(), []byte("board"))
		return err == nil && !strings.Contains(string(text), `"cancelled"`)
	})
}

// arriving is a broker that delivers a message while the host searches for it.
type arriving struct {
	*stub
	drivers.Finder
	arrive func()
}

func (a arriving) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	a.arrive()
	return a.Finder.DropWaiting(ctx, id)
}

func TestCancelledWhileItArrives(t *testing.T) {
	r := newRig(t, quick)
	var h *running
	looked := make(chan struct{})
	s := stub{receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
		select {
		case <-looked:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		return q.Receive(ctx, max)
	}}
	r.wrap = func(q drivers.Queue) drivers.Queue {
		s.Queue = q
		return arriving{&s, q.(drivers.Finder), func() {
			close(looked)
			hosttest.Eventually(t, patience, "a run", func() bool { return runs(h) == 1 })
		}}
	}
	r.install("puppet")
	h = r.start()
	id := h.send("puppet", "loop")
	if state, err := h.Cancel(t.Context(), "q", id); err != nil || state != host.CancelledNow {
		t.Errorf("%s, %v", state, err)
	}
}

// If a message ends before its host reads the mark, the mark is removed. Otherwise it would cancel a replay.
func TestMarkOfAnEndedMessageGoes(t *testing.T) {
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	id := h.send("puppet", "12")
	started := h.end(id)[0].Started
	marks := fmt.Sprintf(`{"cancelled":[{"queue":"q","id":%q,"until":%q}]}`, id, started.Add(30*24*time.Hour).Format(time.RFC3339Nano))
	operator := membership.New(membership.Options{Bucket: r.hosts(), ID: "operator", Logger: slog.New(slog.DiscardHandler)})
	err := operator.Share(t.Context(), func(json.RawMessage) (json.RawMessage, error) { return json.RawMessage(marks), nil })
	if err != nil {
		t.Fatal(err)
	}
	r.awaitNoMarks()
}

package queues_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

type queue struct{ closed int }

func (q *queue) Close(context.Context) error {
	q.closed++
	return nil
}

// A queue that is being made while its driver closes is closed, and an error.
func TestOpenWhileClosing(t *testing.T) {
	var s queues.Set[*queue]
	q := &queue{}
	open := func(_ context.Context, o drivers.QueueOptions) (*queue, error) {
		if o.Lease <= 0 || o.Worker != "w" {
			t.Errorf("options %+v", o)
		}
		return q, nil
	}
	if _, err := s.Open(t.Context(), drivers.QueueOptions{Name: "a"}, "w", open); err != nil || len(s.All()) != 1 {
		t.Fatalf("%d queues, %v", len(s.All()), err)
	}
	late := &queue{}
	_, err := s.Open(t.Context(), drivers.QueueOptions{Name: "late"}, "w",
		func(context.Context, drivers.QueueOptions) (*queue, error) {
			if !s.Shut() || s.Shut() {
				t.Error("shut twice")
			}
			return late, nil
		})
	if !errors.Is(err, drivers.ErrClosed) || !strings.Contains(err.Error(), "late") || late.closed != 1 {
		t.Errorf("%v, closed %d times", err, late.closed)
	}
	if err := s.Close(t.Context()); err != nil || q.closed != 1 || s.Do(func() { t.Error("ran") }) {
		t.Errorf("%v, closed %d times", err, q.closed)
	}
}

func TestUsable(t *testing.T) {
	var s queues.Set[*queue]
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	got := []error{s.Usable(t.Context()), s.Usable(ended)}
	s.Shut()
	got = append(got, s.Usable(t.Context()), s.Usable(ended))
	if want := []error{nil, context.Canceled, drivers.ErrClosed, context.Canceled}; !slices.Equal(got, want) {
		t.Errorf("Usable() = %v, want %v", got, want)
	}
}

package polling_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/polling"
)

// broker is a broker whose messages are numbers.
type broker struct {
	mu     sync.Mutex
	ready  []int
	asked  int // requests
	err    error
	gaveUp []int // that came back
	slow   func()
}

func (b *broker) ask(n int) ([]polling.Arrival[int], error) {
	if b.slow != nil {
		b.slow()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked++
	n = min(n, len(b.ready))
	var got []polling.Arrival[int]
	for _, m := range b.ready[:n] {
		got = append(got, polling.Arrival[int]{Message: m, At: time.Now()})
	}
	b.ready = b.ready[n:]
	return got, b.err
}

func (b *broker) giveBack(as []polling.Arrival[int]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range as {
		b.gaveUp = append(b.gaveUp, a.Message)
	}
}

func (b *broker) add(ms ...int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ready = append(b.ready, ms...)
}

func (b *broker) pump() *polling.Pump[int] {
	return polling.New(polling.Options[int]{
		Broker: "the broker", Log: slog.New(slog.DiscardHandler), Batch: 4, Parallel: 2,
		Fresh: 5 * time.Second, First: time.Second, Last: 8 * time.Second,
		Ask: b.ask, GiveBack: b.giveBack,
		Deliver: func(_ context.Context, as []polling.Arrival[int]) (ds []*drivers.Delivery) {
			for _, a := range as {
				ds = append(ds, &drivers.Delivery{Token: a.Message})
			}
			return ds
		},
	})
}

func receive(t *testing.T, p *polling.Pump[int], maximum int) (got []int) {
	t.Helper()
	ds, err := p.Receive(t.Context(), maximum)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range ds {
		got = append(got, d.Token.(int))
	}
	return got
}

// Messages that no Receive takes go back in time, whether a later Receive comes or not.
func TestUnaskedGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		p := b.pump()
		late := func() { // a request is under way when its Receive ends
			ctx, cancel := context.WithCancel(t.Context())
			b.slow = func() {
				cancel()
				time.Sleep(time.Second)
			}
			if _, err := p.Receive(ctx, 2); !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			synctest.Wait()
			b.slow = nil
		}
		b.add(1, 2)
		late()
		if got := receive(t, p, 1); !slices.Equal(got, []int{1}) {
			t.Errorf("received %v", got)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if !slices.Equal(b.gaveUp, []int{2}) {
			t.Errorf("gave back %v", b.gaveUp)
		}
		b.add(3)
		late()
		p.Close()
		if left, err := p.Drain(t.Context(), func() {}); err != nil || len(left) != 1 || left[0].Message != 3 {
			t.Errorf("left %v, %v", left, err)
		}
	})
}

// A large message can be on its way for longer than messages may wait in the buffer.
func TestLongTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := polling.New(polling.Options[string]{
			Broker: "the broker", Log: slog.New(slog.DiscardHandler), Batch: 1, Parallel: 1, Fresh: time.Second,
			Ask: func(int) ([]polling.Arrival[string], error) {
				leased := time.Now()
				time.Sleep(1500 * time.Millisecond)
				return []polling.Arrival[string]{{Message: "large", At: leased}}, nil
			},
			GiveBack: func(as []polling.Arrival[string]) { t.Errorf("gave back %v", as) },
			Deliver: func(_ context.Context, as []polling.Arrival[string]) []*drivers.Delivery {
				return make([]*drivers.Delivery, len(as))
			},
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if ds, err := p.Receive(ctx, 1); len(ds) != 1 {
			t.Errorf("received %d messages: %v", len(ds), err)
		}
		p.Close()
		if _, err := p.Drain(t.Context(), func() {}); err != nil {
			t.Error(err)
		}
	})
}

// An empty queue is asked less and less often, but at once when a message is due.
func TestQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		p := b.pump()
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
		defer cancel()
		start := time.Now()
		p.Expect(start.Add(33 * time.Second))
		time.AfterFunc(32*time.Second, func() { b.add(7) })
		ds, err := p.Receive(ctx, 1)
		if err != nil || len(ds) != 1 || time.Since(start) != 33*time.Second {
			t.Errorf("%d deliveries after %s, %v", len(ds), time.Since(start), err)
		}
		if b.asked > 8 { // after 0, 1, 3, 7, 15, 23, 31 and 33 s
			t.Errorf("asked %d times", b.asked)
		}
	})
}

// Only full answers open more requests, because an open request of a worker that dies still receives messages.
func TestWidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		p := b.pump()
		open, maximum := 0, 0
		b.slow = func() {
			b.mu.Lock()
			open++
			maximum = max(maximum, open)
			b.mu.Unlock()
			time.Sleep(100 * time.Millisecond)
			b.mu.Lock()
			open--
			b.mu.Unlock()
		}
		for range 5 {
			b.add(1, 2)
			receive(t, p, 2)
			b.add(3)
			receive(t, p, 8)
		}
		synctest.Wait()
		if maximum != 1 {
			t.Errorf("%d requests at a time for a few messages", maximum)
		}
		b.add(make([]int, 100)...)
		for got := 0; got < 100; {
			got += len(receive(t, p, 8))
		}
		synctest.Wait()
		if maximum != 2 {
			t.Errorf("%d requests at a time for many messages", maximum)
		}
		p.Close()
		if _, err := p.Drain(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{err: errors.New("away")}
		p := b.pump()
		time.AfterFunc(time.Minute, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.err, b.ready = nil, []int{1}
		})
		if got := receive(t, p, 1); got[0] != 1 || b.asked > 20 {
			t.Errorf("received %v after %d requests", got, b.asked)
		}
		gone := errors.New("gone")
		b.err = polling.Final(gone)
		if _, err := p.Receive(t.Context(), 1); !errors.Is(err, gone) {
			t.Errorf("received from nowhere: %v", err)
		}
	})
}

func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		p := b.pump()
		ended := make(chan error)
		go func() {
			_, err := p.Receive(t.Context(), 1)
			ended <- err
		}()
		synctest.Wait()
		p.Close()
		if err := <-ended; !errors.Is(err, drivers.ErrClosed) {
			t.Errorf("ended with %v", err)
		}
		if _, err := p.Receive(t.Context(), 1); !errors.Is(err, drivers.ErrClosed) {
			t.Errorf("received after the end: %v", err)
		}
	})
}

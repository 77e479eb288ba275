// Package polling receives messages from brokers that must be asked for them. A request may take long, so several are
// open at a time. Their messages wait in a buffer for the next Receive.
package polling

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	firstBackoff = 250 * time.Millisecond
	lastBackoff  = 10 * time.Second
	// duesMax is how many times of Expect are remembered.
	duesMax = 1024
)

// Arrival is a message that a request brought.
type Arrival[M any] struct {
	Message M
	// At is when its lease began, or a little before that.
	At time.Time
	// buffered is when it came into the buffer. A large message is on its way for part of its lease.
	buffered time.Time
}

// Options say how to ask the broker. All but First, Last and Rest are required.
type Options[M any] struct {
	// Broker is the broker's name for log lines.
	Broker string
	Log    *slog.Logger
	// Batch is how many messages one request may ask for, Parallel how many requests may be open at a time.
	Batch, Parallel int
	// Fresh is how long a message may wait in the buffer. Its lease is running meanwhile.
	Fresh time.Duration
	// First and Last are the shortest and the longest time between requests while the queue is empty. They are 0 if
	// the request itself waits for messages.
	First, Last time.Duration
	// Rest returns how long the broker wants no requests after an error; nil: it never says so.
	Rest func(error) time.Duration
	// Ask sends one request for n messages. An error marked by [Final] ends all receiving.
	Ask func(n int) ([]Arrival[M], error)
	// Deliver makes deliveries. It may leave out messages that must not be handed out now.
	Deliver func(context.Context, []Arrival[M]) []*drivers.Delivery
	// GiveBack returns messages to the broker because no Receive took them in time.
	GiveBack func([]Arrival[M])
}

// Pump sends the requests and keeps their messages until Receive takes them. Its methods may be called concurrently.
type Pump[M any] struct {
	o         Options[M]
	receiving sync.Mutex     // one Receive at a time
	wake      chan struct{}  // makes Receive look at the state again
	requests  sync.WaitGroup // also calls of GiveBack by idle

	mu     sync.Mutex
	buf    []Arrival[M]
	asked  int // how many messages the open requests asked for
	open   int // open requests
	width  int // how many requests may be open now
	closed bool
	inside bool        // a Receive is waiting
	idle   *time.Timer // gives the buffer back if no Receive comes

	quiet      time.Duration // the time between requests while the queue is empty, else 0
	quietUntil time.Time
	dues       []time.Time // when messages are expected, in order
	fails      int         // requests that failed in a row
	retryAt    time.Time   // no request before this time, because the last one failed
	warned     bool        // the failure was logged
	final      error       // ends all receiving
}

// New returns a pump. It sends no request before the first Receive.
func New[M any](o Options[M]) *Pump[M] {
	return &Pump[M]{o: o, width: 1, wake: make(chan struct{}, 1)}
}

type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// Final marks an error that another request would only repeat.
func Final(err error) error { return finalError{err} }

// Receive waits for at least one delivery, and returns at most the given number. Concurrent calls wait for each other.
func (p *Pump[M]) Receive(ctx context.Context, maximum int) ([]*drivers.Delivery, error) {
	p.receiving.Lock()
	defer p.receiving.Unlock()
	p.enter()
	defer p.leave()
	for {
		if err := p.ended(); err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		got := p.take(maximum)
		if len(got) == 0 {
			p.sleep(ctx, p.start(maximum))
			continue
		}
		if ds := p.o.Deliver(ctx, got); len(ds) > 0 && !errors.Is(p.ended(), drivers.ErrClosed) {
			return ds, nil // after Close, the driver gives them back
		}
	}
}

// ended returns the error that ends Receive, or nil.
func (p *Pump[M]) ended() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return drivers.ErrClosed
	}
	return p.final
}

func (p *Pump[M]) enter() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inside = true
	if p.idle != nil {
		p.idle.Stop()
	}
}

func (p *Pump[M]) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inside = false
	p.startIdle()
}

// startIdle starts the timer that gives the buffer back, unless a Receive is waiting. p.mu is held.
func (p *Pump[M]) startIdle() {
	if p.inside || p.closed || len(p.buf) == 0 {
		return
	}
	if p.idle != nil {
		p.idle.Stop()
	}
	p.idle = time.AfterFunc(time.Until(p.buf[0].buffered.Add(p.o.Fresh)), func() {
		p.mu.Lock()
		if p.inside || p.closed {
			p.mu.Unlock()
			return
		}
		p.requests.Add(1)
		left := p.buf
		p.buf = nil
		p.mu.Unlock()
		defer p.requests.Done()
		p.o.GiveBack(left)
	})
}

// take removes up to n messages from the buffer, and gives back the ones that have waited too long.
func (p *Pump[M]) take(n int) []Arrival[M] {
	p.mu.Lock()
	if time.Now().Before(p.retryAt) { // the buffer may hold messages that Deliver could not handle
		p.mu.Unlock()
		return nil
	}
	var stale []Arrival[M]
	p.buf = slices.DeleteFunc(p.buf, func(a Arrival[M]) bool {
		if time.Since(a.buffered) <= p.o.Fresh {
			return false
		}
		stale = append(stale, a)
		return true
	})
	n = min(n, len(p.buf))
	got := slices.Clone(p.buf[:n])
	p.buf = slices.Delete(p.buf, 0, n)
	p.mu.Unlock()
	if len(stale) > 0 {
		p.o.GiveBack(stale)
	}
	return got
}

// PutBack returns a message to the buffer, for another try later. Deliver calls it if it fails to look up the message's
// counts.
func (p *Pump[M]) PutBack(a Arrival[M], err error) {
	p.mu.Lock()
	p.buf = append(p.buf, a)
	p.mu.Unlock()
	p.fail(err)
}

// start sends as many requests as may be open, for the given number of messages. It returns when to call it again; the
// zero time: when woken.
func (p *Pump[M]) start(maximum int) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Before(p.retryAt) {
		return p.retryAt
	}
	if len(p.buf) > 0 {
		return now // a request has ended since take looked
	}
	if n := passed(p.dues, now); n > 0 {
		p.dues = slices.Delete(p.dues, 0, n)
		p.quiet, p.quietUntil = 0, time.Time{}
	}
	if p.open == 0 && now.Before(p.quietUntil) {
		if len(p.dues) > 0 && p.dues[0].Before(p.quietUntil) {
			return p.dues[0]
		}
		return p.quietUntil
	}
	for !p.closed && p.asked < maximum && p.open < p.width {
		n := min(p.o.Batch, maximum-p.asked)
		p.asked += n
		p.open++
		p.requests.Go(func() {
			got, err := p.o.Ask(n)
			p.finished(n, got, err)
		})
	}
	return time.Time{}
}

func passed(dues []time.Time, now time.Time) int {
	n := 0
	for n < len(dues) && !dues[n].After(now) {
		n++
	}
	return n
}

// Expect makes the pump send a request at that time, even if the queue has been empty for long. It does nothing if
// requests wait for messages themselves.
func (p *Pump[M]) Expect(at time.Time) {
	if p.o.First == 0 {
		return
	}
	p.mu.Lock()
	if n, _ := slices.BinarySearchFunc(p.dues, at, time.Time.Compare); n < duesMax {
		p.dues = slices.Insert(p.dues, n, at)
		p.dues = p.dues[:min(len(p.dues), duesMax)]
	}
	p.mu.Unlock()
	p.signal()
}

// finished takes the result of a request for n messages.
func (p *Pump[M]) finished(n int, got []Arrival[M], err error) {
	p.mu.Lock()
	p.asked -= n
	p.open--
	for _, a := range got {
		a.buffered = time.Now()
		p.buf = append(p.buf, a)
	}
	switch len(got) {
	case p.o.Batch: // there are probably more messages
		p.width = min(p.o.Parallel, p.width+1)
	case 0:
		p.width = 1
	default:
		p.width = max(1, p.width-1)
	}
	if len(got) > 0 {
		p.quiet, p.quietUntil = 0, time.Time{}
	} else if err == nil && p.o.First > 0 {
		p.quiet = min(p.o.Last, max(p.o.First, 2*p.quiet))
		p.quietUntil = time.Now().Add(p.quiet)
	}
	p.startIdle()
	var final finalError
	if errors.As(err, &final) {
		p.final = final.error
	}
	closed := p.closed
	p.mu.Unlock()
	if err == nil {
		p.recovered()
	} else if !closed {
		p.fail(err)
	}
	p.signal()
}

func (p *Pump[M]) signal() { chans.Ring(p.wake) }

// sleep waits until the pump is woken, ctx ends, or the given time comes. The zero time never comes.
func (p *Pump[M]) sleep(ctx context.Context, then time.Time) {
	var due <-chan time.Time
	if !then.IsZero() {
		t := time.NewTimer(time.Until(then))
		defer t.Stop()
		due = t.C
	}
	select {
	case <-p.wake:
	case <-due:
	case <-ctx.Done():
	}
}

// fail delays the next request, at least for as long as the broker wants. It logs only the first of several failures.
func (p *Pump[M]) fail(err error) {
	p.mu.Lock()
	wait := connect.Between(firstBackoff, lastBackoff, p.fails)
	if p.o.Rest != nil {
		wait = max(wait, p.o.Rest(err))
	}
	p.fails++
	p.retryAt = time.Now().Add(wait)
	first := !p.warned
	p.warned = true
	p.mu.Unlock()
	if first {
		p.o.Log.Warn("could not receive from "+p.o.Broker+", trying again", slog.Duration("in", wait), slog.Any("error", err))
	}
}

func (p *Pump[M]) recovered() {
	p.mu.Lock()
	was := p.warned
	p.warned, p.fails = false, 0
	p.mu.Unlock()
	if was {
		p.o.Log.Info("receiving from " + p.o.Broker + " again")
	}
}

// Close ends Receive, and prevents new requests.
func (p *Pump[M]) Close() {
	p.mu.Lock()
	p.closed = true
	if p.idle != nil {
		p.idle.Stop()
	}
	p.mu.Unlock()
	p.signal()
}

// Drain waits for the open requests and for Receive to return. It must be called after Close. It returns the messages
// that are left in the buffer. If ctx ends first, it calls cancel, which must end the requests, and returns ctx's
// error.
func (p *Pump[M]) Drain(ctx context.Context, cancel func()) ([]Arrival[M], error) {
	ended := make(chan struct{})
	go func() {
		p.requests.Wait()
		close(ended)
	}()
	var err error
	select {
	case <-ended:
	case <-ctx.Done():
		err = ctx.Err()
		cancel()
		<-ended
	}
	p.receiving.Lock()
	defer p.receiving.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	left := p.buf
	p.buf = nil
	return left, err
}

package signals

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// The traces of a queue are on numbered pages. The newest page has the queue's name as its key, and changes by compare and swap. A full
// page is first copied to the key QUEUE/N, where N is its number modulo maxPages. So it replaces the oldest page.

var bucket = drivers.BucketOptions{Name: "guesthand.signals", MaxBytes: 256 << 20, Expendable: true}

const (
	format = 1
	// A page is full at pageTraces or at pageBytes.
	pageTraces = 50
	pageBytes  = 32 << 10
	maxPages   = 200
	// keep is as long as the signal itself is kept.
	keep = 30 * 24 * time.Hour
)

type page struct {
	Number int     `json:"number"`
	Traces []Trace `json:"traces"` // oldest first
}

// book has the pages of a queue.
type book struct {
	queue            string
	bucket, existing cas.ReadBucket

	mu      sync.Mutex
	waiting *group // the traces of the next write
	writing bool
}

// group is traces that are written together, so that the signals of one host do not compete for the page.
type group struct {
	traces []Trace
	turn   chan struct{} // gets one value when the write before has ended
	done   chan struct{}
	err    error
}

func (b *book) add(ctx context.Context, t Trace) error {
	b.mu.Lock()
	if b.waiting == nil {
		b.waiting = &group{turn: make(chan struct{}, 1), done: make(chan struct{})}
	}
	g := b.waiting
	g.traces = append(g.traces, t)
	if !b.writing {
		b.writing = true
		g.turn <- struct{}{}
	}
	b.mu.Unlock()
	select { // each write has a deadline, so this wait has one too
	case <-g.done:
	case <-g.turn:
		b.writeGroup(ctx, g)
	}
	return g.err
}

func (b *book) writeGroup(ctx context.Context, g *group) {
	b.mu.Lock()
	b.waiting = nil
	b.mu.Unlock()
	for part := range slices.Chunk(g.traces, pageTraces) {
		if g.err == nil {
			g.err = cas.Retry(cas.Jitter(ctx), func() error { return b.write(ctx, part) })
		}
	}
	close(g.done)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.writing = b.waiting != nil; b.writing {
		b.waiting.turn <- struct{}{}
	}
}

func (b *book) write(ctx context.Context, traces []Trace) error {
	p, old, err := readPage(ctx, b.bucket, b.queue)
	if err != nil {
		return err
	}
	if len(p.Traces) >= pageTraces || len(old) >= pageBytes { // no host adds to a full page, so all copy the same
		if err := b.bucket.Put(ctx, []byte(b.keyOf(p.Number)), old, keep); err != nil {
			return err
		}
		p = page{Number: p.Number + 1}
	}
	p.Traces = append(p.Traces, traces...)
	return cas.SwapJSON(ctx, b.bucket, []byte(b.queue), old, p, keep)
}

func (b *book) keyOf(number int) string { return b.queue + "/" + strconv.Itoa(number%maxPages) }

func readPage(ctx context.Context, from drivers.Bucket, key string) (p page, text []byte, err error) {
	if text, err = cas.Read(ctx, from, []byte(key)); text == nil {
		return p, nil, err
	}
	if err = stored.Check("a page of signals", text, format); err == nil {
		err = json.Unmarshal(text, &p)
	}
	return p, text, err
}

// each calls visit for the traces, the newest first, until visit returns false.
func (b *book) each(ctx context.Context, visit func(Trace) bool) error {
	p, _, err := readPage(ctx, b.existing, b.queue)
	for number := p.Number; err == nil && p.Number == number && len(p.Traces) > 0; {
		for _, t := range slices.Backward(p.Traces) {
			if time.Since(t.At) > keep || !visit(t) {
				return nil
			}
		}
		if number--; number < 0 {
			break
		}
		p, _, err = readPage(ctx, b.existing, b.keyOf(number))
	}
	return err
}

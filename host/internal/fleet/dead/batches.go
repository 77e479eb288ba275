package dead

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

// MaxBatches is how many batches a host remembers.
const MaxBatches = 20

// Tokens that lack the whole queue must leave room for each other, and for the operator. So these are their most unfinished batches.
const (
	maxOfOneToken  = 4
	maxOfAllTokens = MaxBatches * 3 / 4
)

// Batches are the batches of a host. The zero value is ready to use.
type Batches struct {
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
	all    []*batch  // oldest first
	active time.Time // when a batch last made progress or was looked at
}

// Start selects dead letters, and replays or drops them in the background after a wait.
func (bs *Batches) Start(ctx context.Context, at Site, verb Verb, s Selection, wait time.Duration) (Batch, error) {
	if verb != Replay && verb != Drop {
		return Batch{}, fmt.Errorf("%w: %q is not a verb; there are replay and drop", drivers.ErrInvalid, verb)
	}
	if err := s.validate(); err != nil {
		return Batch{}, err
	}
	d, err := at.Open(ctx, s.Queue)
	if err != nil {
		return Batch{}, err
	}
	b := &batch{Batch: Batch{ID: strings.ToLower(rand.Text()[:10]), Worker: at.Name, Verb: verb,
		Queue: s.Queue, Cause: s.Cause, State: BatchWaits}, left: map[replayKey]int{}}
	if err := at.choose(ctx, d, b, s); err != nil {
		return Batch{}, err
	}
	if s.FromStart {
		store, err := at.Journals(s.Queue)
		if err != nil {
			return Batch{}, err
		}
		d = fromStart{d, s.Queue, store}
	}
	if len(b.letters) == 0 {
		return Batch{}, fmt.Errorf("queue %s has no such dead letters: %w", s.Queue, drivers.ErrNotFound)
	}
	b.Begins = time.Now().Add(wait).UTC()
	b.Total = len(b.letters)
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	b.stop = stop
	started, err := bs.start(b, func() {
		defer stop()
		at.KeepOrigins(b.origins)
		bs.carryOut(running, at, d, b)
		at.shareOrigins(running, b.origins)
	})
	if err != nil {
		stop()
	}
	return started, err
}

// All lists the batches of all hosts, newest first.
func (bs *Batches) All(ctx context.Context, others ask.Peers) ([]Batch, error) {
	theirs, err := ask.Gather[Batch](ctx, others, ask.Question{Batches: true})
	return NewestFirst(append(bs.List(), theirs.Items...)), err
}

// NewestFirst sorts batches, and returns them.
func NewestFirst(all []Batch) []Batch {
	slices.SortStableFunc(all, func(a, b Batch) int { return b.Begins.Compare(a.Begins) })
	return all
}

// Letters calls f for each dead letter of a batch that still exists, so that a client can download the letters. The
// batch does not begin during the download. An error stops the batch, so that no letter is dropped that someone wanted
// to save.
func (bs *Batches) Letters(ctx context.Context, at Site, id string, f func(drivers.DeadLetter) error) (err error) {
	b := bs.find(id)
	if b == nil {
		return fmt.Errorf("batch %s: %w", id, drivers.ErrNotFound)
	}
	if err := bs.beginDownload(b); err != nil {
		return err
	}
	defer func() { bs.endDownload(b, err) }()
	d, err := at.Open(ctx, b.Queue)
	if err != nil {
		return err
	}
	for _, l := range b.letters {
		letters, err := getEntry(ctx, d, l.entry)
		if err != nil {
			return err
		}
		for _, l := range letters {
			if err := f(l); err != nil {
				return err
			}
		}
	}
	return nil
}

// StopAnywhere stops a batch, on whatever host.
func (bs *Batches) StopAnywhere(ctx context.Context, others ask.Peers, id string) error {
	if bs.Stop(id) {
		return nil
	}
	found, err := ask.Gather[bool](ctx, others, ask.Question{StopBatch: id})
	switch {
	case err != nil || slices.Contains(found.Items, true):
		return err
	case len(found.Silent) > 0:
		return fmt.Errorf("batch %s may not have stopped: no answer from %s", id, strings.Join(found.Silent, ", "))
	}
	return fmt.Errorf("batch %s: %w", id, drivers.ErrNotFound)
}

// Stop stops a batch, and reports whether this host has it.
func (bs *Batches) Stop(id string) bool {
	b := bs.find(id)
	if b != nil {
		b.stop()
	}
	return b != nil
}

// find returns a batch, or nil. Its id, queue, letters and stop never change.
func (bs *Batches) find(id string) *batch {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	for _, b := range bs.all {
		if b.ID == id {
			return b
		}
	}
	return nil
}

// start adds a batch, and calls run in a goroutine. If the list is full, start forgets the oldest batch that has ended.
func (bs *Batches) start(b *batch, run func()) (Batch, error) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.closed {
		return Batch{}, drivers.ErrClosed
	}
	if err := bs.checkShare(b.Token); err != nil {
		return Batch{}, err
	}
	if len(bs.all) == MaxBatches {
		old := slices.IndexFunc(bs.all, (*batch).isOver)
		if old < 0 {
			return Batch{}, fmt.Errorf("%w: %d batches are running already", drivers.ErrInvalid, MaxBatches)
		}
		bs.all = slices.Delete(bs.all, old, old+1)
	}
	bs.all = append(bs.all, b)
	bs.running.Go(run) // under the lock, so that Close waits for it
	return b.Batch, nil
}

func (b *batch) isOver() bool { return b.State == BatchEnded || b.State == BatchStopped }

// checkShare refuses a further batch of a token, which is "" if it has no limit. The caller holds the lock.
func (bs *Batches) checkShare(token string) error {
	own, all := 0, 0
	for _, b := range bs.all {
		if b.Token != "" && !b.isOver() {
			all++
			if b.Token == token {
				own++
			}
		}
	}
	if token != "" && (own >= maxOfOneToken || all >= maxOfAllTokens) {
		return fmt.Errorf("%w: too many replays and drops have not ended, %d of them yours; try again when one has", drivers.ErrInvalid, own)
	}
	return nil
}

func (bs *Batches) beginDownload(b *batch) error {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b.State == BatchRuns || b.Done > 0 {
		return fmt.Errorf("%w: the %s has begun, so it is too late to save its letters", drivers.ErrInvalid, b.Verb)
	}
	b.downloads++
	return nil
}

func (bs *Batches) endDownload(b *batch, err error) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b.downloads--
	if err != nil && b.State == BatchWaits {
		b.Error = "could not save the letters: " + err.Error()
		b.stop()
	}
}

// List returns the batches, newest first.
func (bs *Batches) List() []Batch {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.active = time.Now()
	all := make([]Batch, len(bs.all))
	for i, b := range bs.all {
		all[len(all)-1-i] = b.Batch
	}
	return all
}

// Close stops all batches and waits for them.
func (bs *Batches) Close() {
	bs.mu.Lock()
	bs.closed = true
	for _, b := range bs.all {
		b.stop()
	}
	bs.mu.Unlock()
	bs.running.Wait()
}

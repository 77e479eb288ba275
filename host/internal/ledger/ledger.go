package ledger

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Options configures a Ledger. Path is required.
type Options struct {
	Path     string
	Keep     time.Duration // how long to keep rows; 0: for ever
	MaxBytes int64         // size limit for the database without its free pages; 0: no limit
	Logger   *slog.Logger  // default: slog.Default()
	// ReadOnly opens an existing file for reading. A host may write to it at the same time.
	ReadOnly bool
}

// Bounds for the rows that wait for the writer, and when it writes them.
const (
	maxSuccesses     = 32 << 10
	maxSuccessBytes  = 64 << 20
	maxOthers        = 128 << 10
	maxOtherBytes    = 64 << 20
	batchRows        = 4096                   // write at once if this many rows are waiting
	batchBytes       = 4 << 20                // or this many bytes
	batchWait        = 200 * time.Millisecond // fewer rows wait this long for others
	retryWait        = time.Second            // after a failed write
	retainEvery      = 10 * time.Second
	reportDropsEvery = time.Minute
)

// Ledger is an open ledger. Its methods may be called concurrently. On a nil Ledger they do
// nothing, so a host without a ledger needs no special case.
type Ledger struct {
	o       Options
	log     *slog.Logger
	store   atomic.Pointer[store]
	holders holders

	mu      sync.Mutex
	waiting batch
	closed  bool
	loaded  []Version
	origins []Origin

	historyWanted                   atomic.Bool // History or Close waits for the recent counts
	droppedSuccesses, droppedOthers atomic.Uint64

	wake    chan struct{}   // the buffer has rows
	full    chan struct{}   // the buffer has a whole batch
	flushes chan chan error // callers of Flush wait here for the result
	damage  chan damage     // a reader found the file damaged
	closing chan struct{}
	done    chan struct{} // the writer has ended
	cancel  context.CancelFunc
	failure error // the last write's error; only the writer uses it until done is closed
}

// damage says that a store's file is damaged, so that only a new file helps.
type damage struct {
	store *store
	err   error
}

// batch is rows that wait to be written.
type batch struct {
	successes, others         []Row
	successBytes, othersBytes int
	reserve                   map[reserveKey]usage // see crowdsOut
}

func (b *batch) empty() bool { return len(b.successes)+len(b.others) == 0 }

// Open opens a ledger and creates the file if it is missing. A damaged file is renamed and replaced
// by a new one. A file from a newer version is an error. ctx bounds only the opening.
func Open(ctx context.Context, o Options) (*Ledger, error) { return OpenShared(ctx, o, nil) }

// OpenShared is Open for a host that may have plans. While hasPlans returns true, the ledger deletes no run for room before
// SetOwners was called. hasPlans may be nil.
func OpenShared(ctx context.Context, o Options, hasPlans func() bool) (*Ledger, error) {
	if o.Path == "" {
		return nil, errors.New("open ledger: no path")
	}
	path, err := filepath.Abs(o.Path)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	o.Path = path
	l := &Ledger{
		o:       o,
		log:     o.Logger,
		holders: holders{exist: hasPlans},
		wake:    make(chan struct{}, 1),
		full:    make(chan struct{}, 1),
		flushes: make(chan chan error),
		damage:  make(chan damage, 1),
		closing: make(chan struct{}),
		done:    make(chan struct{}),
	}
	if l.log == nil {
		l.log = slog.Default()
	}
	s, err := openStore(ctx, path, o.ReadOnly)
	if corrupt(err) && !o.ReadOnly {
		if err = l.setAside(err); err == nil {
			s, err = openStore(ctx, path, false)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open ledger %s: %w", path, err)
	}
	l.store.Store(s)
	if o.ReadOnly {
		close(l.done)
		return l, nil
	}
	writing, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	go l.writer(writing)
	return l, nil
}

// setAside renames a damaged file, to make room for a new one.
func (l *Ledger) setAside(damage error) error {
	aside, err := setAside(l.o.Path, time.Now())
	if err != nil {
		return errors.Join(damage, err)
	}
	l.log.Warn("the ledger is damaged, set it aside and started a new one",
		"path", l.o.Path, "aside", aside, "error", damage)
	return nil
}

// Record queues a row for writing. It never waits and does no I/O. The caller must not change
// r.Result, r.Message or r.Links afterwards.
func (l *Ledger) Record(r Row) {
	if l == nil {
		return
	}
	success := r.plainSuccess()
	l.mu.Lock()
	if l.closed || l.o.ReadOnly || l.crowdsOut(&r, success) || !l.waiting.put(r, success) {
		l.mu.Unlock()
		if success {
			l.droppedSuccesses.Add(1)
		} else {
			l.droppedOthers.Add(1)
		}
		return
	}
	n := len(l.waiting.successes) + len(l.waiting.others)
	bytes := l.waiting.successBytes + l.waiting.othersBytes
	l.mu.Unlock()
	if n == 1 {
		signal(l.wake)
	}
	if n == batchRows || bytes >= batchBytes && bytes-r.size() < batchBytes {
		signal(l.full)
	}
}

// put appends a row. It returns false if the buffer has no room for rows of this kind.
func (b *batch) put(r Row, success bool) bool {
	size := r.size()
	if success {
		if len(b.successes) >= maxSuccesses || b.successBytes+size > maxSuccessBytes {
			return false
		}
		if n := len(b.successes); n == cap(b.successes) {
			b.successes = slices.Grow(b.successes, n+1) // append adds only a quarter, and rows are large
		}
		b.successes = append(b.successes, r)
		b.successBytes += size
		return true
	}
	if len(b.others) >= maxOthers || b.othersBytes+size > maxOtherBytes {
		return false
	}
	b.others = append(b.others, r)
	b.othersBytes += size
	return true
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Dropped returns how many rows were lost since Open: plain successes, and all others.
func (l *Ledger) Dropped() (successes, others uint64) {
	if l == nil {
		return 0, 0
	}
	return l.droppedSuccesses.Load(), l.droppedOthers.Load()
}

// Flush waits until everything that was recorded before the call is in the file, and returns the
// error if that fails.
func (l *Ledger) Flush(ctx context.Context) error {
	if l == nil || l.o.ReadOnly {
		return nil
	}
	reply := make(chan error, 1)
	select {
	case l.flushes <- reply:
	case <-l.done:
		return l.failure
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-reply:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close writes the remaining rows and closes the file. Rows that cannot be written before ctx ends
// are dropped and counted, and the error is returned. It is safe to call twice.
func (l *Ledger) Close(ctx context.Context) error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	l.mu.Unlock()
	if l.o.ReadOnly {
		if first {
			return l.store.Load().close()
		}
		return nil
	}
	if first {
		close(l.closing)
	}
	select {
	case <-l.done:
		return l.failure
	case <-ctx.Done():
		l.cancel()
		<-l.done // the cancelled statement ends at once
		return errors.Join(ctx.Err(), l.failure)
	}
}

package ledger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Options configures a Ledger. Path is required.
type Options struct {
	Path     string
	Keep     time.Duration // how long to keep rows; 0: for ever
	MaxBytes int64         // size limit for the database without its free pages; 0: no limit
	Logger   *slog.Logger  // default: slog.Default()
	// ReadOnly opens an existing file for reading. A host may write to it at the same time.
	ReadOnly bool
	// Host is nil unless a running host opens the ledger. It is a pointer, because Options must stay comparable.
	Host *HostOptions
}

// HostOptions has the options that only a running host sets.
type HostOptions struct {
	// While HasPlans returns true, the ledger deletes no run for room before SetOwners was called. It may be nil.
	HasPlans func() bool
	// MaxWaiting bounds the bytes of all rows that are not in the file yet. One larger row is taken beside few others. So that a tight
	// bound costs no rows, Record then waits for a writer that works. With 0, the bound is 128 MiB, and Record never waits.
	MaxWaiting int
	// Probe is told how full the ledger is. It may be nil.
	Probe *probe.Probe
}

// Bounds for the rows that wait for the writer, and when it writes them.
const (
	maxSuccesses     = 32 << 10
	maxOthers        = 128 << 10
	defaultWaiting   = 128 << 20              // bytes; see HostOptions.MaxWaiting
	roomWait         = 2 * time.Second        // the longest time that Record waits for the writer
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
	o          Options
	log        *slog.Logger
	store      atomic.Pointer[store]
	holders    holders
	maxWaiting int // as in HostOptions
	probe      *probe.Probe

	mu      sync.Mutex
	waiting batch
	taken   int           // the bytes of the rows that the writer has taken, and has not written yet
	written chan struct{} // closed when the next write ends; nil while no Record waits for that
	slow    bool          // the last write took longer than roomWait, or this one does
	trouble Trouble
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

func (b *batch) rows() int { return len(b.successes) + len(b.others) }

func (b *batch) bytes() int { return b.successBytes + b.othersBytes }

// Open opens a ledger and creates the file if it is missing. A damaged file is renamed and replaced
// by a new one. A file from a newer version is an error. ctx bounds only the opening.
func Open(ctx context.Context, o Options) (*Ledger, error) {
	if o.Path == "" {
		return nil, errors.New("open ledger: no path")
	}
	path, err := filepath.Abs(o.Path)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	o.Path = path
	forHost := *cmp.Or(o.Host, &HostOptions{})
	l := &Ledger{
		o:          o,
		log:        o.Logger,
		holders:    holders{exist: forHost.HasPlans},
		maxWaiting: forHost.MaxWaiting,
		probe:      forHost.Probe,
		wake:       make(chan struct{}, 1),
		full:       make(chan struct{}, 1),
		flushes:    make(chan chan error),
		damage:     make(chan damage, 1),
		closing:    make(chan struct{}),
		done:       make(chan struct{}),
	}
	l.log = cmp.Or(l.log, slog.Default())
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

// Record queues a row for writing. It does no I/O, and never waits unless HostOptions says so. The caller must not change
// r.Result, r.Message or r.Links afterwards.
func (l *Ledger) Record(r Row) { l.RecordCopy(&r) }

// RecordCopy is Record for the path of a message, which copies a row only once.
func (l *Ledger) RecordCopy(r *Row) {
	if l == nil {
		return
	}
	success, size := r.plainSuccess(), r.memory()
	l.mu.Lock()
	if l.o.ReadOnly || l.crowdsOut(r, success) || !l.awaitRoom(size, success) || l.closed || !l.waiting.put(r, size, success) {
		l.mu.Unlock()
		if success {
			l.droppedSuccesses.Add(1)
		} else {
			l.droppedOthers.Add(1)
		}
		return
	}
	n, bytes := l.waiting.rows(), l.waiting.bytes()
	l.mu.Unlock()
	if n == 1 {
		chans.Ring(l.wake)
	}
	if whole := min(batchBytes, l.room(false)/8); n == batchRows || (bytes >= whole && bytes-size < whole) {
		chans.Ring(l.full)
	}
	if n > batchRows && n%yieldRows == 0 {
		runtime.Gosched()
	}
}

// yieldRows is how often Record gives up its processor while a whole batch waits. Busy slots hand a processor on to each other, so
// the writer would wait long for one after each of its system calls, and the buffer would fill up.
const yieldRows = 128

// room returns how many bytes all unwritten rows may have with a further one. Successes leave a quarter to the other rows.
func (l *Ledger) room(success bool) int {
	all := cmp.Or(l.maxWaiting, defaultWaiting)
	if success {
		return all / 4 * 3
	}
	return all
}

// held returns the bytes of all unwritten rows. The caller holds mu.
func (l *Ledger) held() int { return l.taken + l.waiting.bytes() }

// mayWait reports whether Record waits for room. A disk that fails or is slow must not hold up messages. The caller holds mu.
func (l *Ledger) mayWait() bool {
	return l.maxWaiting > 0 && !l.closed && !l.slow && l.trouble.Err == nil
}

// awaitRoom reports whether a row fits, if possible after it has waited for the writer. The caller holds mu, which is released meanwhile.
func (l *Ledger) awaitRoom(size int, success bool) bool {
	var late <-chan time.Time
	for l.held() > 0 && l.held()+size > l.room(success) {
		if !l.mayWait() {
			return false
		}
		if late == nil {
			late = time.After(roomWait)
		}
		if l.written == nil {
			l.written = make(chan struct{})
		}
		written := l.written
		l.mu.Unlock()
		chans.Ring(l.full)
		select {
		case <-written:
			l.mu.Lock()
			// Small rows keep coming during each write, so a large one would never find the buffer empty.
			if half := l.room(success) / 2; size > half && l.held() <= half {
				return true
			}
		case <-late:
			l.mu.Lock()
			l.slow = true
		}
	}
	return true
}

// put appends a row. It returns false if the buffer has too many rows of this kind.
func (b *batch) put(r *Row, size int, success bool) bool {
	if success {
		if len(b.successes) >= maxSuccesses {
			return false
		}
		if n := len(b.successes); n == cap(b.successes) {
			b.successes = slices.Grow(b.successes, n+1) // append adds only a quarter, and rows are large
		}
		b.successes = append(b.successes, *r)
		b.successBytes += size
		return true
	}
	if len(b.others) >= maxOthers {
		return false
	}
	b.others = append(b.others, *r)
	b.othersBytes += size
	return true
}

// Dropped returns how many rows were lost since Open: plain successes, and all others.
func (l *Ledger) Dropped() (successes, others uint64) {
	if l == nil {
		return 0, 0
	}
	return l.droppedSuccesses.Load(), l.droppedOthers.Load()
}

// Trouble says why a ledger cannot write, and since when. It is zero if the last write has worked.
type Trouble struct {
	Err   error
	Since time.Time
}

// Trouble returns the present trouble of a ledger, which may be nil.
func (l *Ledger) Trouble() Trouble {
	if l == nil {
		return Trouble{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.trouble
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

// Package membership connects the hosts that share a broker: each knows the others, can ask them, and sees what holds for
// all of them. They only use a bucket on the broker. There is no leader, and no further server is needed.
//
// The bucket has a board: one value with the list of hosts, their latest questions, and the shared state. Each host
// reads it every second or two, and more often after a question. A change counts only if no other host has changed the
// board meanwhile. Each host also has an entry, which disappears when the host no longer renews it, and answers have
// keys of their own.
package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Bucket is the name of the bucket.
const Bucket = "guesthand.hosts"

// ReadersKey is the key in the bucket at a queue's broker under which hosts with different stores find each other.
const ReadersKey = "readers"

// DeadSharesKey is the key in the store's bucket that says since when hosts bound the dead letters of each customer.
const DeadSharesKey = "dead-shares"

// format is the format of all values in the bucket. It also covers what callers put into them: the shared state, entries,
// questions and answers.
const format = 1

// checkFormat returns an error if only a newer host can read the value of a key.
func checkFormat(key, value []byte) error {
	return stored.Check("key "+string(key)+" of bucket "+Bucket, value, format)
}

const (
	boardKey = "board"
	// An idle host reads the board every idleTick and renews its entry every beat: together less than one request a
	// second.
	idleTick = 1500 * time.Millisecond
	beat     = 5 * time.Second
	// entryLife is how long the entry of a host that died remains.
	entryLife = 12 * time.Second
	// After a question, hosts read the board every busyTick for some time, because more questions may follow.
	busyTick = 100 * time.Millisecond
	busyFor  = 30 * time.Second
	// leaveBudget is how long a host that stops tries to tell the others.
	leaveBudget = 2500 * time.Millisecond
	// requestBudget is how long a request may take, and troubleTick the time between tries if the broker is away.
	requestBudget = 5 * time.Second
	troubleTick   = 5 * time.Second
	// maxBoard is the largest board, in bytes. Brokers limit the size of values.
	maxBoard = 512 << 10
)

// Options configures a Fleet. A command that does not run as a host needs only Bucket and ID.
type Options struct {
	Bucket interface {
		drivers.Bucket
		drivers.Replacer
	}
	// Existing reads the same bucket without creating it. It is set if no other host can use the broker. Then the host
	// only reads the board, so that it sees what commands wrote while it was stopped.
	Existing drivers.Bucket
	ID       string // of this process, unique
	Name     string // for people
	// Entry describes this host, as JSON. Others get it if this host does not answer. It must fit into one value.
	Entry func() any
	// Answer answers the question of another host. If it returns an error, this host counts as silent.
	Answer func(ctx context.Context, question json.RawMessage) (any, error)
	// Changed gets the shared state, first when it is read for the first time, and then after each change. It must not
	// call the Fleet.
	Changed func(state json.RawMessage) error
	Logger  *slog.Logger
}

// Fleet is one host's view of all hosts on a broker. Its methods may be called concurrently.
type Fleet struct {
	o         Options
	answering sync.WaitGroup

	mu        sync.Mutex
	running   bool   // answer questions
	text      []byte // the board as last read; nil before that
	board     board  // the same, decoded
	requests  int    // for the board, so far
	newest    int    // the one that text is from
	busyUntil time.Time
	silent    map[string]time.Time // hosts that did not answer, and when
}

// board is what all hosts read.
type board struct {
	Hosts     []member        `json:"hosts,omitempty"`
	Questions []question      `json:"questions,omitempty"`
	State     json.RawMessage `json:"state,omitempty"`
}

type member struct {
	ID   string `json:"id"`
	Name string `json:"name"`
}

// New returns a fleet. It does no I/O yet.
func New(o Options) *Fleet {
	if o.Changed == nil {
		o.Changed = func(json.RawMessage) error { return nil }
	}
	return &Fleet{o: o, silent: map[string]time.Time{}}
}

// Run takes part in the fleet until ctx ends, and then leaves it. It returns early if the broker keeps no values.
func (f *Fleet) Run(ctx context.Context) {
	f.setRunning(true)
	var beating sync.WaitGroup
	if f.o.Existing == nil {
		beating.Go(func() { f.repeat(ctx, "could not tell the other hosts about this one", f.renew) })
	}
	f.repeat(ctx, "cannot read what holds for all hosts", f.follow)
	beating.Wait()
	f.setRunning(false)
	f.answering.Wait()
	f.leave(context.WithoutCancel(ctx))
}

func (f *Fleet) setRunning(v bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running = v
}

// repeat calls step until ctx ends. step returns the time until the next call.
func (f *Fleet) repeat(ctx context.Context, trouble string, step func(context.Context) (time.Duration, error)) {
	failed := false
	for ctx.Err() == nil {
		wait, err := step(ctx)
		if errors.Is(err, drivers.ErrUnsupported) {
			return
		}
		if err != nil {
			wait = troubleTick
			if !failed && ctx.Err() == nil {
				f.o.Logger.Warn(trouble+", trying again", logkey.Error, err)
			}
		}
		failed = err != nil
		clock.Sleep(ctx, wait)
	}
}

func entryKey(id string) []byte { return []byte("host." + id) }

// renew writes this host's entry.
func (f *Fleet) renew(ctx context.Context) (next time.Duration, err error) {
	text, err := json.Marshal(f.o.Entry())
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	return beat, f.o.Bucket.Put(ctx, entryKey(f.o.ID), text, entryLife)
}

// follow reads the board, and adds this host to it if necessary.
func (f *Fleet) follow(ctx context.Context) (next time.Duration, err error) {
	if err := f.Sync(ctx); err != nil {
		return 0, err
	}
	f.mu.Lock()
	busy, here := time.Now().Before(f.busyUntil), slices.Contains(f.board.Hosts, f.self())
	f.mu.Unlock()
	if !here && f.o.Existing == nil {
		return busyTick, f.join(ctx)
	}
	if busy {
		return busyTick, nil
	}
	return idleTick, nil
}

func (f *Fleet) self() member { return member{f.o.ID, f.o.Name} }

// join adds this host to the board, and removes hosts that died.
func (f *Fleet) join(ctx context.Context) error {
	if _, err := f.renew(ctx); err != nil { // or others would remove this host again
		return err
	}
	return f.change(ctx, func(ctx context.Context, b *board) error {
		b.Hosts = slices.DeleteFunc(b.Hosts, func(m member) bool {
			_, err := f.o.Bucket.Get(ctx, entryKey(m.ID))
			return m.ID == f.o.ID || errors.Is(err, drivers.ErrNotFound)
		})
		b.Hosts = append(b.Hosts, f.self())
		return nil
	})
}

// leave removes this host from the board. If that fails, the entry expires.
func (f *Fleet) leave(ctx context.Context) {
	f.mu.Lock()
	here := slices.Contains(f.board.Hosts, f.self())
	f.mu.Unlock()
	if !here {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaveBudget)
	defer cancel()
	err := f.o.Bucket.Delete(ctx, entryKey(f.o.ID))
	if errors.Is(err, drivers.ErrNotFound) {
		err = nil
	}
	if err = errors.Join(err, f.remove(ctx, f.o.ID)); err != nil {
		f.o.Logger.Debug("could not tell the other hosts that this one stops", logkey.Error, err)
	}
}

// remove removes hosts from the board.
func (f *Fleet) remove(ctx context.Context, ids ...string) error {
	return f.change(ctx, func(_ context.Context, b *board) error {
		b.Hosts = slices.DeleteFunc(b.Hosts, func(m member) bool { return slices.Contains(ids, m.ID) })
		return nil
	})
}

// Sync reads the board once.
func (f *Fleet) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	f.mu.Lock()
	f.requests++
	request := f.requests
	f.mu.Unlock()
	var from drivers.Bucket = f.o.Bucket
	if f.o.Existing != nil {
		from = f.o.Existing
	}
	text, err := from.Get(ctx, []byte(boardKey))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if request < f.newest { // text may be older than what this host has read or written meanwhile
		return nil
	}
	f.newest = request
	return f.take(text)
}

// take applies a board. The caller holds mu.
func (f *Fleet) take(text []byte) error {
	if f.text != nil && bytes.Equal(text, f.text) {
		return nil
	}
	b, err := decode(text)
	if err != nil {
		return err
	}
	first, old := f.text == nil, f.board
	if first || !bytes.Equal(old.State, b.State) {
		if err := f.o.Changed(b.State); err != nil {
			return err
		}
	}
	f.text, f.board = append([]byte{}, text...), b
	if first || !f.running {
		return nil
	}
	for _, q := range b.Questions {
		if q.From != f.o.ID && !slices.ContainsFunc(old.Questions, func(o question) bool { return o.ID == q.ID }) {
			f.busyUntil = time.Now().Add(busyFor)
			f.answering.Go(func() { f.answer(q) })
		}
	}
	return nil
}

func decode(text []byte) (b board, err error) {
	if len(text) == 0 {
		return b, nil
	}
	if err := checkFormat([]byte(boardKey), text); err != nil {
		return b, err
	}
	if err := json.Unmarshal(text, &b); err != nil {
		return b, fmt.Errorf("key %s of bucket %s: %w", boardKey, Bucket, err)
	}
	return b, nil
}

// Share changes the state that holds for all hosts. They apply it within two seconds, this one before Share returns.
func (f *Fleet) Share(ctx context.Context, edit func(state json.RawMessage) (json.RawMessage, error)) error {
	return f.change(ctx, func(_ context.Context, b *board) (err error) {
		b.State, err = edit(b.State)
		return err
	})
}

// change rewrites the board. edit may be called several times, because other hosts can change the board at the same time.
func (f *Fleet) change(ctx context.Context, edit func(context.Context, *board) error) error {
	backoff := func(int) error {
		clock.Sleep(ctx, rand.N(busyTick/4))
		return ctx.Err()
	}
	return cas.Retry(backoff, func() error { return f.rewrite(ctx, edit) })
}

func (f *Fleet) rewrite(ctx context.Context, edit func(context.Context, *board) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestBudget)
	defer cancel()
	old, err := f.o.Bucket.Get(ctx, []byte(boardKey))
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return err
	}
	b, err := decode(old)
	if err != nil {
		return err
	}
	if err := edit(ctx, &b); err != nil {
		return err
	}
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	if len(text) > maxBoard {
		return fmt.Errorf("what holds for all hosts would take %d bytes, and the most is %d: %w", len(text), maxBoard, drivers.ErrQuota)
	}
	if !bytes.Equal(text, old) {
		if err := cas.Swap(ctx, f.o.Bucket, []byte(boardKey), old, text, 0); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests++
	f.newest = f.requests
	return f.take(text)
}

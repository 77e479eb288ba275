package meter

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// writeTime is how long one round of writes may take, and closeTime how long the last one may.
	writeTime = 5 * time.Second
	closeTime = 2 * time.Second
	// catchUpFor is how old a record may be for a host to copy it to a store that lacks it. A host looks every catchUpEvery.
	catchUpFor   = 62 * day
	catchUpEvery = time.Hour
	// inspectFor is how old a record may be for a host to compare each of its pages. If a store loses its values or is restored,
	// the next write brings it only the head and the changed pages.
	inspectFor = 2 * day
)

// Options configures a Book.
type Options struct {
	Process string // unique
	Host    string // for people
	Dir     Dir
	Stores  []Storage
	Logger  *slog.Logger
}

// Book is what this process has used. Its methods may be called concurrently.
type Book struct {
	o Options

	mu     sync.Mutex
	recent map[entry]*Use // what the totals do not have yet
	since  time.Time      // when recent was begun; all of it counts for that hour
	// last is the entry of the previous use, and lastSum its value in recent, or nil. On a busy host, most runs repeat it.
	last    entry
	lastSum *Use

	writing chans.Mutex // guards what follows
	draft   *draft      // nil until something is used on a day
	outlets []*outlet   // the directory first, so that a slow store cannot delay it

	restored atomic.Bool // a store has lost something since tend last compared it with the directory
}

// entry is an account, and whether the sender of a message has chosen its customer.
type entry struct {
	Account
	bySender bool
}

// outlet has the parts that a storage has not got yet.
type outlet struct {
	storage Storage
	owed    map[part][]byte
	failing bool // the log has a warning

	// head is the last head that the storage has confirmed, and headData its content, or nil.
	head     part
	headData []byte
}

// wentBack reports whether the storage has lost the last head, as it does when its broker is restored or emptied.
func (o *outlet) wentBack(ctx context.Context) bool {
	if o.headData == nil {
		return false
	}
	data, err := o.storage.get(ctx, o.head)
	return errors.Is(err, drivers.ErrNotFound) || (err == nil && !bytes.Equal(data, o.headData))
}

// put stores what the storage is owed.
func (o *outlet) put(ctx context.Context) error {
	heads := maps.Clone(o.owed)
	maps.DeleteFunc(heads, func(p part, _ []byte) bool { return p.name != headPart })
	err := putAll(ctx, o.storage, o.owed)
	for p, data := range heads {
		if o.owed[p] == nil {
			o.head, o.headData = p, data
		}
	}
	return err
}

// NewBook returns an empty book. It does no I/O yet.
func NewBook(o Options) *Book {
	b := &Book{o: o, recent: map[entry]*Use{}, since: time.Now()}
	for _, s := range slices.Concat([]Storage{o.Dir}, o.Stores) {
		b.outlets = append(b.outlets, &outlet{storage: s, owed: map[part][]byte{}})
	}
	return b
}

// Process returns Options.Process.
func (b *Book) Process() string { return b.o.Process }

// add counts a use. It does no I/O.
func (b *Book) add(e entry, u Use) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lastSum == nil || e != b.last {
		b.last = e
		b.lastSum = b.sumOf(e)
	}
	b.lastSum.add(u)
}

// sumOf returns the recent sum for an entry. The caller holds mu.
func (b *Book) sumOf(e entry) *Use {
	sum := b.recent[e]
	if sum == nil && e.bySender && len(b.recent) >= 2*maxCustomers {
		e.Customer, e.Life = Others, ""
		sum = b.recent[e]
	}
	if sum == nil {
		sum = new(Use)
		b.recent[e] = sum
	}
	return sum
}

// Run writes the book in the background until ctx ends.
func (b *Book) Run(ctx context.Context) {
	var tending sync.WaitGroup
	defer tending.Wait()
	tending.Go(func() { b.tend(ctx) })
	for clock.Sleep(ctx, time.Until(time.Now().Truncate(writeEvery).Add(writeEvery))) {
		_ = b.Write(ctx) // it logs its errors, and the next round tries again
	}
}

// Write brings the directory and the stores up to date.
func (b *Book) Write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	return b.write(ctx, false)
}

// Close writes the book for the last time. The next host with the same directory brings a store what it has missed.
func (b *Book) Close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, closeTime)
	defer cancel()
	_ = b.write(ctx, true) // it logs its errors
}

func (b *Book) write(ctx context.Context, last bool) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	parts, err := b.takeChanges(last)
	if err != nil {
		b.o.Logger.Error("could not encode the usage", logkey.Error, err)
		return err
	}
	var errs []error
	for i, o := range b.outlets {
		maps.Copy(o.owed, parts)
		if i > 0 && len(o.owed) > 0 && o.wentBack(ctx) {
			b.restored.Store(true)
		}
		err := o.put(ctx)
		if err != nil && !o.failing && !errors.Is(err, context.Canceled) {
			b.o.Logger.Warn("could not store the usage of processor time, trying again", "at", o.storage.String(), logkey.Error, err)
		}
		o.failing = err != nil
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", o.storage, err))
		}
	}
	return errors.Join(errs...)
}

// takeChanges enters the recent uses in the totals, and returns the parts that have changed.
func (b *Book) takeChanges(last bool) (map[part][]byte, error) {
	now := time.Now()
	b.mu.Lock()
	recent := b.recent
	since := b.since
	b.recent = make(map[entry]*Use, len(recent))
	b.lastSum = nil
	b.since = now
	b.mu.Unlock()

	if len(recent) > 0 && b.draft == nil {
		b.draft = &draft{record: record{dayOf(since), rand.Text()[:16]}, totals: map[string]*totals{wholeDay: newTotals()},
			head: head{Process: b.o.Process, Host: b.o.Host, Pages: map[string]int{}}, customers: map[string]int{}}
	}
	d := b.draft
	if d == nil {
		return nil, nil
	}
	d.setHour(hourName(since))
	for e, u := range recent {
		d.add(e, *u)
	}
	if d.head.Final = last || !dayOf(now).Equal(d.day); d.head.Final {
		b.draft = nil
	} else if len(recent) == 0 {
		return nil, nil
	}
	return d.takeChanges(now)
}

// putAll stores parts, and removes them from the map. Heads come last.
func putAll(ctx context.Context, s Storage, parts map[part][]byte) error {
	for _, heads := range []bool{false, true} {
		for p, data := range parts {
			if (p.name == headPart) != heads {
				continue
			}
			if err := s.put(ctx, p, data); err != nil {
				return err
			}
			delete(parts, p)
		}
	}
	return nil
}

// tend makes room in the stores, brings them what they have missed or lost, and deletes old files once a day, until ctx ends.
func (b *Book) tend(ctx context.Context) {
	var behind []Storage
	var tidied, compared time.Time
	for {
		if b.restored.Swap(false) || time.Since(compared) >= catchUpEvery {
			compared = time.Now()
			behind = slices.Clone(b.o.Stores)
		}
		if time.Since(tidied) >= day {
			tidied = time.Now()
			if err := b.o.Dir.tidy(ctx, tidied); err != nil {
				b.o.Logger.Warn("could not delete old usage of processor time", logkey.Error, err)
			}
		}
		for _, s := range b.o.Stores {
			if err := s.tidy(ctx, time.Now()); err != nil && ctx.Err() == nil {
				b.o.Logger.Warn("could not keep room for the usage of processor time, trying again", "at", s.String(), logkey.Error, err)
			}
		}
		behind = slices.DeleteFunc(behind, func(s Storage) bool {
			err := b.catchUp(ctx, s)
			if err != nil && ctx.Err() == nil {
				b.o.Logger.Warn("could not copy earlier usage of processor time, trying again", "to", s.String(), logkey.Error, err)
			}
			return err == nil
		})
		if !clock.Sleep(ctx, time.Minute) {
			return
		}
	}
}

// catchUp copies the directory's records to a store, if it lacks them or has an older state of them.
func (b *Book) catchUp(ctx context.Context, to Storage) error {
	parts, err := b.o.Dir.parts(time.Now().Add(-catchUpFor))
	errs := []error{err}
	records := map[record][]part{}
	for _, p := range parts {
		records[p.record] = append(records[p.record], p)
	}
	for r, parts := range records {
		ours, err := readHead(ctx, b.o.Dir, r)
		if err != nil || ours.Writes == 0 {
			errs = append(errs, err) // a damaged record must not hold back the others
			continue
		}
		if err := b.copyRecord(ctx, to, ours, parts); err != nil {
			return err
		}
	}
	return errors.Join(errs...)
}

func (b *Book) copyRecord(ctx context.Context, to Storage, ours head, parts []part) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	parts, err := b.lacking(ctx, to, ours, parts)
	if err != nil || len(parts) == 0 {
		return err
	}
	if ours.Process == b.o.Process { // a copy must not overwrite what a round of writes has stored meanwhile
		b.writing.Lock()
		defer b.writing.Unlock()
		if b.outlets[0].failing { // the directory is outdated
			return nil
		}
		ctx, cancel = context.WithTimeout(ctx, writeTime)
		defer cancel()
	}
	contents := map[part][]byte{}
	for _, p := range parts {
		if contents[p], err = b.o.Dir.get(ctx, p); err != nil {
			return err
		}
	}
	return putAll(ctx, to, contents)
}

// lacking returns the parts of a record that a store does not have, or has in an older state.
func (b *Book) lacking(ctx context.Context, s Storage, ours head, parts []part) (missing []part, err error) {
	r := parts[0].record
	listed, err := s.records(ctx, r.day)
	if errors.Is(err, errDropped) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	theirs, err := readHead(ctx, s, r)
	switch {
	case err != nil:
		return nil, err
	case theirs.Writes < ours.Writes || !slices.Contains(listed, r.id):
		return parts, nil
	case theirs.Writes > ours.Writes || time.Since(r.day) > inspectFor:
		return nil, nil
	}
	for _, p := range parts {
		own, err := b.o.Dir.get(ctx, p)
		if err != nil {
			return nil, err
		}
		stored, err := s.get(ctx, p)
		if err != nil && !errors.Is(err, drivers.ErrNotFound) {
			return nil, err
		}
		if !bytes.Equal(stored, own) && decode(own, new(struct{})) == nil { // a damaged file must not replace a good copy
			missing = append(missing, p)
		}
	}
	return missing, nil
}

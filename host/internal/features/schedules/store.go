package schedules

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// Bucket has an entry for each stored schedule, and a list of the last changes. Each host has a copy of all entries, and polls only
// that list. A change is listed before it is made, so a host that dies in between leaves no change that the others miss.
const Bucket = "guesthand.timetable"

const (
	changesKey = "changes"
	maxChanges = 256
	// storeBudget is how long a request to the store may take, and also a change from its listing until its end.
	storeBudget = 5 * time.Second
	// Hosts poll more often while there are changes, so that the list seldom overtakes them.
	idlePoll, busyPoll = 2 * time.Second, 100 * time.Millisecond
	readsAtOnce        = 16
	countEvery         = 20 * time.Second
)

// change is an item of the list.
type change struct {
	At      int64  `json:"at"`   // the entry's next Revision; it differs from all others
	Name    string `json:"name"` // "" stands for all schedules
	Removes bool   `json:"removes,omitempty"`
}

type changeList struct {
	Changes []change `json:"changes"`
}

// store is a host's copy of the stored schedules.
type store struct {
	log              *slog.Logger
	bucket, existing feature.Bucket // the latter is not created

	// busy holds a token during a refresh or a change. It guards the fields until mu.
	busy    chan struct{}
	text    []byte   // of the list
	last    change   // the newest one in it; zero if there is none
	own     []change // listed by this host since it has last read the list
	awaited map[change]time.Time
	removed map[string]int64 // when, for repair
	counted time.Time
	keys    int // how many the bucket had then
	disk    disk

	changed atomic.Bool // since the disk has got the copy

	mu         sync.Mutex
	slots      map[string]*slot
	byCustomer map[string]map[string]*entry // those of the slots that belong to plans
	unreadable map[string]error
	failure    error // of the last poll
	// restsUntil is a time before which no slot is due. Each change of a slot's time sets it to zero.
	restsUntil time.Time
}

// slot is a schedule as this host knows it. A change makes a new slot.
type slot struct {
	*entry // which does not change
	// store.mu guards the rest.
	next     time.Time // when to look at the schedule; zero for never
	looked   time.Time // when this host began to find that out
	last     time.Time // the latest State.Last that this host has seen
	running  bool
	failures int // in a row
	failure  error
	search   search
}

func newStore(log *slog.Logger, bucket, existing feature.Bucket) *store {
	return &store{log: log, bucket: bucket, existing: existing, busy: make(chan struct{}, 1), awaited: map[change]time.Time{},
		removed: map[string]int64{}, slots: map[string]*slot{}, byCustomer: map[string]map[string]*entry{}, unreadable: map[string]error{}}
}

func (s *store) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case s.busy <- struct{}{}:
		return func() { <-s.busy }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// entries returns this host's copies, by their names. Their states are out of date.
func (s *store) entries(wanted func(*entry) bool) (all []*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sl := range s.slots {
		if wanted(sl.entry) {
			all = append(all, sl.entry)
		}
	}
	slices.SortFunc(all, func(a, b *entry) int { return strings.Compare(a.parsed.Name, b.parsed.Name) })
	return all
}

// has reports whether the host's copy of a schedule is that of an entry. It is not if a restore has taken the store back.
func (s *store) has(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.slots[e.parsed.Name]
	return own != nil && own.Revision == e.Revision
}

// take makes an entry the host's copy. It is nil if the schedule is gone.
func (s *store) take(name string, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unreadable, name)
	old := s.slots[name]
	if old != nil && e != nil && old.Revision == e.Revision {
		return
	}
	s.changed.Store(true)
	if old != nil {
		delete(s.slots, name)
		if delete(s.byCustomer[old.Customer], name); len(s.byCustomer[old.Customer]) == 0 {
			delete(s.byCustomer, old.Customer)
		}
	}
	if e == nil {
		return
	}
	s.slots[name] = &slot{entry: e, next: e.nextLook(time.Now()), looked: time.Now(), last: e.State.Last}
	s.restsUntil = time.Time{}
	if e.OfPlan {
		if s.byCustomer[e.Customer] == nil {
			s.byCustomer[e.Customer] = map[string]*entry{}
		}
		s.byCustomer[e.Customer][name] = e
	}
}

// follow keeps the copy up to date until ctx ends.
func (s *store) follow(ctx context.Context) {
	for rest := busyPoll; ctx.Err() == nil; clock.Sleep(ctx, rest) {
		changing, err := s.refresh(ctx)
		if rest = min(2*rest, idlePoll); changing && err == nil {
			rest = busyPoll
		}
		s.mu.Lock()
		s.failure = err
		s.mu.Unlock()
	}
}

// close gives the disk the last changes.
func (s *store) close(ctx context.Context) error {
	unlock, err := s.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	s.keepOrWarn(true)
	return nil
}

// refresh brings the copy up to date, and reports whether there were changes.
func (s *store) refresh(ctx context.Context) (changing bool, err error) {
	unlock, err := s.lock(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	defer s.keepOrWarn(false)
	return s.refreshLocked(ctx)
}

func (s *store) refreshLocked(ctx context.Context) (changing bool, err error) {
	if s.disk.file != "" && !s.disk.recalled {
		if err := s.recall(ctx); err != nil {
			return false, fmt.Errorf("compare the schedules with those on the disk: %w", err)
		}
		s.disk.recalled = true
	}
	text, err := s.readList(ctx, s.existing)
	if err == nil && (!bytes.Equal(text, s.text) || len(s.own) > 0) {
		err = s.takeList(ctx, text)
	}
	if err == nil && len(s.awaited) == 0 && time.Since(s.counted) >= countEvery {
		err = s.count(ctx)
	}
	if err == nil && !s.disk.read {
		s.disk.read = true
		s.changed.Store(true) // the file may have schedules that are gone
	}
	if err != nil || len(s.awaited) == 0 {
		return false, err
	}
	began := time.Now()
	var done sync.Map
	err = each(ctx, slices.Collect(maps.Keys(s.awaited)), func(ctx context.Context, c change) error {
		e, err := s.read(ctx, c.Name)
		made := e == nil && c.Removes || e != nil && e.Revision >= c.At
		done.Store(c, err == nil && (made || began.After(s.awaited[c])))
		return err
	})
	maps.DeleteFunc(s.awaited, func(c change, _ time.Time) bool { is, _ := done.Load(c); return is == true })
	s.changed.Store(true)
	return true, err
}

// count finds the entries that have come or gone without the list, as in `cluster import`.
func (s *store) count(ctx context.Context) error {
	counting, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	size, err := s.existing.Size(counting)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) && !errors.Is(err, drivers.ErrUnsupported) {
		return err
	}
	s.mu.Lock()
	known := len(s.slots) + len(s.unreadable) + min(1, len(s.text))
	s.mu.Unlock()
	if size.Keys != known && size.Keys != s.keys {
		if err := s.readAll(ctx); err != nil {
			return err
		}
	}
	s.counted, s.keys = time.Now(), size.Keys
	return nil
}

// read brings the copy of one schedule up to date.
func (s *store) read(ctx context.Context, name string) (*entry, error) {
	e, err := readEntry(ctx, s.existing, name)
	if err != nil && !errors.Is(err, errUnreadable) {
		return nil, err
	}
	if s.take(name, e); err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.unreadable[name] = err
	}
	return e, nil
}

func each[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readsAtOnce)
	for i := 0; i < len(items) && ctx.Err() == nil; i++ {
		group.Go(func() error { return do(ctx, items[i]) })
	}
	stopped := ctx.Err()
	if err := group.Wait(); err != nil {
		return err
	}
	return stopped
}

func (s *store) readList(ctx context.Context, b drivers.Bucket) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	text, err := cas.Read(ctx, b, []byte(changesKey))
	if err == nil {
		err = stored.Check("key "+changesKey+" of bucket "+Bucket, text, format)
	}
	return text, err
}

// decodeList returns nothing for a damaged list, which then counts as a loss, and which the next change replaces.
func decodeList(text []byte) []change {
	var list changeList
	if json.Unmarshal(text, &list) != nil {
		return nil
	}
	return list.Changes
}

// takeList finds out from a new list what to read.
func (s *store) takeList(ctx context.Context, text []byte) error {
	list := decodeList(text)
	s.noteRemovals(list)
	lost := func(c change) bool { return isLost(list, c) }
	checked := len(s.own) // a repair adds a change, which can be lost too
	if lost(s.last) || slices.ContainsFunc(s.own, lost) {
		if err := s.repair(ctx, s.copies(), nil); err != nil {
			return fmt.Errorf("write back the schedules that the store has lost: %w", err)
		}
	}
	known := slices.Index(list, s.last)
	news := list[known+1:]
	repaired := slices.ContainsFunc(news, func(c change) bool { return c.Name == "" })
	if repaired && (known >= 0 || checked > 0) { // the host that has repaired may have missed a removal
		if err := s.removeAllAgain(ctx); err != nil {
			return err
		}
	}
	if known < 0 || repaired {
		if err := s.readAll(ctx); err != nil {
			return err
		}
	}
	for _, c := range news {
		if c.Name != "" && (known >= 0 || time.Since(time.UnixMicro(c.At)) < lateness) { // readAll has found the older ones
			s.awaited[c] = time.Now().Add(2 * storeBudget)
		}
	}
	s.own = s.own[checked:]
	s.changed.Store(true)
	if s.text, s.last = text, (change{}); len(list) > 0 {
		s.last = list[len(list)-1]
	}
	return nil
}

func (s *store) readAll(ctx context.Context) error {
	names := map[string]bool{}
	for _, e := range s.entries(func(*entry) bool { return true }) {
		names[e.parsed.Name] = true
	}
	for after, more := "", true; more; more = after != "" {
		listing, cancel := context.WithTimeout(ctx, storeBudget)
		keys, next, err := s.existing.ListKeys(listing, []byte(entryPrefix), after, 0)
		cancel()
		if err != nil && !errors.Is(err, drivers.ErrNotFound) {
			return err
		}
		for _, key := range keys {
			names[string(key[len(entryPrefix):])] = true
		}
		after = next
	}
	return each(ctx, slices.Collect(maps.Keys(names)), func(ctx context.Context, name string) error {
		_, err := s.read(ctx, name)
		return err
	})
}

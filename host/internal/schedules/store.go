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
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/internal/feature"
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

	// busy holds a token during a refresh or a change. It guards the next three fields.
	busy    chan struct{}
	text    []byte   // of the list
	seen    []change // the same, decoded
	awaited map[change]time.Time

	mu         sync.Mutex
	slots      map[string]*slot
	unreadable map[string]error
	failure    error // of the last poll
}

// slot is a schedule as this host knows it. A change makes a new slot.
type slot struct {
	*entry // which does not change
	// store.mu guards the rest.
	next     time.Time // when to look at the schedule; zero for never
	last     time.Time // the latest State.Last that this host has seen
	running  bool
	failures int // in a row
	failure  error
	search   *search
}

func newStore(log *slog.Logger, bucket, existing feature.Bucket) *store {
	return &store{log: log, bucket: bucket, existing: existing, busy: make(chan struct{}, 1), awaited: map[change]time.Time{},
		slots: map[string]*slot{}, unreadable: map[string]error{}}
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

// take makes an entry the host's copy. It is nil if the schedule is gone.
func (s *store) take(name string, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unreadable, name)
	if e == nil {
		delete(s.slots, name)
	} else if old := s.slots[name]; old == nil || old.Revision != e.Revision {
		s.slots[name] = &slot{entry: e, next: e.nextLook(time.Now()), last: e.State.Last}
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

// refresh brings the copy up to date, and reports whether there were changes.
func (s *store) refresh(ctx context.Context) (changing bool, err error) {
	unlock, err := s.lock(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	return s.refreshLocked(ctx)
}

func (s *store) refreshLocked(ctx context.Context) (changing bool, err error) {
	text, err := s.readList(ctx, s.existing)
	if err == nil && !bytes.Equal(text, s.text) {
		err = s.takeList(ctx, text)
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
	return true, err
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
	list, known := decodeList(text), -1
	if n := len(s.seen); n > 0 {
		known = slices.Index(list, s.seen[n-1])
		overtaken := len(list) == maxChanges && list[0].At > s.seen[n-1].At
		if known < 0 && !overtaken {
			if err := s.repair(ctx); err != nil {
				return fmt.Errorf("write back the schedules that the store has lost: %w", err)
			}
		}
	}
	news := list[known+1:]
	if known < 0 || slices.ContainsFunc(news, func(c change) bool { return c.Name == "" }) {
		if err := s.readAll(ctx); err != nil {
			return err
		}
	}
	for _, c := range news {
		if c.Name != "" && (known >= 0 || time.Since(time.UnixMicro(c.At)) < lateness) { // readAll has found the older ones
			s.awaited[c] = time.Now().Add(2 * storeBudget)
		}
	}
	s.text, s.seen = text, list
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

// announce adds a change to the list, and returns its time.
func (s *store) announce(ctx context.Context, c change) (at int64, err error) {
	err = cas.Retry(cas.Jitter(ctx), func() error {
		old, err := s.readList(ctx, s.bucket)
		if err != nil {
			return err
		}
		list := decodeList(old)
		if c.At = time.Now().UnixMicro(); len(list) > 0 {
			c.At = max(c.At, list[len(list)-1].At+1)
		}
		text, err := json.Marshal(changeList{append(list[max(0, len(list)+1-maxChanges):], c)})
		if err != nil {
			return err
		}
		return cas.Swap(ctx, s.bucket, []byte(changesKey), old, text, 0)
	})
	return c.At, err
}

// change replaces a schedule by the result of edit, which may be called several times. nil stands for no schedule. An entry that
// this host cannot read is an error, unless force is true.
func (s *store) change(ctx context.Context, name string, force bool, edit func(old *entry) (*entry, error)) (next *entry, err error) {
	unlock, err := s.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := s.refreshLocked(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeBudget)
	defer cancel()
	err = cas.Retry(cas.Jitter(ctx), func() error {
		old, err := readEntry(ctx, s.existing, name)
		if force && errors.Is(err, errUnreadable) {
			old, err = &entry{}, nil
		}
		if err == nil {
			next, err = edit(old)
		}
		if err != nil {
			return err
		}
		at, err := s.announce(ctx, change{Name: name, Removes: next == nil})
		switch {
		case err != nil:
			return err
		case next == nil:
			return s.bucket.Delete(ctx, keyOf(name))
		}
		next.Revision = at
		return next.write(ctx, s.bucket)
	})
	if err == nil {
		s.take(name, next)
	}
	return next, err
}

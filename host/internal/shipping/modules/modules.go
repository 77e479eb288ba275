// Package modules writes modules to the store, and deletes the pieces that no version needs any more.
//
// Modules share pieces, so a host must not delete a piece that another host has just found and means to use. A host therefore
// announces each change in the list of loose ends, and then waits while the key "collecting" exists. A host that collects
// creates that key, and then gives up if the list has a change that is under way. One of the two always sees the other.
package modules

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/internal/shipping/pieces"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
)

// BucketName is the name of the bucket of the pieces.
const BucketName = "guesthand.modules"

const (
	looseKey      = "loose"
	collectingKey = "collecting"
	// changeBudget is how long a change may take. It counts as under way for twice as long, because clocks differ.
	changeBudget = 5 * time.Minute
	// collectBudget is how long a host deletes at a time. The key "collecting" lives for three times as long.
	collectBudget = 4 * time.Second
	// endBudget is how long a host tries to announce that it is done.
	endBudget = 5 * time.Second
	// maxLoose bounds the list. If nothing is collected for so many changes, the pieces of the oldest stay in the store.
	maxLoose = 1000
)

// Store is the modules of all hosts. Its methods may be called concurrently.
type Store struct {
	// Pieces has the bucket BucketName as its field Shared.
	Pieces pieces.Source
	// Board has the list of loose ends. It is another bucket, so that pieces can be deleted when theirs is full.
	Board cas.ReadBucket
	// Needed returns the ids of all versions in the store's current records.
	Needed func(context.Context) (ids []string, err error)
}

// looseEnd has the ids whose pieces a change may have left behind.
type looseEnd struct {
	Change string    `json:"change"`
	IDs    []string  `json:"ids"`
	Until  time.Time `json:"until,omitzero"` // until when the change may be under way; zero if it has ended
}

// Change calls change, which may put pieces into the store, and then changes a record. ids has all that change may add or drop.
func (s *Store) Change(ctx context.Context, ids []string, change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeBudget)
	defer cancel()
	own := looseEnd{Change: rand.Text(), IDs: ids, Until: time.Now().Add(2 * changeBudget)}
	err := s.edit(ctx, func(all []looseEnd) []looseEnd { return append(all[max(0, len(all)-maxLoose+1):], own) })
	if err == nil {
		err = s.awaitCollector(ctx)
	}
	if err == nil {
		err = change(ctx)
	}
	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), endBudget)
	defer cancel()
	// If this fails, the change counts as under way for some more minutes, which only delays the collection.
	_ = s.edit(ctx, func(all []looseEnd) []looseEnd {
		for i := range all {
			if all[i].Change == own.Change {
				all[i].Until = time.Time{}
			}
		}
		return all
	})
	return err
}

func (s *Store) awaitCollector(ctx context.Context) error {
	for {
		_, err := s.Board.Get(ctx, []byte(collectingKey))
		if errors.Is(err, drivers.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		clock.Sleep(ctx, 20*time.Millisecond)
	}
}

func (s *Store) read(ctx context.Context) (all []looseEnd, text []byte, err error) {
	text, err = cas.Read(ctx, s.Board, []byte(looseKey))
	if err == nil {
		err = stored.Check("key "+looseKey+" of the deployed handlers", text, record.Format)
	}
	if json.Unmarshal(text, &all) != nil { // a damaged list only leaves pieces behind
		all = nil
	}
	return all, text, err
}

func (s *Store) edit(ctx context.Context, edit func([]looseEnd) []looseEnd) error {
	return cas.Retry(cas.Jitter(ctx), func() error {
		all, old, err := s.read(ctx)
		if err != nil {
			return err
		}
		text, err := json.Marshal(edit(all))
		if err != nil {
			return err
		}
		return cas.Swap(ctx, s.Board, []byte(looseKey), old, text, 0)
	})
}

// ErrBusy means that a change or another collection is under way, so nothing was deleted.
var ErrBusy = errors.New("another host is changing the modules")

func underWay(e looseEnd) bool { return time.Now().Before(e.Until) }

// Collect deletes the pieces that changes have left behind.
func (s *Store) Collect(ctx context.Context) error {
	all, _, err := s.read(ctx)
	switch {
	case err != nil || len(all) == 0:
		return err
	case slices.ContainsFunc(all, underWay):
		return ErrBusy
	}
	unneeded, err := s.unneeded(ctx, all) // also copies the lists to this host, so that the lock is held only briefly
	if err != nil {
		return err
	}
	if len(unneeded) > 0 {
		if all, err = s.deleteLocked(ctx); err != nil {
			return err
		}
	}
	return s.edit(ctx, func(now []looseEnd) []looseEnd {
		return slices.DeleteFunc(now, func(e looseEnd) bool {
			return slices.ContainsFunc(all, func(done looseEnd) bool { return done.Change == e.Change })
		})
	})
}

// deleteLocked deletes pieces while no change can begin. It returns the loose ends that it has dealt with.
func (s *Store) deleteLocked(ctx context.Context) (all []looseEnd, err error) {
	ctx, cancel := context.WithTimeout(ctx, collectBudget)
	defer cancel()
	if err := s.Board.Create(ctx, []byte(collectingKey), []byte("1"), 3*collectBudget); errors.Is(err, drivers.ErrExists) {
		return nil, ErrBusy
	} else if err != nil {
		return nil, err
	}
	if all, _, err = s.read(ctx); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(all, underWay) {
		return nil, errors.Join(ErrBusy, s.Board.Delete(ctx, []byte(collectingKey)))
	}
	// After an error the key stays until it expires, because a request to delete may still be on its way.
	keys, err := s.unneeded(ctx, all)
	if err != nil {
		return nil, err
	}
	var lists []string // these go last, because they lead to the other pieces
	for _, id := range idsIn(all) {
		if keys[id] {
			lists = append(lists, id)
			delete(keys, id)
		}
	}
	for _, some := range [][]string{slices.Collect(maps.Keys(keys)), lists} {
		if err := s.delete(ctx, some); err != nil {
			return nil, fmt.Errorf("delete the pieces of old modules: %w", err)
		}
	}
	return all, s.Board.Delete(ctx, []byte(collectingKey))
}

func idsIn(all []looseEnd) (ids []string) {
	for _, e := range all {
		ids = append(ids, slices.DeleteFunc(slices.Clone(e.IDs), func(id string) bool { return !pieces.ValidID(id) })...)
	}
	return ids
}

// unneeded returns the keys of the loose ends that no version has.
func (s *Store) unneeded(ctx context.Context, all []looseEnd) (map[string]bool, error) {
	needed, err := s.Needed(ctx)
	if err != nil {
		return nil, err
	}
	slices.Sort(needed)
	loose := slices.DeleteFunc(idsIn(all), func(id string) bool {
		_, found := slices.BinarySearch(needed, id)
		return found
	})
	if len(loose) == 0 {
		return nil, nil
	}
	keys, err := s.Pieces.Keys(ctx, loose)
	if err != nil {
		return nil, err
	}
	used, err := s.Pieces.Keys(ctx, needed)
	maps.DeleteFunc(keys, func(key string, _ bool) bool { return used[key] })
	return keys, err
}

func (s *Store) delete(ctx context.Context, keys []string) error {
	deletes, ctx := errgroup.WithContext(ctx)
	deletes.SetLimit(16)
	for _, key := range keys {
		deletes.Go(func() error {
			if err := s.Pieces.Shared.Delete(ctx, []byte(key)); !errors.Is(err, drivers.ErrNotFound) {
				return err
			}
			return nil
		})
	}
	return deletes.Wait()
}

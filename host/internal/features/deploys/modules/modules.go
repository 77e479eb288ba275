// Package modules writes modules to the store, and deletes the pieces that no version needs any more.
//
// Modules share pieces, so a host must not delete a piece that another host has just found and means to use. A host therefore
// announces each change in the list of loose ends, and then waits while the key "collecting" exists. A host that collects
// creates that key, and then gives up if the list has changed. One of the two always sees the other.
package modules

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// BucketName is the name of the bucket of the pieces.
const BucketName = "guesthand.modules"

const (
	looseKey      = "loose"
	collectingKey = "collecting"
	// changeBudget is how long a change may take. It counts as under way for twice as long, because clocks differ.
	changeBudget = 5 * time.Minute
	// A host deletes collectAtOnce pieces at a time, within collectBudget. The key "collecting" lives for collectingLife.
	collectAtOnce  = 128
	collectBudget  = 4 * time.Second
	collectingLife = 3 * collectBudget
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
	Keys  seal.Keys
	// Needed returns the ids of all versions in the store's current records.
	Needed func(context.Context) (ids []string, err error)

	unannounced sync.Map // has the changes of this host that have ended, although the list does not say so
}

// looseEnd has the ids whose pieces a change may have left behind.
type looseEnd struct {
	Change string `json:"change"`
	// IDs is sealed, because a collector copies the list of pieces of each id to its disk and into its memory.
	IDs   seal.Sealed `json:"ids"`
	Until time.Time   `json:"until,omitzero"` // until when the change may be under way; zero if it has ended
}

const idsName = "the ids of a loose end"

// Change calls change, which may put pieces into the store, and then changes a record. ids has all that change may add or drop.
func (s *Store) Change(ctx context.Context, ids []string, change func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeBudget)
	defer cancel()
	sealed, err := s.Keys[0].Seal(idsName, ids)
	if err != nil {
		return err
	}
	own := looseEnd{Change: rand.Text(), IDs: sealed, Until: time.Now().Add(2 * changeBudget)}
	err = s.edit(ctx, func(all []looseEnd) []looseEnd { return append(all[max(0, len(all)-maxLoose+1):], own) })
	if err == nil {
		err = s.awaitCollector(ctx)
	}
	if err == nil {
		err = change(ctx)
	}
	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), endBudget)
	defer cancel()
	unsaid := s.edit(ctx, func(all []looseEnd) []looseEnd {
		for i := range all {
			if all[i].Change == own.Change {
				all[i].Until = time.Time{}
			}
		}
		return all
	})
	if unsaid != nil { // the change's own pieces may have filled the disk, so their collection must not wait until it expires
		s.unannounced.Store(own.Change, true)
		time.AfterFunc(time.Until(own.Until), func() { s.unannounced.Delete(own.Change) })
	}
	return err
}

// awaitCollector waits for a collector that has not seen the caller's change. A key that outlives collectingLife is not that collector's.
func (s *Store) awaitCollector(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < collectingLife; {
		_, err := s.Board.Get(ctx, []byte(collectingKey))
		if errors.Is(err, drivers.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		clock.Sleep(ctx, 20*time.Millisecond)
	}
	return nil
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
		return cas.SwapJSON(ctx, s.Board, []byte(looseKey), old, edit(all), 0)
	})
}

// Rekey seals the list of loose ends with the key that writes. It needs only Board and Keys.
func (s *Store) Rekey(ctx context.Context) error {
	reseal := func(all []looseEnd) (changed bool) {
		for i, e := range all {
			var old bool
			all[i].IDs, old = s.Keys.Reseal(idsName, e.IDs)
			changed = changed || old
		}
		return changed
	}
	if all, _, err := s.read(ctx); err != nil || !reseal(all) {
		return err
	}
	return s.edit(ctx, func(all []looseEnd) []looseEnd { reseal(all); return all })
}

// ErrBusy means that a change or another collection is under way, so pieces are left.
var ErrBusy = errors.New("another host is changing the modules")

func (s *Store) underWay(e looseEnd) bool {
	_, ended := s.unannounced.Load(e.Change)
	return !ended && time.Now().Before(e.Until)
}

// Collect deletes the pieces that changes have left behind.
func (s *Store) Collect(ctx context.Context) error {
	all, text, err := s.read(ctx)
	switch {
	case err != nil || len(all) == 0:
		return err
	case slices.ContainsFunc(all, s.underWay):
		return ErrBusy
	}
	parts, lists, err := s.unneeded(ctx, all)
	if err != nil {
		return err
	}
	for _, keys := range [][]string{parts, lists} { // the lists go last, because they lead to the other pieces
		for some := range slices.Chunk(keys, collectAtOnce) {
			if err := s.deleteLocked(ctx, text, some); err != nil {
				return err
			}
		}
	}
	return s.edit(ctx, func(now []looseEnd) []looseEnd {
		return slices.DeleteFunc(now, func(e looseEnd) bool {
			return slices.ContainsFunc(all, func(done looseEnd) bool { return done.Change == e.Change })
		})
	})
}

// deleteLocked deletes pieces while no change can begin, unless the list of loose ends is no longer as it was read.
func (s *Store) deleteLocked(ctx context.Context, read []byte, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, collectBudget)
	defer cancel()
	if err := s.Board.Create(ctx, []byte(collectingKey), []byte("1"), collectingLife); errors.Is(err, drivers.ErrExists) {
		return ErrBusy
	} else if err != nil {
		return err
	}
	_, now, err := s.read(ctx)
	if err != nil {
		return err
	}
	if !bytes.Equal(now, read) {
		return errors.Join(ErrBusy, s.Board.Delete(ctx, []byte(collectingKey)))
	}
	// After an error the key stays until it expires, because a request to delete may still be on its way.
	if err := s.delete(ctx, keys); err != nil {
		return fmt.Errorf("delete the pieces of old modules: %w", err)
	}
	return s.Board.Delete(ctx, []byte(collectingKey))
}

// unneeded returns the keys of the loose ends that no version has: those of the contents' parts, and those of their lists.
func (s *Store) unneeded(ctx context.Context, all []looseEnd) (parts, lists []string, err error) {
	needed, err := s.Needed(ctx)
	if err != nil {
		return nil, nil, err
	}
	loose := map[string]bool{}
	for _, e := range all {
		var ids []string
		if s.Keys.Open(idsName, e.IDs, &ids) != nil { // that only leaves pieces behind
			continue
		}
		for _, id := range ids {
			loose[id] = true
		}
	}
	for _, id := range needed {
		delete(loose, id)
	}
	if len(loose) == 0 {
		return nil, nil, nil
	}
	keys, err := s.Pieces.Keys(ctx, slices.Collect(maps.Keys(loose)))
	if err != nil {
		return nil, nil, err
	}
	used, err := s.Pieces.Keys(ctx, needed)
	if err != nil {
		return nil, nil, err
	}
	for key := range keys {
		switch {
		case used[key]:
		case loose[key]:
			lists = append(lists, key)
		default:
			parts = append(parts, key)
		}
	}
	return parts, lists, nil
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

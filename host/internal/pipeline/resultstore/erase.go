package resultstore

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Erasure selects ends and labels. Keys are digests, so an erasure reads all entries.
type Erasure struct {
	End func(*ledger.Row) bool
	// Label also learns whether the label's message has an end that is erased.
	Label func(l Label, ended bool) bool
	// DryRun only counts the ends.
	DryRun bool
	// StoreOf returns the store that gets an erasedEnd for each erased message of a queue. It and its result may be nil.
	StoreOf func(queue string) *Store
}

// erasedEnd stands in for the end of an erased message, so that its sender stops waiting. Only its key, which is a digest, tells
// whose it is.
func erasedEnd(r Ref, late bool) End {
	return End{Ref: r, Erased: true, Late: late, Row: ledger.Row{Outcome: string(abi.Cancelled), Code: -1, Settlement: ledger.Acked,
		Error: "its customer was erased", Finished: time.Now()}}
}

// leaveEnds stores the stand-ins of erased messages under the keys of their ends.
func (e Erasure) leaveEnds(ends map[key]End) {
	entries := map[*Store][]entry{}
	for k, end := range ends {
		if s := e.StoreOf(end.Ref.Queue); s != nil {
			entries[s] = s.appendHead(entries[s], k, head{End: end}, nil)
		}
	}
	for s, some := range entries {
		for step := range slices.Chunk(some, copyStep) {
			s.put(&s.usual, step)
		}
		s.waiters.wakeAll()
	}
}

// place is the file or a bucket.
type place interface {
	each(ctx context.Context, visit func(key, []byte)) error
	erase(ctx context.Context, keys []key) error
}

// Erase deletes the selected entries of the file, and returns the number of ends. It deletes a damaged file, as a write would. With
// a store, no write may come for months, and the host hands nothing to the history until the erasure has worked.
func (f *File) Erase(ctx context.Context, e Erasure) (int, error) {
	n, err := e.in(ctx, f)
	if !damaged(err) {
		return n, err
	}
	if e.DryRun {
		return n, nil
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	return n, f.discard()
}

// EraseShared is File.Erase for the bucket, if the store has one.
func (s *Store) EraseShared(ctx context.Context, e Erasure) (int, error) {
	if s.shared == nil {
		return 0, nil
	}
	return e.in(ctx, s.shared)
}

// maxParts bounds the parts of one result. A part has any bytes that a handler chooses, so it can look like an end.
const maxParts = 1 << 13

func (e Erasure) in(ctx context.Context, p place) (ends int, err error) {
	var parts, heads, labels []key
	ended := map[[2]string]bool{} // by job and id
	standIns := map[key]End{}
	err = p.each(ctx, func(k key, value []byte) {
		var h head
		text, _, _ := bytes.Cut(value, []byte("\n"))
		if json.Unmarshal(text, &h) != nil || !e.End(&h.Row) {
			return
		}
		heads = append(heads, k)
		if !h.Early {
			ends++
			standIns[k] = erasedEnd(Ref{Queue: h.Row.Queue}, true)
		}
		ended[[2]string{cmp.Or(h.Row.Name, h.Row.Job), h.Row.ID}] = true
		for i := range min(h.Count, maxParts) {
			parts = append(parts, h.Parts.key(i))
		}
	})
	if err != nil || e.DryRun {
		return ends, err
	}
	err = p.each(ctx, func(k key, value []byte) {
		var l Label
		if json.Unmarshal(value, &l) == nil && !l.Sent.IsZero() && e.Label(l, ended[[2]string{l.Job, l.ID}]) {
			labels = append(labels, k)
			if l.Queue = l.In; l.In != "" && !standIns[l.key()].Erased {
				standIns[l.key()] = erasedEnd(l.Ref, false)
			}
		}
	})
	// After a crash, only the ends lead to the other entries, so they come last.
	if keys := slices.Concat(parts, labels, heads); err == nil && len(keys) > 0 {
		err = p.erase(ctx, keys)
	}
	if err == nil && e.StoreOf != nil {
		e.leaveEnds(standIns)
	}
	return ends, err
}

func (f *File) each(ctx context.Context, visit func(key, []byte)) error {
	db, err := f.open(ctx, false)
	if db == nil {
		return err
	}
	rows, err := db.QueryContext(ctx, "SELECT key, value FROM entries")
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var k key
		var name, value sql.RawBytes
		if err := rows.Scan(&name, &value); err != nil {
			return err
		}
		copy(k[:], name)
		visit(k, value)
	}
	return rows.Err()
}

// maxRebuilt is the size up to which an erasure writes the whole file again, in bytes. Writers wait for that.
const maxRebuilt = 64 << 20

// erase also overwrites the entries' bytes in the file, and empties its write-ahead log.
func (f *File) erase(ctx context.Context, keys []key) error {
	db, err := f.open(ctx, false)
	if db == nil {
		return err
	}
	for step := range slices.Chunk(keys, copyStep) {
		err := change(ctx, db, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "PRAGMA secure_delete = 1")
			for i := 0; i < len(step) && err == nil; i++ {
				_, err = tx.ExecContext(ctx, "DELETE FROM entries WHERE key = ?", step[i][:])
			}
			_, resetErr := tx.ExecContext(ctx, "PRAGMA secure_delete = 0")
			return errors.Join(err, resetErr)
		})
		if err != nil {
			return err
		}
	}
	size, err := f.Size(ctx)
	if err == nil && size.Bytes <= maxRebuilt { // the gaps of pages have copies of entries that SQLite has moved
		_, err = db.ExecContext(ctx, "VACUUM")
	}
	if err == nil {
		_, err = db.ExecContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)")
	}
	return err
}

func (b *shared) each(ctx context.Context, visit func(key, []byte)) error {
	lister, ok := b.existing.(drivers.KeyLister)
	if !ok {
		return drivers.ErrUnsupported
	}
	for after, more := "", true; more; more = after != "" {
		names, next, err := lister.ListKeys(ctx, nil, after, stepEntries)
		if errors.Is(err, drivers.ErrNotFound) { // no result was ever kept
			return nil
		}
		var values [][]byte
		if err == nil && len(names) > 0 {
			values, err = b.readMany(ctx, names)
		}
		if err != nil {
			return err
		}
		for i, name := range names {
			if k, err := hex.DecodeString(string(name)); err == nil && len(k) == len(key{}) { // the log has other keys
				visit(key(k), values[i])
			}
		}
		after = next
	}
	return nil
}

func (b *shared) erase(ctx context.Context, keys []key) error {
	for step := range slices.Chunk(keys, stepEntries) {
		deletes := make([]drivers.BucketWrite, len(step))
		for i, k := range step {
			deletes[i] = drivers.BucketWrite{Key: k.inBucket(), Delete: true}
		}
		if err := cmp.Or(b.write(ctx, deletes)...); err != nil {
			return err
		}
	}
	return nil
}

// HoldUntil makes the host copy no entry of its file to the store until erased is closed. Call it before Run.
func (s *Store) HoldUntil(erased <-chan struct{}) { s.erased = erased }

func (s *Store) awaitErasures(ctx context.Context) {
	if s.erased != nil {
		select {
		case <-s.erased:
		case <-ctx.Done():
		}
	}
}

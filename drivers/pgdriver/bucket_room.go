package pgdriver

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// A server does not tell how much of its disk is free, so a bucket with drivers.BucketOptions.LeaveRoom can fill the disk.
// Its owner then deletes values. But their pages stay in the table until a vacuum, which autovacuum may begin only minutes
// later. So the maintenance vacuums the table itself.

const (
	// shrinkAfterFull is for how long after a full disk deletions lead to a vacuum.
	shrinkAfterFull = 15 * time.Minute
	// shrinkRounds is how many rounds of maintenance vacuum. During an open transaction, a vacuum may not free the pages.
	shrinkRounds = 3
)

// shrinker says when the table of values needs a vacuum.
type shrinker struct {
	full   atomic.Int64 // when a bucket with LeaveRoom last found the disk full, Unix ns
	rounds atomic.Int32 // how many vacuums are due
}

// writeRow is row for a statement that stores values.
func (b *bucket) writeRow(ctx context.Context, sql string, args []any, into ...any) error {
	if b.o.LeaveRoom {
		ctx = context.WithValue(ctx, newWork{}, true)
	}
	err := b.row(ctx, sql, args, into...)
	switch {
	case sqlstate(err) != diskFull:
		return err
	case b.o.LeaveRoom:
		b.d.shrinker.full.Store(time.Now().UnixNano())
		return fmt.Errorf("%w: the database's disk is full: %w", drivers.ErrQuota, err)
	}
	return fmt.Errorf("%w: %w", drivers.ErrFull, err)
}

// noteDeletion asks for a vacuum if the bucket has recently filled the disk.
func (b *bucket) noteDeletion() {
	s := &b.d.shrinker
	if b.o.LeaveRoom && time.Since(time.Unix(0, s.full.Load())) < shrinkAfterFull {
		s.rounds.Store(shrinkRounds)
		b.d.maintainNow()
	}
}

// shrink returns the pages of deleted values to the disk, if that is due.
func (d *Driver) shrink(ctx context.Context) error {
	if d.shrinker.rounds.Load() == 0 {
		return nil
	}
	d.shrinker.rounds.Add(-1)
	_, err := d.exec(ctx, d.sql.kvVacuum)
	return err
}

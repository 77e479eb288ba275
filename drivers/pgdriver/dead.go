package pgdriver

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/deadlog"
	"github.com/guesthand/guesthand/drivers/internal/queues"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

const (
	// maxSameID is how many dead letters with the same message id GetDead returns.
	maxSameID = 1000
	// deadPage is how many dead letters one statement returns.
	deadPage = 64
)

// deadLetters reads and removes the dead letters of a queue, and keeps them within their limits.
type deadLetters struct {
	*scope
	deadLog deadlog.Log
	buried  atomic.Bool // there are new dead letters: the maintenance must apply DeadMax and DeadKeep
	// bounding has room for one value, and holds it while boundDead runs.
	bounding chan struct{}
}

// boundDead deletes one step of dead letters beyond DeadMax and DeadKeep, and asks for another round if there may be
// more. Rejected messages have the same limits.
func (dl *deadLetters) boundDead(ctx context.Context) error {
	dl.bounding <- struct{}{}
	defer func() { <-dl.bounding }()
	if dl.closing.Load() {
		return nil
	}
	var dropped, expired int64
	// Close may give up waiting for this step, so a step that ends while the queue closes logs at once.
	defer func() { dl.deadLog.Report(dl.log, dl.o.DeadMax, dropped, expired, dl.closing.Load()) }()
	for _, state := range []string{"dead", "rejected"} {
		if dl.o.DeadMax > 0 {
			n, err := dl.d.exec(ctx, dl.d.sql.boundMax, dl.name, state, dl.o.DeadMax, cleanStep)
			if err != nil {
				return err
			}
			dropped += n
		}
		if dl.o.DeadKeep > 0 {
			n, err := dl.d.exec(ctx, dl.d.sql.boundKeep, dl.name, state, dl.o.DeadKeep.Microseconds(), cleanStep)
			if err != nil {
				return err
			}
			expired += n
		}
	}
	if dropped+expired >= cleanStep/2 { // a few letters of a step may be younger than their neighbours
		dl.buried.Store(true)
		dl.d.maintainNow()
	}
	return nil
}

// logDropped logs the dropped letters that were not logged yet. It waits for a running step of boundDead: the driver is about to
// cancel that statement, and the server may have deleted the letters already.
func (dl *deadLetters) logDropped(ctx context.Context) {
	select {
	case dl.bounding <- struct{}{}:
		<-dl.bounding
	case <-ctx.Done():
	}
	dl.deadLog.Report(dl.log, dl.o.DeadMax, 0, 0, true)
}

// readDead runs a statement that returns dead letters.
func (dl *deadLetters) readDead(ctx context.Context, what, sql string, args ...any) ([]drivers.DeadLetter, error) {
	if dl.closing.Load() {
		return nil, drivers.ErrClosed
	}
	var found []drivers.DeadLetter
	err := dl.d.each(ctx, sql, append([]any{dl.name}, args...), func(rows pgx.Rows) error {
		l, err := dl.scanDead(rows)
		found = append(found, l)
		return err
	})
	if err != nil {
		return nil, dl.d.wrap(what, err)
	}
	return found, nil
}

// scanDead reads a row with the columns of letter. It leaves out headers and errors that cannot be decoded, because
// the payload and the reason are still useful.
func (dl *deadLetters) scanDead(rows pgx.Rows) (drivers.DeadLetter, error) {
	var l drivers.DeadLetter
	var entry int64
	var headers string
	var errs *string
	var c [6]int32
	err := rows.Scan(&entry, &l.ID, &l.Job, &l.Payload, &headers, (*moment)(&l.Enqueued), (*moment)(&l.Died),
		&c[0], &c[1], &c[2], &c[3], &c[4], &c[5], &errs, &l.Reason, &l.Outcome, &l.Cause, &l.Digest, &l.Worker)
	if err != nil {
		return l, err
	}
	l.Entry, l.Queue, l.Tally = records.Entry(entry), dl.o.Name, tallyOf(c)
	if l.Headers, err = records.DecodeHeaders(headers); err != nil {
		dl.log.Debug("could not decode a dead letter's headers", slog.String("entry", l.Entry), slog.Any("error", err))
	}
	if l.Errors, err = decodeErrors(errs); err != nil {
		dl.log.Debug("could not decode a dead letter's errors", slog.String("entry", l.Entry), slog.Any("error", err))
	}
	if l.Job != "" {
		l.Headers.Set(abi.HeaderJob, l.Job)
	}
	l.Headers.Set(abi.HeaderID, l.ID)
	l.Replays = l.Headers.Count(abi.HeaderReplays)
	for name := range l.Headers {
		if strings.HasPrefix(strings.ToLower(name), "guesthand-death-") {
			delete(l.Headers, name)
		}
	}
	return l, nil
}

// ListDead implements drivers.DeadLetters.
func (q *queue) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	from := int64(-1)
	if after != "" {
		n, err := records.EntryNumber(records.LongEntry(after))
		if err != nil {
			return nil, err
		}
		from = n
	}
	var all []drivers.DeadLetter
	for room := queues.DeadPageBytes(q.o); limit > 0 && room > 0; {
		page, err := q.dead.readDead(ctx, "dead letters of "+q.o.Name, q.d.sql.listDead, from, min(limit, deadPage), room)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			break
		}
		all = append(all, page...)
		limit -= len(page)
		for _, l := range page {
			room -= l.Size()
		}
		if from, err = records.EntryNumber(page[len(page)-1].Entry); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// GetDead implements drivers.DeadLetters.
func (q *queue) GetDead(ctx context.Context, entryOrID string) ([]drivers.DeadLetter, error) {
	what := fmt.Sprintf("dead letter %q", entryOrID)
	if n, err := records.EntryNumber(entryOrID); err == nil {
		if ls, err := q.dead.readDead(ctx, what, q.d.sql.getDead, n); err != nil || len(ls) > 0 {
			return ls, err
		}
	}
	if !isText(entryOrID) {
		return nil, fmt.Errorf("%s: %w", what, drivers.ErrNotFound)
	}
	ls, err := q.dead.readDead(ctx, what, q.d.sql.getDeadID, entryOrID, maxSameID)
	if err == nil && len(ls) == 0 {
		err = fmt.Errorf("%s: %w", what, drivers.ErrNotFound)
	}
	return ls, err
}

// ReplayDead implements drivers.DeadLetters.
func (q *queue) ReplayDead(ctx context.Context, entry string) error {
	entry, err := records.EntryToRemove(ctx, q, entry)
	if err != nil {
		return err
	}
	n, err := records.EntryNumber(entry)
	if err != nil {
		return err
	}
	ls, err := q.dead.readDead(ctx, fmt.Sprintf("replay %q", entry), q.d.sql.getDead, n)
	if err != nil {
		return err
	}
	if len(ls) == 0 {
		return fmt.Errorf("dead letter %q: %w", entry, drivers.ErrNotFound)
	}
	l := ls[0]
	h := l.Headers.Clone()
	h.Del(abi.HeaderNotBefore)
	prior := l.Tally.Replayed().Prior
	h.Set(abi.HeaderFirstEnqueued, records.FirstEnqueued(l))
	h.Set(abi.HeaderReplays, strconv.Itoa(l.Replays+1))
	h.Set(abi.HeaderPrior, strconv.Itoa(prior))
	headers, err := encodeHeaders(h)
	if err != nil {
		return fmt.Errorf("replay %q: %w", entry, err)
	}
	ifNumbered := drivers.Header{} // only the statement knows whether the id is the number of the message's row
	records.SetNumberedAt(ifNumbered, l.Enqueued)
	more, err := encodeHeaders(ifNumbered)
	if err != nil {
		return fmt.Errorf("replay %q: %w", entry, err)
	}
	err = q.dead.onDead(ctx, "replay", entry, q.d.sql.replay, n, headers, prior, more)
	if err == nil {
		q.d.wakeLocal(q.name)
		q.d.announce(q.name)
	}
	return err
}

// DropDead implements drivers.DeadLetters.
func (q *queue) DropDead(ctx context.Context, entry string) error {
	entry, err := records.EntryToRemove(ctx, q, entry)
	if err != nil {
		return err
	}
	n, err := records.EntryNumber(entry)
	if err != nil {
		return err
	}
	return q.dead.onDead(ctx, "drop", entry, q.d.sql.drop, n)
}

// onDead runs a statement that removes one dead letter.
func (dl *deadLetters) onDead(ctx context.Context, what, entry, sql string, args ...any) error {
	if dl.closing.Load() {
		return drivers.ErrClosed
	}
	n, err := dl.d.exec(ctx, sql, append([]any{dl.name}, args...)...)
	what = fmt.Sprintf("%s dead letter %q", what, entry)
	if err == nil && n == 0 {
		return fmt.Errorf("%s: %w", what, drivers.ErrNotFound)
	}
	return dl.d.wrap(what, err)
}

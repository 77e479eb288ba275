package pgdriver

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// inboxPoll is how often an inbox looks for answers without notifications.
const inboxPoll = 200 * time.Millisecond

// inbox implements drivers.Inbox. Its answers are the rows of the table replies with its address.
type inbox struct {
	d       *Driver
	address string
	wake    chan struct{}
	closed  chan struct{}
	once    sync.Once
}

var _ drivers.Inboxes = (*Driver)(nil)

// OpenInbox implements drivers.Inboxes. The schema does not have to exist yet: a queue creates it before it answers.
func (d *Driver) OpenInbox(ctx context.Context) (drivers.Inbox, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	i := &inbox{d: d, address: "inbox-" + uuid.NewString(), wake: make(chan struct{}, 1), closed: make(chan struct{})}
	if !d.queues.Do(func() { d.hints.listenReplies(i) }) {
		return nil, drivers.ErrClosed
	}
	return i, nil
}

// Address implements drivers.Inbox.
func (i *inbox) Address() string { return i.address }

// Next implements drivers.Inbox.
func (i *inbox) Next(ctx context.Context) (a drivers.Answer, err error) {
	for failures := 0; ; {
		if err := i.ended(ctx); err != nil {
			return a, err
		}
		a, found, err := i.take(ctx)
		wait := pollEvery
		if !i.d.notified() {
			wait = inboxPoll
		}
		switch {
		case found:
			return a, nil
		case err == nil || noTable(err):
			failures = 0
		case hopeless(err):
			return a, i.d.wrap("inbox", err)
		default:
			wait = connect.Backoff(failures)
			failures++
		}
		i.sleep(ctx, wait)
	}
}

// ended returns an error if the inbox, the driver or ctx has ended.
func (i *inbox) ended(ctx context.Context) error {
	select {
	case <-i.closed:
		return drivers.ErrClosed
	case <-i.d.done:
		return drivers.ErrClosed
	default:
		return ctx.Err()
	}
}

// signal makes a waiting Next look for answers.
func (i *inbox) signal() { chans.Ring(i.wake) }

func (i *inbox) sleep(ctx context.Context, wait time.Duration) {
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
	case <-i.wake:
	case <-i.closed:
	case <-i.d.done:
	case <-ctx.Done():
	}
}

// take reads the oldest answer and then deletes it. If deleting fails the answer may be read twice, but it is never
// lost.
func (i *inbox) take(ctx context.Context) (a drivers.Answer, found bool, err error) {
	var entry int64
	err = i.d.row(ctx, i.d.sql.nextReply, []any{i.address}, &entry, &a.ID, &a.Outcome, &a.Payload)
	if errors.Is(err, pgx.ErrNoRows) {
		return a, false, nil
	}
	if err != nil {
		return a, false, err
	}
	n, err := i.d.exec(context.WithoutCancel(ctx), i.d.sql.takeReply, entry)
	return a, n > 0 || err != nil, nil // 0: another call of Next took it
}

// noTable reports whether the schema or the table does not exist.
func noTable(err error) bool {
	code := sqlstate(err)
	return code == "42P01" || code == "3F000"
}

// Close implements drivers.Inbox. It deletes answers that were not read.
func (i *inbox) Close() error {
	i.once.Do(func() {
		close(i.closed)
		i.d.hints.forget(i)
		if _, err := i.d.exec(context.Background(), i.d.sql.dropReplies, i.address); err != nil {
			i.d.log.Debug("could not delete the answers of a closed inbox, they will expire", slog.Any("error", err))
		}
	})
	return nil
}

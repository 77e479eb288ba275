package redisdriver

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// inbox implements drivers.Inbox with the list that answers are pushed to. It uses a connection for
// as long as it is open.
type inbox struct {
	d       *Driver
	key     string
	arrived chan arrival
	closed  chan struct{}
	once    sync.Once
}

// arrival is an answer, or an error that waiting does not solve.
type arrival struct {
	answer drivers.Answer
	err    error
}

// OpenInbox implements drivers.Inboxes.
func (d *Driver) OpenInbox(ctx context.Context) (drivers.Inbox, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	i := &inbox{d: d, key: replyPrefix + uuid.NewString(), arrived: make(chan arrival), closed: make(chan struct{})}
	if !d.queues.Do(func() { d.watching.Go(i.watch) }) {
		return nil, drivers.ErrClosed
	}
	return i, nil
}

// Address implements drivers.Inbox.
func (i *inbox) Address() string { return i.key }

// Next implements drivers.Inbox.
func (i *inbox) Next(ctx context.Context) (drivers.Answer, error) {
	select {
	case a := <-i.arrived:
		return a.answer, a.err
	case <-i.closed:
	case <-i.d.done:
	case <-ctx.Done():
		return drivers.Answer{}, ctx.Err()
	}
	return drivers.Answer{}, drivers.ErrClosed
}

// watch passes on the answers, oldest first.
func (i *inbox) watch() {
	troubles := 0
	for i.open() {
		b, err := i.peek()
		if err != nil {
			if hopeless(err) && !i.hand(arrival{err: i.d.wrap("inbox", err)}) {
				return
			}
			if !i.pause(connect.Backoff(troubles)) {
				return
			}
			troubles++
			continue
		}
		troubles = 0
		if b == "" {
			continue
		}
		if a, err := decodeAnswer(b); err != nil {
			i.d.log.Warn("skipped an entry in an inbox that is not an answer", slog.Any("error", err))
		} else if !i.hand(arrival{answer: a}) {
			return
		}
		i.remove(b)
	}
}

func (i *inbox) open() bool {
	select {
	case <-i.closed:
		return false
	case <-i.d.done:
		return false
	default:
		return true
	}
}

func (i *inbox) hand(a arrival) bool {
	select {
	case i.arrived <- a:
		return true
	case <-i.closed:
	case <-i.d.done:
	}
	return false
}

func (i *inbox) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-i.closed:
	case <-i.d.done:
	}
	return false
}

// peek waits for an answer but leaves it in the list, so that a lost connection does not lose it.
// Moving the last element of a list to the end of the same list changes nothing. It returns "" if
// no answer came in time.
func (i *inbox) peek() (string, error) {
	wait := min(pollEvery, i.d.o.AnswerTimeout/2)
	move := redis.NewStringCmd(context.Background(), "blmove", i.key, i.key, "right", "right", wait.Seconds())
	i.d.do(context.Background(), move)
	if err := move.Err(); err != nil && err != redis.Nil {
		return "", err
	}
	return move.Val(), nil
}

// remove deletes an answer that was passed on. If that fails, the reader gets it a second time.
func (i *inbox) remove(b string) {
	rem := redis.NewIntCmd(context.Background(), "lrem", i.key, -1, b)
	i.d.do(context.Background(), rem)
}

// Close implements drivers.Inbox. Unread answers are deleted, or expire.
func (i *inbox) Close() error {
	i.once.Do(func() {
		close(i.closed)
		if !i.d.queues.Closed() {
			i.d.do(context.Background(), redis.NewIntCmd(context.Background(), "unlink", i.key))
		}
	})
	return nil
}

func decodeAnswer(s string) (a drivers.Answer, err error) {
	var j replyJSON
	if err := json.Unmarshal([]byte(s), &j); err != nil {
		return a, err
	}
	a = drivers.Answer{ID: j.ID, Reply: drivers.Reply{Outcome: j.Outcome}}
	switch {
	case j.Payload != nil:
		a.Payload = []byte(*j.Payload)
	case j.PayloadBase64 != nil:
		if a.Payload, err = base64.StdEncoding.DecodeString(*j.PayloadBase64); err != nil {
			return a, fmt.Errorf("payload_base64: %w", err)
		}
	}
	return a, nil
}

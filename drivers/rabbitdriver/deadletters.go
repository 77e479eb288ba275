package rabbitdriver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

const (
	// sampleMax and sampleBytes limit how many dead letters are out of their queue at the same time.
	sampleMax   = 10_000
	sampleBytes = 64 << 20
	// sampleFirst is how many letters are read first, to learn their size.
	sampleFirst = 8
	// sampleQuiet is how long to wait for the next letter. Another reader may have it.
	sampleQuiet = 2 * time.Second
	// settledWait is the longest wait until the broker has put back the letters.
	settledWait = 2 * time.Second
)

// foreignEntry returns an entry for a letter that another program stored, made from its content.
func foreignEntry(m *amqp.Delivery) string {
	h := sha256.New()
	fmt.Fprintf(h, "%s\x00%s\x00%d\x00", m.MessageId, m.Type, m.Timestamp.Unix())
	h.Write(m.Body)
	return "0-" + hex.EncodeToString(h.Sum(nil)[:12])
}

// ListDead implements drivers.DeadLetters. It takes letters out of the queue and puts them back. If others do the
// same at the moment, some letters are missing.
func (q *queue) ListDead(ctx context.Context, after string, limit int) (out []drivers.DeadLetter, err error) {
	if limit < 1 {
		return nil, q.openError()
	}
	err = q.sample(ctx, func(all []letter) *letter {
		for _, l := range all {
			if l.d.Entry > after && len(out) < limit {
				out = append(out, l.d)
			}
		}
		return nil
	}, nil)
	return out, err
}

// GetDead implements drivers.DeadLetters.
func (q *queue) GetDead(ctx context.Context, entryOrID string) (out []drivers.DeadLetter, err error) {
	err = q.sample(ctx, func(all []letter) *letter {
		if l := find(all, entryOrID); l != nil {
			out = append(out, l.d)
			return nil
		}
		for _, l := range all {
			if l.d.ID == entryOrID {
				out = append(out, l.d)
			}
		}
		return nil
	}, nil)
	if err == nil && len(out) == 0 {
		err = fmt.Errorf("dead letter %q of %s: %w", entryOrID, q.n.queue, drivers.ErrNotFound)
	}
	return out, err
}

// DropDead implements drivers.DeadLetters.
func (q *queue) DropDead(ctx context.Context, entry string) error {
	return q.takeOut(ctx, entry, func(context.Context, *letter) error { return nil })
}

// ReplayDead implements drivers.DeadLetters.
func (q *queue) ReplayDead(ctx context.Context, entry string) error {
	return q.takeOut(ctx, entry, func(ctx context.Context, l *letter) error {
		p, err := q.replayOf(l)
		if err != nil {
			return fmt.Errorf("replay %s: %w", entry, err)
		}
		q.publish(ctx, []*publication{p})
		if p.err != nil {
			return fmt.Errorf("replay %s: %w", entry, p.err)
		}
		return nil
	})
}

// replayOf returns the message of a dead letter with a fresh budget.
func (q *queue) replayOf(l *letter) (*publication, error) {
	t := &token{q: q, props: l.m, id: l.d.ID, job: l.d.Job, enqueued: time.Now()}
	m := t.copyOf()
	for name := range m.Headers {
		if records.IsDeathHeader(name) || strings.EqualFold(name, abi.HeaderEnqueued) ||
			strings.EqualFold(name, abi.HeaderPrior) || strings.EqualFold(name, abi.HeaderNotBefore) {
			delete(m.Headers, name)
		}
	}
	m.Timestamp = t.enqueued
	set(m.Headers, abi.HeaderReplays, int64(l.d.Replays+1))
	r := record{Enqueued: t.enqueued.UnixMilli(), ID: l.d.ID, Job: l.d.Job}
	r.SetCarry(drivers.Carry{Tally: l.d.Tally.Replayed()})
	text, err := r.text()
	m.Headers[headerTally] = text
	return &publication{queue: q.n.work, msg: m}, err
}

// letter is a dead letter with the message that it was read from.
type letter struct {
	d drivers.DeadLetter
	m amqp.Delivery
}

func find(all []letter, entry string) *letter {
	i := slices.IndexFunc(all, func(l letter) bool { return l.d.Entry == entry })
	if i < 0 {
		return nil
	}
	return &all[i]
}

// takeOut removes a letter permanently, after act has succeeded.
func (q *queue) takeOut(ctx context.Context, entry string, act func(context.Context, *letter) error) error {
	found := false
	err := q.sample(ctx, func(all []letter) *letter {
		l := find(all, entry)
		found = l != nil
		return l
	}, act)
	if err == nil && !found {
		err = fmt.Errorf("dead letter %q of %s: %w", entry, q.n.queue, drivers.ErrNotFound)
	}
	return err
}

func (q *queue) openError() error {
	if q.isDone() {
		return drivers.ErrClosed
	}
	return nil
}

// sample takes letters out of their queue and passes them to choose, in order. If choose returns one of them,
// sample calls act with that letter and removes it if act succeeds. The other letters are put back.
func (q *queue) sample(ctx context.Context, choose func([]letter) *letter,
	act func(context.Context, *letter) error) error {
	if err := q.openError(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	q.reading.Lock()
	defer q.reading.Unlock()
	s, err := q.d.consuming.get(ctx)
	if err != nil {
		return err
	}
	n, err := q.inspect(ctx, s, q.n.dead)
	if err != nil {
		return err
	}
	left := n
	if n > 0 {
		left, err = q.sampleSome(ctx, s, min(n, sampleMax), choose, act)
	} else {
		choose(nil)
	}
	if err != nil {
		return fmt.Errorf("dead letters of %s: %w", q.n.queue, err)
	}
	q.awaitBack(ctx, s, left)
	return nil
}

func (q *queue) sampleSome(ctx context.Context, s *session, n int, choose func([]letter) *letter,
	act func(context.Context, *letter) error) (back int, err error) {
	ch, err := s.channel(ctx)
	if err != nil {
		return 0, err
	}
	defer s.closeChannel(ch) // puts back all letters without an answer
	all, err := q.read(ctx, s, ch, n)
	if err != nil {
		return 0, err
	}
	slices.SortStableFunc(all, func(a, b letter) int { return strings.Compare(a.d.Entry, b.d.Entry) })
	chosen := choose(all)
	if chosen != nil {
		if err = act(ctx, chosen); err == nil {
			err = s.call(ctx, func() error { return ch.Ack(chosen.m.DeliveryTag, false) })
		}
	}
	back = len(all)
	if err != nil {
		chosen = nil // it is put back like the others
	}
	if chosen != nil {
		back--
	}
	if back > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callWait) // act may have used up the time
		defer cancel()
		q.renew(ctx, s, ch, all, chosen)
		if nerr := s.call(ctx, func() error { return ch.Nack(0, true, true) }); err == nil {
			err = nerr
		}
	}
	return back, err
}

// renew replaces letters by copies before the queue's delivery limit removes them: a quorum queue counts each time
// that a letter is read. If a letter cannot be replaced now, the next reading tries again.
func (q *queue) renew(ctx context.Context, s *session, ch *amqp.Channel, all []letter, but *letter) {
	var ps []*publication
	var tags []uint64
	for i := range all {
		l := &all[i]
		if l == but || number(l.m.Headers[headerDeliveries]) < q.bounds.maxReads {
			continue
		}
		ps = append(ps, &publication{queue: q.n.dead, msg: l.again(q.bounds.keep)})
		tags = append(tags, l.m.DeliveryTag)
	}
	q.publish(ctx, ps)
	for i, p := range ps {
		err := p.err
		if err == nil {
			err = s.call(ctx, func() error { return ch.Ack(tags[i], false) })
		}
		if err != nil {
			q.log.Debug("could not replace a dead letter that was read often, trying again at the next reading",
				slog.Any("error", err))
		}
	}
}

// again returns the letter as a new message, without the broker's count, and with the rest of its time to live.
func (l *letter) again(keep time.Duration) amqp.Publishing {
	m := (&token{props: l.m}).copyOf()
	for name, v := range l.m.Headers {
		if name != headerDeliveries && name != headerAcquired && name != "CC" && name != "BCC" {
			m.Headers[name] = v
		}
	}
	m.Expiration = l.m.Expiration
	// Without this header Died is only the producer's timestamp, which may be much older than the letter.
	if _, dated := l.m.Headers[abi.HeaderDeathTime]; dated && keep > 0 && !l.d.Died.IsZero() {
		m.Expiration = strconv.FormatInt(ttl(keep-time.Since(l.d.Died)), 10)
	}
	return m
}

// read takes up to n letters. It starts with a few, because the broker sends everything that it is asked for,
// however large.
func (q *queue) read(ctx context.Context, s *session, ch *amqp.Channel, n int) (all []letter, err error) {
	size, ask := 0, sampleFirst
	for len(all) < n && size < sampleBytes {
		ask = min(ask, n-len(all))
		some, err := q.readSome(ctx, s, ch, ask)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
		if len(some) < ask {
			break
		}
		for _, l := range some {
			size += len(l.m.Body)
		}
		ask = min(4*ask, max(1, (sampleBytes-size)/max(1, size/len(all))))
	}
	return all, nil
}

func (q *queue) readSome(ctx context.Context, s *session, ch *amqp.Channel, n int) (some []letter, err error) {
	tag := "guesthand-dead-" + records.NewID()
	var messages <-chan amqp.Delivery
	err = s.call(ctx, func() (err error) {
		if err = ch.Qos(n, 0, false); err == nil {
			messages, err = ch.Consume(q.n.dead, tag, false, false, false, false, nil)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	quiet := time.NewTimer(sampleQuiet)
	defer quiet.Stop()
	for open := true; open && len(some) < n; {
		var m amqp.Delivery
		select {
		case m, open = <-messages:
			if open {
				some = append(some, letter{d: q.letter(&m), m: m})
				quiet.Reset(sampleQuiet)
			}
		case <-quiet.C:
			open = false
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	err = s.call(ctx, func() error { return ch.Cancel(tag, false) })
	go func() { // read late messages, too; they are put back with the others
		for range messages {
		}
	}()
	return some, err
}

// awaitBack waits until the broker shows the letters that were put back, so that the next reading finds them.
func (q *queue) awaitBack(ctx context.Context, s *session, n int) {
	end := time.Now().Add(settledWait)
	for time.Now().Before(end) && ctx.Err() == nil {
		if have, err := q.inspect(ctx, s, q.n.dead); err != nil || have >= min(n, max(1, q.bounds.max)) && n > 0 ||
			n == 0 {
			return
		}
		pause(ctx, 10*time.Millisecond)
	}
}

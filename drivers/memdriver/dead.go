package memdriver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// deadEntry is a dead letter. The letter's Entry is made from its number.
type deadEntry struct {
	number int64
	stored time.Time
	letter drivers.DeadLetter // never changed in place
}

// deadList is a queue's dead letters, oldest first.
type deadList struct {
	max      int
	maxBytes int
	keep     time.Duration // 0: for ever

	entries []*deadEntry
	number  int64
	bytes   int

	dropped int64 // because of max or maxBytes, and not logged yet
	expired int64 // because of keep, and not logged yet
}

func (l *deadList) add(d drivers.DeadLetter, now time.Time) {
	l.number++
	d.Entry = records.Entry(l.number)
	l.entries = append(l.entries, &deadEntry{number: l.number, stored: now, letter: d})
	l.bytes += len(d.Payload)
	l.expire(now)
	l.trim()
}

// trim drops the oldest dead letters if there are too many. The newest always stays.
func (l *deadList) trim() {
	for len(l.entries) > 1 && (len(l.entries) > l.max || l.bytes > l.maxBytes) {
		l.remove(0)
		l.dropped++
	}
}

func (l *deadList) expire(now time.Time) {
	for l.keep > 0 && len(l.entries) > 0 && now.Sub(l.entries[0].stored) >= l.keep {
		l.remove(0)
		l.expired++
	}
}

func (l *deadList) remove(i int) {
	l.bytes -= len(l.entries[i].letter.Payload)
	if i == 0 { // the usual case, which does not need to move the others
		l.entries[0] = nil
		l.entries = l.entries[1:]
		return
	}
	l.entries = slices.Delete(l.entries, i, i+1)
}

// find returns the place of an entry and whether it exists. If it does not, the place is that of the next one.
func (l *deadList) find(entry string) (int, bool, error) {
	n, err := records.EntryNumber(entry)
	if err != nil {
		return 0, false, err
	}
	i, ok := slices.BinarySearchFunc(l.entries, n, func(e *deadEntry, n int64) int {
		return cmp.Compare(e.number, n)
	})
	return i, ok, nil
}

// at returns the place of an entry, or ErrNotFound.
func (l *deadList) at(entry string) (int, error) {
	i, ok, err := l.find(entry)
	if err == nil && !ok {
		err = fmt.Errorf("dead letter %q: %w", entry, drivers.ErrNotFound)
	}
	return i, err
}

// boundDead sets how many dead letters the queue keeps (0: Options.DeadMax) and for how long (0: for ever).
func (s *store) boundDead(maximum int, keep time.Duration) {
	s.mu.Lock()
	s.dead.max, s.dead.keep = s.o.DeadMax, keep
	if maximum > 0 {
		s.dead.max = min(maximum, s.o.DeadMax)
	}
	s.dead.expire(time.Now())
	s.dead.trim()
	s.mu.Unlock()
	s.reportDropped(false)
}

// reportDropped logs how many dead letters were dropped, at most once a minute unless force is set.
func (s *store) reportDropped(force bool) {
	s.mu.Lock()
	dropped, expired, limit := s.dead.dropped, s.dead.expired, s.dead.max
	s.dead.dropped, s.dead.expired = 0, 0
	s.mu.Unlock()
	s.deadLog.Report(s.log, limit, dropped, expired, force)
}

func (q *queue) deadLetter(m *message, s drivers.Settlement) drivers.DeadLetter {
	return records.Bury(drivers.DeadLetter{ID: m.id, Job: m.job, Queue: q.o.Name, Replays: m.replays,
		Enqueued: m.enqueued, Headers: m.headers, Payload: m.payload}, &s, q.o.Worker)
}

// copyLetter returns a copy for the caller to own.
func copyLetter(d drivers.DeadLetter) drivers.DeadLetter {
	d.Headers, d.Payload, d.Errors = d.Headers.Clone(), slices.Clone(d.Payload), slices.Clone(d.Errors)
	return d
}

// withDead runs f on the dead letters, without expired ones.
func (q *queue) withDead(ctx context.Context, f func(l *deadList, now time.Time) error) error {
	defer q.s.reportDropped(false)
	return q.each(ctx, 1, func(_ int, now time.Time) error {
		q.s.dead.expire(now)
		return f(&q.s.dead, now)
	})[0]
}

// DeadSize returns how full the list of dead letters is, for a host that makes room before the oldest letters are dropped.
func (q *queue) DeadSize(ctx context.Context) (size drivers.BucketSize, err error) {
	err = q.withDead(ctx, func(l *deadList, _ time.Time) error {
		size = drivers.BucketSize{Keys: len(l.entries), Bytes: int64(l.bytes), MaxKeys: l.max, MaxBytes: int64(l.maxBytes)}
		return nil
	})
	return size, err
}

// ListDead implements drivers.DeadLetters.
func (q *queue) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	var found []drivers.DeadLetter
	err := q.withDead(ctx, func(l *deadList, _ time.Time) error {
		from := 0
		if after != "" {
			i, ok, err := l.find(records.LongEntry(after))
			if err != nil {
				return err
			}
			if from = i; ok {
				from++
			}
		}
		room := queues.DeadPageBytes(q.o)
		for _, e := range l.entries[from:] {
			if len(found) >= limit || room <= 0 {
				break
			}
			found = append(found, e.letter)
			room -= e.letter.Size()
		}
		return nil
	})
	for i := range found {
		found[i] = copyLetter(found[i])
	}
	return found, err
}

// GetDead implements drivers.DeadLetters.
func (q *queue) GetDead(ctx context.Context, entryOrID string) ([]drivers.DeadLetter, error) {
	var found []drivers.DeadLetter
	err := q.withDead(ctx, func(l *deadList, _ time.Time) error {
		if i, err := l.at(entryOrID); err == nil {
			found = []drivers.DeadLetter{copyLetter(l.entries[i].letter)}
			return nil
		}
		for _, e := range l.entries {
			if e.letter.ID == entryOrID {
				found = append(found, copyLetter(e.letter))
			}
		}
		if len(found) == 0 {
			return fmt.Errorf("dead letter %q: %w", entryOrID, drivers.ErrNotFound)
		}
		return nil
	})
	return found, err
}

// ReplayDead implements drivers.DeadLetters.
func (q *queue) ReplayDead(ctx context.Context, entry string) error {
	entry, err := records.EntryToRemove(ctx, q, entry)
	if err != nil {
		return err
	}
	return q.withDead(ctx, func(l *deadList, now time.Time) error {
		i, err := l.at(entry)
		if err != nil {
			return err
		}
		if err := q.s.admit(replayed(l.entries[i].letter, now), time.Time{}, now); err != nil {
			return fmt.Errorf("replay %q: %w", entry, err)
		}
		l.remove(i)
		return nil
	})
}

// replayed returns the message that replaces a dead letter.
func replayed(d drivers.DeadLetter, now time.Time) *message {
	m := &message{
		id: d.ID, job: d.Job, headers: d.Headers.Clone(), payload: d.Payload,
		enqueued: now.Round(0), carry: drivers.Carry{Tally: d.Tally.Replayed()}, replays: d.Replays + 1,
	}
	m.headers.Del(abi.HeaderNotBefore)
	m.headers.Set(abi.HeaderFirstEnqueued, records.FirstEnqueued(d))
	m.headers.Set(abi.HeaderReplays, strconv.Itoa(m.replays))
	m.headers.Set(abi.HeaderPrior, strconv.Itoa(m.carry.Prior))
	m.headers.Set(abi.HeaderEnqueued, m.enqueued.UTC().Format(time.RFC3339Nano))
	return m
}

// DropDead implements drivers.DeadLetters.
func (q *queue) DropDead(ctx context.Context, entry string) error {
	entry, err := records.EntryToRemove(ctx, q, entry)
	if err != nil {
		return err
	}
	return q.withDead(ctx, func(l *deadList, _ time.Time) error {
		i, err := l.at(entry)
		if err == nil {
			l.remove(i)
		}
		return err
	})
}

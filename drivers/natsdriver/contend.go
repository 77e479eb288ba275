package natsdriver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
)

// Create, Replace and Delete depend on the key's present value. Each of them reads the key once, decides, and writes on
// the condition that the key still has the revision that was read.

// errOvertaken means that another writer changed the key between the read and the write.
var errOvertaken = errors.New("other writers change the key all the time")

// retryConflicts repeats try, which reads and then writes, for as long as other writers change the key in between. It
// gives up after leaderWait.
func retryConflicts(ctx context.Context, try func() error) error {
	for n, began := 0, time.Now(); ; n++ {
		err := try()
		if !isConflict(err) && !errors.Is(err, errOvertaken) {
			return err
		}
		if time.Since(began) > leaderWait {
			return fmt.Errorf("%w, for %s", errOvertaken, leaderWait)
		}
		if n == 0 {
			continue
		}
		if err := writeBackoff(ctx, n-1); err != nil {
			return err
		}
	}
}

// Create implements drivers.Bucket.
func (b *bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.do(ctx, "create in", key, func(subject string) error {
		// Most keys are new, and need no read.
		if err := b.write(ctx, subject, value, ttl, "0"); !isConflict(err) {
			return err
		}
		return retryConflicts(ctx, func() error {
			s, err := b.last(ctx, subject)
			switch {
			case err != nil:
				return err
			case s.live():
				return drivers.ErrExists
			case s == nil:
				return b.write(ctx, subject, value, ttl, "0")
			}
			return b.write(ctx, subject, value, ttl, number(s.seq))
		})
	})
}

// Replace implements drivers.Replacer.
func (b *bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return b.do(ctx, "replace in", key, func(subject string) error {
		return retryConflicts(ctx, func() error {
			s, err := b.last(ctx, subject)
			if err != nil {
				return err
			}
			if !s.live() || !bytes.Equal(s.value, old) {
				return drivers.ErrNotFound
			}
			return b.write(ctx, subject, value, ttl, number(s.seq))
		})
	})
}

// Delete implements drivers.Bucket. It removes the key's message and leaves no deletion marker.
func (b *bucket) Delete(ctx context.Context, key []byte) error {
	return b.do(ctx, "delete from", key, func(subject string) error {
		return retryConflicts(ctx, func() error {
			s, err := b.last(ctx, subject)
			if err != nil {
				return err
			}
			if !s.live() {
				return drivers.ErrNotFound
			}
			if b.replicated.Load() && b.rollup.Load() {
				// If the server refuses the deletion marker because it is full, the purge below must still free the
				// value's space.
				var refused *apiError
				if err := b.deleteByMark(ctx, subject, s.seq); isConflict(err) || !errors.As(err, &refused) {
					return err
				}
			}
			removed, err := b.d.purge(ctx, b.stream, subject, s.seq)
			if removed || err != nil {
				return err
			}
			return errOvertaken
		})
	})
}

// deleteByMark replaces a value by a deletion marker, and then purges the marker. A cluster checks the condition of a
// write without regard to purges that are still being replicated. So with a purge alone, both the Delete and a
// concurrent Replace could succeed.
func (b *bucket) deleteByMark(ctx context.Context, subject string, revision uint64) error {
	h := nats.Header{headerExpectStream: {b.stream}, headerExpectSubjectSeq: {number(revision)},
		headerRollup: rollupSubject, headerOperation: {"PURGE"}}
	if b.ttl.Load() {
		h[headerTTL] = []string{"60s"} // the server removes the marker if this host dies before the purge
	}
	mark, err := b.d.publish(ctx, &nats.Msg{Subject: subject, Header: h})
	if err != nil {
		return err
	}
	if _, err := b.d.purge(ctx, b.stream, subject, mark); err != nil {
		b.log.Debug("the mark of a deleted key stays", slog.Any("error", err))
	}
	return nil
}

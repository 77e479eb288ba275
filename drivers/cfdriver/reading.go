package cfdriver

import (
	"context"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/sampling"
)

const (
	// scanMax is how many dead letters one scan pulls at most, and scanLease for how long other workers do not see
	// them if the scan is cut short.
	scanMax   = 1000
	scanLease = 30 * time.Second
	// scanEmpty is how many pulls in a row may find nothing although there should be dead letters.
	scanEmpty = 3
)

// reading pulls dead letters. It implements sampling.Reading.
type reading struct {
	q     *queue
	began time.Time
	about int // how many letters there were, by Cloudflare's figures
	seen  map[string]*copying.Letter
	ended bool
}

// ReadDead implements copying.Broker. It begins with a counted call. While Cloudflare refuses those, pulls would still
// use up the letters' max_retries, and no copies could replace them.
func (q *queue) ReadDead(ctx context.Context) (sampling.Reading[*copying.Letter], error) {
	m, err := q.d.c.metrics(ctx, q.n.deadID)
	if err != nil {
		return nil, err
	}
	return &reading{q: q, began: time.Now(), about: int(m.Count), seen: map[string]*copying.Letter{}}, nil
}

// Next implements sampling.Reading. A pull may be empty although letters are left.
func (r *reading) Next(ctx context.Context) ([]*copying.Letter, error) {
	for empty := 1; !r.ended; empty++ {
		if len(r.seen) >= scanMax {
			r.ended = true
			r.q.log.Warn("read only a part of the dead letters", slog.Int("count", len(r.seen)), slog.Int("about", r.about))
			break
		}
		ls, err := r.pull(ctx)
		if err != nil || len(ls) > 0 {
			return ls, err
		}
		r.ended = len(r.seen) >= r.about || empty >= scanEmpty
		if !r.ended && !pause(ctx, r.q.d.o.FirstPoll) {
			return nil, ctx.Err()
		}
	}
	return nil, nil
}

// pull returns the letters that are new. Of the others it notes the new lease.
func (r *reading) pull(ctx context.Context) (ls []*copying.Letter, err error) {
	ms, err := r.q.d.c.pull(ctx, r.q.n.deadID, batchMax, scanLease)
	for i := range ms {
		l := r.q.letter(&ms[i])
		if known := r.seen[l.ID]; known != nil {
			known.Lease, known.Count = l.Lease, l.Count
			continue
		}
		r.seen[l.ID], ls = l, append(ls, l)
	}
	return ls, err
}

// Valid implements sampling.Reading.
func (r *reading) Valid() bool { return time.Since(r.began) < scanLease/2 }

// Delete implements sampling.Reading.
func (r *reading) Delete(ctx context.Context, l *copying.Letter) error {
	return r.q.d.c.settle(ctx, r.q.n.deadID, []release{{lease: l.Lease}})[0]
}

// PutBack implements sampling.Reading.
func (r *reading) PutBack(ctx context.Context, ls []*copying.Letter) { r.q.putBackDead(ctx, ls) }

// pause waits for d. It returns false if ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

package sqsdriver

import (
	"context"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/sampling"
)

const (
	// scanMax is how many dead letters one scan receives at most, and scanLease for how long other workers do not see
	// them if the scan is cut short.
	scanMax   = 1000
	scanLease = 30 * time.Second
	// scanWait is how long a poll of a scan waits. A long poll asks all of SQS's servers, a short one only some.
	scanWait = time.Second
	// scanEmpty is how many polls in a row may find nothing while another worker has dead letters in flight.
	scanEmpty = 3
)

// reading receives dead letters. It implements sampling.Reading.
type reading struct {
	q     *queue
	began time.Time

	ready, flight, delayed int // SQS's figures when the reading began
	seen                   map[string]*copying.Letter
	ended                  bool
}

// ReadDead implements copying.Broker.
func (q *queue) ReadDead(ctx context.Context) (sampling.Reading[*copying.Letter], error) {
	a, err := q.attributes(ctx, q.n.deadURL)
	if err != nil {
		return nil, err
	}
	r := &reading{q: q, began: time.Now(), seen: map[string]*copying.Letter{}}
	r.ready, r.flight, r.delayed = figures(a)
	return r, nil
}

// Next implements sampling.Reading.
func (r *reading) Next(ctx context.Context) ([]*copying.Letter, error) {
	for empty := 1; !r.ended; empty++ {
		if len(r.seen) >= scanMax {
			r.ended = true
			r.q.log.Warn("read only a part of the dead letters", slog.Int("count", len(r.seen)), slog.Int("about", r.ready))
			break
		}
		ls, err := r.receive(ctx)
		if err != nil || len(ls) > 0 {
			r.ended = r.ready > 0 && r.flight+r.delayed == 0 && len(r.seen) >= r.ready
			return ls, err
		}
		r.ended = r.flight == 0 || empty >= scanEmpty
		if r.ended && r.q.n.deadFIFO && len(r.seen) > 0 && len(r.seen) < r.ready {
			r.q.log.Warn("read only a part of the dead letters, because SQS shows ten of each message group: "+
				"replay or drop these to reach the others", slog.Int("count", len(r.seen)), slog.Int("about", r.ready))
		}
	}
	return nil, nil
}

// receive polls once, and returns the letters that are new. Of the others it notes the new receipt handle.
func (r *reading) receive(ctx context.Context) (ls []*copying.Letter, err error) {
	q := r.q
	ctx, cancel := context.WithTimeout(ctx, scanWait+q.d.o.CallTimeout)
	defer cancel()
	out, err := q.d.c.ReceiveMessage(ctx, receiveInput(q.n.deadURL, batchMax, scanWait, scanLease))
	if err != nil {
		return nil, err
	}
	for i := range out.Messages {
		l := q.letter(&out.Messages[i])
		if known := r.seen[l.ID]; known != nil {
			known.Lease = l.Lease
			continue
		}
		r.seen[l.ID], ls = l, append(ls, l)
	}
	return ls, nil
}

// Valid implements sampling.Reading.
func (r *reading) Valid() bool { return time.Since(r.began) < scanLease/2 }

// Delete implements sampling.Reading.
func (r *reading) Delete(ctx context.Context, l *copying.Letter) error {
	return r.q.delete(ctx, r.q.n.deadURL, []string{l.Lease})[0]
}

// PutBack implements sampling.Reading.
func (r *reading) PutBack(ctx context.Context, ls []*copying.Letter) {
	q := r.q
	ctx, cancel := context.WithTimeout(ctx, 2*q.d.o.CallTimeout)
	defer cancel()
	vs := make([]visibility, len(ls))
	for i, l := range ls {
		vs[i].receipt = l.Lease
	}
	for _, err := range q.changeVisibility(ctx, q.n.deadURL, vs) {
		if err != nil {
			q.log.Debug("could not put a dead letter back, it stays invisible for a while",
				slog.Duration("for", scanLease), slog.Any("error", err))
		}
	}
}

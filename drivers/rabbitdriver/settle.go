package rabbitdriver

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// tokenState says whether a delivery is open, being settled, or settled with a verdict.
type tokenState struct{ atomic.Uint32 }

const (
	tokenOpen uint32 = iota
	tokenBusy
	settledAs // plus the verdict
)

// Renew implements drivers.Queue. The lease is the channel, so one request for each channel proves all leases.
func (q *queue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	errs := make([]error, len(ds))
	proven := map[*intake]error{}
	until := time.Now().Add(q.o.Lease).UnixNano()
	for i, d := range ds {
		t, err := q.token(d)
		switch {
		case err != nil:
			errs[i] = err
			continue
		case q.closing.Load():
			errs[i] = drivers.ErrClosed
			continue
		case t.in.isGone() || t.state.Load() >= settledAs:
			errs[i] = drivers.ErrLeaseLost
			continue
		}
		err, known := proven[t.in]
		if !known {
			err = t.in.prove(ctx)
			proven[t.in] = err
		}
		if err != nil && t.in.isGone() {
			err = drivers.ErrLeaseLost
		}
		if err == nil {
			t.until.Store(until)
		}
		errs[i] = err
	}
	return errs
}

// claim reserves a delivery for one settlement. It returns nil without an error if the delivery already has this
// verdict.
func (q *queue) claim(s *drivers.Settlement) (*token, error) {
	t, err := q.token(s.Delivery)
	switch {
	case err != nil:
		return nil, err
	case s.Verdict < drivers.Ack || s.Verdict > drivers.Reject:
		return nil, fmt.Errorf("settle %s: %s", s.Delivery.ID, s.Verdict)
	case s.Verdict == drivers.Dead && s.Death == nil:
		return nil, fmt.Errorf("settle %s: a dead letter needs a Death", s.Delivery.ID)
	}
	state := t.state.Load()
	switch {
	case state == settledAs+uint32(s.Verdict):
		return nil, nil
	case state >= settledAs:
		return nil, drivers.ErrLeaseLost
	case q.isDone() && t.in.isGone():
		return nil, drivers.ErrClosed
	case t.in.isGone():
		return nil, drivers.ErrLeaseLost
	case !t.state.CompareAndSwap(tokenOpen, tokenBusy):
		return nil, fmt.Errorf("settle %s: another settlement is in progress", s.Delivery.ID)
	}
	return t, nil
}

// job is one settlement in progress.
type job struct {
	i int
	t *token
	p *publication
}

// Settle implements drivers.Queue. It first publishes all copies and dead letters, then acknowledges all originals
// together.
func (q *queue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	q.settling.RLock()
	defer q.settling.RUnlock()
	errs := make([]error, len(ss))
	jobs := make([]job, 0, len(ss))
	publish := false
	for i := range ss {
		t, err := q.claim(&ss[i])
		errs[i] = err
		if t != nil {
			jobs = append(jobs, job{i: i, t: t})
			publish = publish || ss[i].Verdict != drivers.Ack
		}
	}
	if publish {
		jobs = q.store(ctx, ss, jobs, errs)
	}
	q.release(ctx, ss, jobs, errs)
	q.dead.afterDeath(ctx, ss, jobs)
	return errs
}

// fail ends a claim without success, and adds verdict and id to the error.
func fail(s *drivers.Settlement, t *token, err error) error {
	t.state.Store(tokenOpen)
	return fmt.Errorf("%s %s: %w", s.Verdict, s.Delivery.ID, err)
}

// store publishes the copies and dead letters that must exist before the originals are acknowledged. It returns the
// jobs that can continue.
func (q *queue) store(ctx context.Context, ss []drivers.Settlement, jobs []job, errs []error) []job {
	// A channel that does not answer has lost its messages, perhaps to a worker that is already running them. Then
	// a copy would be one too many.
	proven := map[*intake]error{}
	var ps []*publication
	for k := range jobs {
		j := &jobs[k]
		s := &ss[j.i]
		if s.Verdict == drivers.Ack || s.Verdict == drivers.Reject || j.t.stored == s.Verdict {
			continue
		}
		err, known := proven[j.t.in]
		if !known {
			err = j.t.in.prove(ctx)
			proven[j.t.in] = err
		}
		if err == nil {
			j.p, err = q.publicationFor(ctx, j.t, s)
		}
		if err != nil {
			j.p = &publication{err: err}
			continue
		}
		ps = append(ps, j.p)
	}
	q.topology.publish(ctx, ps)
	kept := jobs[:0]
	for _, j := range jobs {
		if j.p != nil && j.p.err != nil {
			err := j.p.err
			if j.t.in.isGone() {
				err = fmt.Errorf("%w: %w", drivers.ErrLeaseLost, err)
			}
			errs[j.i] = fail(&ss[j.i], j.t, err)
			continue
		}
		if j.p != nil {
			j.t.stored = ss[j.i].Verdict
		}
		kept = append(kept, j)
	}
	return kept
}

func (q *queue) publicationFor(ctx context.Context, t *token, s *drivers.Settlement) (*publication, error) {
	if s.Verdict == drivers.Dead {
		return q.dead.deadLetter(t, s)
	}
	rec := record{Delivered: true, Enqueued: t.enqueued.UnixMilli()}
	rec.SetCarry(s.Carry)
	rec.delay(s.Delay)
	return q.copyFor(ctx, &replacement{t: t, rec: rec})
}

// release acknowledges or rejects the originals, and waits until the broker has read that.
func (q *queue) release(ctx context.Context, ss []drivers.Settlement, jobs []job, errs []error) {
	for len(jobs) > 0 {
		in := jobs[0].t.in
		var mine, others []job
		for _, j := range jobs {
			if j.t.in == in {
				mine = append(mine, j)
			} else {
				others = append(others, j)
			}
		}
		jobs = others
		err := q.sendVerdicts(in, ss, mine)
		if err == nil {
			err = in.prove(ctx)
		}
		for _, j := range mine {
			if err != nil {
				errs[j.i] = fail(&ss[j.i], j.t, err)
				continue
			}
			j.t.state.Store(settledAs + uint32(ss[j.i].Verdict))
		}
	}
}

// sendVerdicts acknowledges or rejects the originals of one channel.
func (q *queue) sendVerdicts(in *intake, ss []drivers.Settlement, jobs []job) error {
	tags := make([]uint64, 0, len(jobs))
	for _, j := range jobs {
		if ss[j.i].Verdict != drivers.Reject {
			tags = append(tags, j.t.tag)
			continue
		}
		if err := in.reject(j.t.tag); err != nil {
			return err
		}
	}
	if len(tags) == 0 {
		return nil
	}
	return in.ack(tags)
}

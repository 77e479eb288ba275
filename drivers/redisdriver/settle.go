package redisdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
)

// Renew implements drivers.Queue.
func (q *queue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	errs := make([]error, len(ds))
	gs := groups{q: q, open: map[*script]*group{}}
	for i, d := range ds {
		t, err := q.tokenOf(d)
		if err == nil && q.closing.Load() {
			err = drivers.ErrClosed
		}
		if errs[i] = err; err == nil {
			gs.add(renewScript, i, t.id, t.lease)
		}
	}
	until := time.Now().Add(q.o.Lease).UnixNano()
	gs.run(ctx)
	for _, g := range gs.all {
		answers, err := g.answers()
		for k, i := range g.places {
			t := ds[i].Token.(*token)
			switch {
			case err != nil:
				errs[i] = q.d.wrap("renew "+t.messageID, err)
			case answers[k] != done:
				errs[i] = drivers.ErrLeaseLost
				q.forget(t)
			default:
				t.until.Store(until)
			}
		}
	}
	return errs
}

// The answers of the scripts for each message.
const (
	gone   = -1 // the message does not exist
	others = 0  // another worker has the lease, or none
	done   = 1
)

// answers returns the script's numbers: n of them, after the first skip.
func (c *call) answers(n, skip int) ([]int64, error) {
	v, err := c.cmd.Result()
	if err != nil {
		return nil, err
	}
	all, err := integers(v)
	if err != nil {
		return nil, err
	}
	if len(all) != n+skip {
		return nil, errAnswer
	}
	return all[skip:], nil
}

// group is the deliveries that one call of a script renews or settles.
type group struct {
	call   *call
	places []int // their indexes
	skip   int   // how many numbers come before those of the deliveries
}

// answers returns one number for each delivery.
func (g *group) answers() ([]int64, error) { return g.call.answers(len(g.places), g.skip) }

// groups divides deliveries into groups by their script, in batches.
type groups struct {
	q    *queue
	all  []*group
	open map[*script]*group
}

// add adds the delivery with this index and its arguments.
func (gs *groups) add(s *script, place int, args ...any) {
	g := gs.open[s]
	if g == nil || len(g.places) == batch {
		g = gs.q.group(s)
		gs.open[s] = g
		gs.all = append(gs.all, g)
	}
	g.call.args = append(g.call.args, args...)
	g.places = append(g.places, place)
}

// run runs all calls in one round trip.
func (gs *groups) run(ctx context.Context) {
	if len(gs.all) == 0 {
		return
	}
	calls := make([]*call, len(gs.all))
	for i, g := range gs.all {
		calls[i] = g.call
	}
	gs.q.d.run(ctx, calls...)
}

// group begins a call of a script.
func (q *queue) group(s *script) *group {
	switch s {
	case renewScript:
		return &group{call: q.call(s, q.o.Lease.Milliseconds())}
	case buryScript:
		return &group{call: q.call(s, q.o.DeadMax, q.o.DeadKeep.Milliseconds()), skip: 2}
	}
	return &group{call: q.call(s)}
}

// Settle implements drivers.Queue.
func (q *queue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	errs := make([]error, len(ss))
	q.settling.RLock()
	defer q.settling.RUnlock()
	gs := groups{q: q, open: map[*script]*group{}}
	for i, s := range ss {
		script, args, err := q.settlement(s)
		if errs[i] = err; err == nil && script != nil {
			gs.add(script, i, args...)
		}
	}
	gs.run(ctx)
	for _, g := range gs.all {
		q.settled(g, ss, errs)
	}
	return errs
}

// settlement checks a settlement and returns its script and arguments. It returns no script if the
// same settlement was already confirmed. Otherwise the token is busy until settled.
func (q *queue) settlement(s drivers.Settlement) (*script, []any, error) {
	t, err := q.tokenOf(s.Delivery)
	if err != nil {
		return nil, nil, err
	}
	if state := t.state.Load(); state >= settledAs {
		if state == settledAs+uint32(s.Verdict) {
			return nil, nil, nil
		}
		return nil, nil, drivers.ErrLeaseLost
	}
	if q.closing.Load() {
		return nil, nil, drivers.ErrClosed
	}
	script, args, err := q.scriptFor(t, s)
	if err == nil && !t.state.CompareAndSwap(tokenHeld, tokenBusy) {
		err = errors.New("it is being settled")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("settle %s: %w", t.messageID, err)
	}
	return script, args, nil
}

// scriptFor returns the script that carries out a settlement, and its arguments.
func (q *queue) scriptFor(t *token, s drivers.Settlement) (*script, []any, error) {
	switch s.Verdict {
	case drivers.Ack, drivers.Reject:
		return finishScript, []any{t.id, t.lease}, nil
	case drivers.Requeue:
		args, err := requeueArgs(t, s)
		return requeueScript, args, err
	case drivers.Dead:
		if s.Death == nil {
			return nil, nil, errors.New("a dead letter without a death")
		}
		args, err := q.buryArgs(t, s)
		return buryScript, args, err
	}
	return nil, nil, errors.New(s.Verdict.String())
}

func requeueArgs(t *token, s drivers.Settlement) ([]any, error) {
	carry, err := encodeCarry(s.Carry)
	if err != nil {
		return nil, err
	}
	return []any{t.id, t.lease, ceilMilli(s.Delay), s.Carry.Stalls, carry, s.Carry.State, s.Subqueue, s.Deferred}, nil
}

func (q *queue) buryArgs(t *token, s drivers.Settlement) ([]any, error) {
	carry, err := encodeCarry(s.Carry)
	if err != nil {
		return nil, err
	}
	died, worker := s.Death.Time, s.Death.Worker
	if died.IsZero() {
		died = time.Now()
	}
	worker = cmp.Or(worker, q.o.Worker)
	return []any{t.id, t.lease, s.Carry.Stalls, carry, s.Death.Reason, s.Death.Outcome, s.Death.Cause, q.o.Name,
		died.UTC().Format(time.RFC3339Nano), s.Death.Digest, worker, strconv.Itoa(s.Carry.Attempt() - 1)}, nil
}

// ceilMilli rounds up to milliseconds, so that a delay is never shortened.
func ceilMilli(d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return int64((d-1)/time.Millisecond) + 1
}

// settled reads the script's answers for a group.
func (q *queue) settled(g *group, ss []drivers.Settlement, errs []error) {
	answers, err := g.answers()
	if err == nil && g.skip > 0 {
		q.dead.reportDropped(g.call)
	}
	var refusal redis.Error
	ended := make([]*token, 0, len(g.places))
	for k, i := range g.places {
		s := ss[i]
		t := s.Delivery.Token.(*token)
		if err != nil {
			if !errors.As(err, &refusal) {
				t.uncertain.Store(true)
			}
			t.state.Store(tokenHeld)
			errs[i] = q.d.wrap("settle "+t.messageID, err)
			continue
		}
		final := s.Verdict == drivers.Ack || s.Verdict == drivers.Reject
		if answers[k] == done || answers[k] == gone && final && t.uncertain.Load() {
			t.state.Store(settledAs + uint32(s.Verdict))
		} else {
			t.state.Store(settledAs) // with no verdict
			errs[i] = drivers.ErrLeaseLost
		}
		ended = append(ended, t)
	}
	q.forget(ended...)
}

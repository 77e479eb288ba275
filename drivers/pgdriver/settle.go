package pgdriver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/guesthand/guesthand/drivers"
)

// Renew implements drivers.Queue. It extends the worker's lease and checks which messages the worker still holds.
func (q *queue) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	errs := make([]error, len(ds))
	for from := 0; from < len(ds); from += batch {
		to := min(from+batch, len(ds))
		q.renew(ctx, ds[from:to], errs[from:to])
	}
	return errs
}

func (q *queue) renew(ctx context.Context, ds []*drivers.Delivery, errs []error) {
	var entries []int64
	var claims []int32
	for i, d := range ds {
		t, err := q.tokenOf(d)
		switch {
		case err != nil:
			errs[i] = err
		case q.closing.Load():
			errs[i] = drivers.ErrClosed
		default:
			entries, claims = append(entries, t.entry), append(claims, t.claims)
		}
	}
	if len(entries) == 0 {
		return
	}
	until := time.Now().Add(q.o.Lease).UnixNano()
	ours, err := q.claims(ctx, q.d.sql.renew, q.worker, q.o.Lease.Microseconds(), entries, claims)
	for i, d := range ds {
		if errs[i] != nil {
			continue
		}
		t := d.Token.(*token)
		switch {
		case err != nil:
			errs[i] = q.d.wrap("renew "+t.id, err)
		case !ours[claim{t.entry, t.claims}]:
			errs[i] = drivers.ErrLeaseLost
			q.holdings.forget(t)
		default:
			t.until.Store(until)
		}
	}
}

// claim identifies one delivery of a message. A batch can have several of the same message.
type claim struct {
	entry  int64
	number int32
}

// claims runs a statement that returns claims, and returns them as a set.
func (q *queue) claims(ctx context.Context, sql string, args ...any) (map[claim]bool, error) {
	found := map[claim]bool{}
	err := q.d.each(ctx, sql, args, func(rows pgx.Rows) error {
		var c claim
		err := rows.Scan(&c.entry, &c.number)
		found[c] = true
		return err
	})
	return found, err
}

// group is settlements for one statement, with a slice for each of its parameters.
type group struct {
	sql     string
	places  []int // in the caller's slice
	entries []int64
	claims  []int32
	sent    []pgtype.Timestamptz
	tallies tallies
	delays  []int64
	states  [][]byte
	aside   []string // subqueues
	errors  []*string
	died    []time.Time
	fates   []string
	reasons []string
	outcome []string
	causes  []string
	digests []string
	workers []string
	ids     []string
	jobs    []string
}

// Settle implements drivers.Queue.
func (q *queue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	errs := make([]error, len(ss))
	if len(ss) == 0 {
		return errs
	}
	q.settling.RLock()
	defer q.settling.RUnlock()
	var groups []*group
	open := map[string]*group{}
	for i, s := range ss {
		sql, err := q.statement(s)
		if err != nil || sql == "" {
			errs[i] = err
			continue
		}
		g := open[sql]
		if g == nil || len(g.places) == batch {
			g = &group{sql: sql}
			open[sql] = g
			groups = append(groups, g)
		}
		if errs[i] = q.add(g, s); errs[i] != nil {
			s.Delivery.Token.(*token).state.Store(tokenHeld)
			continue
		}
		g.places = append(g.places, i)
	}
	for _, g := range groups {
		q.carryOut(ctx, g, ss, errs)
	}
	return errs
}

// statement checks a settlement, marks its token as busy and returns the SQL. It returns "" if the same settlement
// was confirmed before.
func (q *queue) statement(s drivers.Settlement) (sql string, err error) {
	t, err := q.tokenOf(s.Delivery)
	if err != nil {
		return "", err
	}
	if state := t.state.Load(); state >= settledAs {
		if state == settledAs+uint32(s.Verdict) {
			return "", nil
		}
		return "", drivers.ErrLeaseLost
	}
	switch {
	case q.closing.Load():
		return "", drivers.ErrClosed
	case s.Verdict == drivers.Ack:
		sql = q.d.sql.ack
	case s.Verdict == drivers.Requeue && s.Deferred && s.Delay > 0 && q.info.Caps.DeferredFirst:
		sql = q.d.sql.requeueDeferred
	case s.Verdict == drivers.Requeue:
		sql = q.d.sql.requeue
	case s.Verdict == drivers.Dead && s.Death == nil:
		return "", fmt.Errorf("settle %s: a dead letter needs a Death", t.id)
	case s.Verdict == drivers.Dead, s.Verdict == drivers.Reject:
		sql = q.d.sql.bury
	default:
		return "", fmt.Errorf("settle %s: %s", t.id, s.Verdict)
	}
	if !t.state.CompareAndSwap(tokenHeld, tokenBusy) {
		return "", fmt.Errorf("settle %s: another settlement is in progress", t.id)
	}
	return sql, nil
}

// add appends a settlement's values to its group.
func (q *queue) add(g *group, s drivers.Settlement) error {
	t := s.Delivery.Token.(*token)
	if s.Verdict != drivers.Ack {
		last, err := encodeErrors(s.Carry.Errors)
		if err != nil {
			return fmt.Errorf("settle %s: %w", t.id, err)
		}
		if last != nil {
			*last = q.d.server.storable(*last)
		}
		g.errors = append(g.errors, last)
		g.tallies.add(s.Carry.Tally)
	}
	g.entries, g.claims = append(g.entries, t.entry), append(g.claims, t.claims)
	g.sent = append(g.sent, t.enqueued)
	switch s.Verdict {
	case drivers.Requeue:
		g.delays, g.states = append(g.delays, ceilMicro(s.Delay)), append(g.states, s.Carry.State)
		g.aside = append(g.aside, s.Subqueue)
	case drivers.Dead:
		q.addDeath(g, t, "dead", *s.Death)
	case drivers.Reject:
		q.addDeath(g, t, "rejected", drivers.Death{Reason: s.Reason, Outcome: "reject"})
	}
	return nil
}

func (q *queue) addDeath(g *group, t *token, fate string, d drivers.Death) {
	if d.Time.IsZero() {
		d.Time = time.Now()
	}
	d.Worker = cmp.Or(d.Worker, q.o.Worker)
	text := q.d.server.storable
	g.fates, g.died = append(g.fates, fate), append(g.died, d.Time)
	g.reasons = append(g.reasons, text(d.Reason))
	g.outcome, g.causes = append(g.outcome, text(d.Outcome)), append(g.causes, text(d.Cause))
	g.digests, g.workers = append(g.digests, text(d.Digest)), append(g.workers, text(d.Worker))
	g.ids, g.jobs = append(g.ids, t.id), append(g.jobs, t.job)
}

// args returns the arguments for the statement.
func (g *group) args(s statements, worker int64) []any {
	c := g.tallies
	switch g.sql {
	case s.requeue, s.requeueDeferred:
		return []any{worker, g.entries, g.claims, g.delays, c[0], c[1], c[2], c[3], c[4], c[5], g.states, g.errors,
			g.aside, g.sent}
	case s.bury:
		return []any{worker, g.entries, g.claims, g.fates, c[0], c[1], c[2], c[3], c[4], c[5], g.errors,
			g.reasons, g.outcome, g.causes, g.digests, g.workers, g.died, g.ids, g.jobs, g.sent}
	}
	return []any{worker, g.entries, g.claims, g.sent}
}

// carryOut runs a group's statement and sets the result of each settlement.
func (q *queue) carryOut(ctx context.Context, g *group, ss []drivers.Settlement, errs []error) {
	if len(g.places) == 0 {
		return
	}
	settled, err := q.claims(ctx, g.sql, g.args(q.d.sql, q.worker)...)
	ended := make([]*token, 0, len(g.places))
	for _, i := range g.places {
		s := ss[i]
		t := s.Delivery.Token.(*token)
		done := err == nil && settled[claim{t.entry, t.claims}]
		tried := t.tried.Load()
		if uncertain(err) {
			t.tried.Or(1 << s.Verdict)
		}
		failed := err
		if err == nil && !done && tried != 0 {
			done, failed = q.fate(ctx, t, s.Verdict, tried)
		}
		switch {
		case failed != nil:
			errs[i] = q.d.wrap("settle "+t.id, failed)
			t.state.Store(tokenHeld)
			continue
		case done:
			t.state.Store(settledAs + uint32(s.Verdict))
		default:
			errs[i] = drivers.ErrLeaseLost
			t.state.Store(settledAs)
		}
		ended = append(ended, t)
	}
	q.holdings.forget(ended...)
	q.after(g)
}

// after wakes the maintenance for new dead letters, and waiting workers for messages that were put back.
func (q *queue) after(g *group) {
	switch g.sql {
	case q.d.sql.bury:
		q.dead.buried.Store(true)
		q.d.maintainNow()
	case q.d.sql.requeue, q.d.sql.requeueDeferred:
		q.d.wakeLocal(q.name)
		if slices.Contains(g.delays, 0) {
			q.d.announce(q.name)
		}
	}
}

// fate reports whether an earlier settlement, which got no answer, has settled the message with verdict v.
func (q *queue) fate(ctx context.Context, t *token, v drivers.Verdict, tried uint32) (done bool, err error) {
	var there, requeued bool
	var buried string
	if err := q.d.row(ctx, q.d.sql.fate, []any{t.entry, t.claims}, &there, &requeued, &buried); err != nil {
		return false, err
	}
	switch v {
	case drivers.Ack:
		return !there && buried == "" && tried&(1<<v) != 0, nil
	case drivers.Requeue:
		return requeued, nil
	case drivers.Dead:
		return buried == "dead", nil
	}
	return buried == "rejected", nil
}

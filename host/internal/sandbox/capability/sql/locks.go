package sql

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// lock is an advisory lock.
type lock struct {
	key    string // the arguments that identify the lock in the pg_advisory functions, as SQL
	shared bool
}

func (l lock) call(function string) string {
	if l.shared {
		function += "_shared"
	}
	return "pg_catalog." + function + "(" + l.key + ")"
}

// count returns a query that tells how many times the session holds a lock. The lock must be pinned (see pin). The
// server reveals the count only by releasing the lock step by step, so the query then takes the lock again as often.
func (l lock) count() string {
	return fmt.Sprintf("WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE %s) "+
		"SELECT pg_catalog.count(%s) FROM pg_catalog.generate_series(1, (SELECT pg_catalog.max(n) FROM r))",
		l.call("pg_advisory_unlock"), l.call("pg_try_advisory_lock"))
}

// locks is what the host knows about the advisory locks in a run's transaction. Its size needs no limit, because the
// server's lock table bounds the number of locks.
type locks struct {
	pinned    map[lock]bool
	holds     []hold
	uncounted *client // the client that may have taken or released locks since holds was updated, or nil
}

// hold says how many times a client has taken a session-level advisory lock.
type hold struct {
	lock
	client *client
	times  int
}

// pin returns the statements that also take the given locks at transaction level, so that they last until the run's
// real commit. The guest believes that its writes are committed, and may release its locks. But other sessions must not
// get the locks before they can see those writes.
func (l *locks) pin(held []lock) (all []string) {
	if l.pinned == nil {
		l.pinned = map[lock]bool{}
	}
	for _, one := range held {
		if !l.pinned[one] {
			l.pinned[one] = true
			all = append(all, "SELECT "+one.call("pg_advisory_xact_lock"))
		}
	}
	return all
}

// mustCount reports whether the host must find out which client holds which advisory lock before the client next runs a
// statement.
func (t *transaction) mustCount(next *client) bool {
	return t.uncounted != nil && (t.uncounted != next || len(t.holds) > 0 || t.level == statement.RepeatableRead)
}

// countLocks finds out which client holds which advisory lock. The host must track this itself, because the server sees
// all clients as one session, and would grant the same lock to each of them.
func (t *transaction) countLocks(ctx context.Context, held []lock) error {
	c := t.uncounted
	t.uncounted = nil
	if len(held) == 0 {
		return nil
	}
	all := t.pin(held)
	for _, one := range held {
		all = append(all, one.count())
	}
	answers, err := t.conn.Query(ctx, all...)
	if err != nil {
		return err
	}
	t.holds = slices.DeleteFunc(t.holds, func(h hold) bool { return h.client == c })
	for i, answer := range answers[len(all)-len(held):] {
		times, err := strconv.Atoi(string(answer.Rows[0][0]))
		if err == nil {
			err = t.addHold(hold{held[i], c, times})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addHold records how often a client holds a lock: the session's total in own.times, minus the holds of other clients.
// It refuses the run if a real server would have made the client wait.
func (t *transaction) addHold(own hold) error {
	excluded := false
	for _, other := range t.holds {
		if other.lock == own.lock {
			own.times -= other.times
		}
		rival := other.key == own.key && other.client != own.client && !other.client.closed
		excluded = excluded || (rival && !(other.shared && own.shared))
	}
	switch {
	case own.times <= 0:
		return nil
	case excluded:
		return refuseForNow("two connections of this run take one advisory lock, but with transaction = true they share one session; " +
			"use pg_advisory_xact_lock in a transaction, or do one after the other")
	case t.level == statement.RepeatableRead:
		return refuse("an advisory lock guards nothing at repeatable read, because the run's snapshot is older than the lock; "+
			`use read committed or serializable, or sql = %q`, t.db.name)
	}
	t.holds = append(t.holds, own)
	return nil
}

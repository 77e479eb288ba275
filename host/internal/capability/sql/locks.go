package sql

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// lock is an advisory lock.
type lock struct {
	key    string // the arguments of its functions
	shared bool
}

func (l lock) call(function string) string {
	if l.shared {
		function += "_shared"
	}
	return "pg_catalog." + function + "(" + l.key + ")"
}

// count returns a query for how often the session has taken a lock that is pinned. The server tells that only to one who
// releases it, so the query takes it again.
func (l lock) count() string {
	return fmt.Sprintf("WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE %s) "+
		"SELECT pg_catalog.count(%s) FROM pg_catalog.generate_series(1, (SELECT pg_catalog.max(n) FROM r))",
		l.call("pg_advisory_unlock"), l.call("pg_try_advisory_lock"))
}

// locks is what the host knows about the advisory locks in a run's transaction. The server's table of locks bounds it.
type locks struct {
	pinned    map[lock]bool
	holds     []hold
	uncounted *client // may have taken or released some since holds was made
}

// hold says how often a client has taken a lock for its session.
type hold struct {
	lock
	client *client
	times  int
}

// pin returns the statements that take locks once more, for the server's transaction. The guest believes that its writes are
// committed, and may release its locks. Others must not get them before they can see those writes.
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

// mustCount reports whether it matters who has which lock before next runs a statement.
func (t *transaction) mustCount(next *client) bool {
	return t.uncounted != nil && (t.uncounted != next || len(t.holds) > 0 || t.level == statement.RepeatableRead)
}

// countLocks finds out which client holds which lock. The server sees one session, and would give a lock to all of them.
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

// addHold gives a client those of the session's holds of a lock that no other has.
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
		return clash("two connections of this run take one advisory lock, but with transaction = true they share one session; " +
			"use pg_advisory_xact_lock in a transaction, or do one after the other")
	case t.level == statement.RepeatableRead:
		return refuse("an advisory lock guards nothing at repeatable read, because the run's snapshot is older than the lock; "+
			`use read committed or serializable, or sql = %q`, t.db.name)
	}
	t.holds = append(t.holds, own)
	return nil
}

package sql

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// mode carries out the statements of a run.
type mode interface {
	// execute sets the result of the first work, and may set those of the others. An error ends the run.
	execute(ctx context.Context, c *client, works []*work, room func(int) error) error
	// drop rolls back the transaction of a connection that has ended.
	drop(c *client)
	// waits gives back what others can use while the run waits.
	waits()
	// leave rolls back, and gives back all connections.
	leave()
}

// seat implements capability.Seat. It begins with one place in the pool.
type seat struct {
	db          *database
	places      int
	waited      time.Duration // for places, during the run
	borrowed    bool          // a connection
	visit       capability.Visit
	grant       grant
	mode        mode          // nil before Enter
	transaction *transaction  // the mode, or nil
	left        chan struct{} // closed by Leave; nil unless a worker waits for that
}

const (
	// ownTime is how long the server may take for the host's statements before and after a run.
	ownTime = 30 * time.Second
	// resetTime is how long it may take to clean a connection. Then the host closes that.
	resetTime = 5 * time.Second
)

// Enter implements capability.Seat.
func (s *seat) Enter(ctx context.Context, v capability.Visit) (capability.Entry, error) {
	s.visit, s.grant = v, grantOf(v.Grant)
	if !s.db.Commits(v.Grant, v.Durable) && !v.RollBack {
		s.mode = &pooler{seat: s}
		return capability.Entry{}, nil
	}
	t := &transaction{seat: s}
	if s.mode, s.transaction = t, t; s.visit.Key == nil {
		return capability.Entry{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, ownTime)
	defer cancel()
	e, err := t.begin(ctx, statement.Unnamed)
	if errors.Is(err, pool.ErrLost) || refusedWrite(err) { // an idle connection may be lost, or lead to a former primary
		e, err = t.begin(ctx, statement.Unnamed)
	}
	t.step = e.Step
	return e, s.db.noteEntry(err)
}

// Begin implements capability.Seat. A durable run may make requests for long before its first statement.
func (s *seat) Begin() {
	if s.visit.Durable {
		s.mode.leave()
	}
}

// Pending implements capability.Seat.
func (s *seat) Pending() bool { return s.transaction != nil && s.transaction.acted }

// Commit implements capability.Seat.
func (s *seat) Commit(outcome []byte) *abi.End {
	if s.transaction == nil && (s.visit.Tally.Attempt() == 1 || !s.borrowed) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), ownTime)
	defer cancel()
	var err error
	if s.transaction == nil {
		err = s.confirmEarlier(ctx)
	} else {
		err = s.transaction.commitRun(ctx, outcome)
	}
	if err == nil {
		return nil
	}
	end := s.endFor(err, "sql: "+err.Error())
	return &end
}

// Leave implements capability.Seat.
func (s *seat) Leave() {
	if s.mode != nil {
		s.mode.leave()
	}
	s.keepPlaces(0)
	if s.left != nil {
		close(s.left)
		s.left = nil
	}
}

func (s *seat) keepPlaces(n int) {
	for ; s.places > n; s.places-- {
		s.db.pool.Release()
	}
}

// errNoPlace means that a run has waited too long for the pool.
var errNoPlace = errors.New("the pool has had no connection in time")

// borrow returns another connection to a run that has some already. A run does not spend all its time on waiting for it.
func (s *seat) borrow(ctx context.Context, has int) (*pool.Conn, error) {
	if s.places <= has {
		waiting, cancel := context.WithTimeout(ctx, s.visit.Timeout/2-s.waited)
		defer cancel()
		began := time.Now()
		err := s.db.pool.Take(waiting, s.places)
		if s.waited += time.Since(began); err != nil {
			return nil, fmt.Errorf("%w (databases.%s.pool): %w", errNoPlace, s.db.name, err)
		}
		s.places++
	}
	s.borrowed = true
	return s.db.pool.Get(ctx)
}

// reset gives a connection back, without what the run has left on it.
func (s *seat) reset(c *pool.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), resetTime)
	defer cancel()
	c.Reset(ctx)
	s.db.pool.Put(c)
}

// idleMargin is how much longer than its handler's timeout a transaction may be idle.
const idleMargin = 5 * time.Second

// idleLimit returns the statement that makes the server end the transaction of a host that is frozen or cut off.
func (s *seat) idleLimit() string {
	return fmt.Sprintf("SET LOCAL idle_in_transaction_session_timeout = %d", min((s.visit.Timeout+idleMargin).Milliseconds(), 1<<31-1))
}

// excuse returns why the database is to blame for a run that has missed its deadline, or nil.
func (s *seat) excuse() error {
	switch {
	case !s.db.pool.Reachable():
		return fmt.Errorf("database %s %w", s.db.name, capability.ErrUnreachable)
	case s.waited > s.visit.Timeout/10:
		return fmt.Errorf("%w (databases.%s.pool)", errNoPlace, s.db.name)
	}
	return nil
}

// maxExcused is from how many interruptions on the trouble counts against a message. It may cause that itself.
const maxExcused = 20

// endFor returns the end of a run that the database has failed. If a message may well work the next time, it spends no attempt.
func (s *seat) endFor(err error, text string) abi.End {
	if own := (*refusal)(nil); errors.As(err, &own) {
		return own.end(text)
	}
	var refused *pgconn.PgError
	passing := !errors.As(err, &refused) || refused.Code == codeSerialization || refused.Code == codeDeadlock ||
		refusedWrite(err) || errors.Is(err, pool.ErrLost)
	noPrimary := errors.Is(err, errDemoted) && s.db.pool.ReadOnly() // no message can cause that
	if passing && s.visit.Tally.Interruptions < maxExcused || errors.Is(err, errTaken) || noPrimary {
		return abi.End{Cause: abi.Interrupted, Text: text}
	}
	return abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Retry, Code: abi.CodeRetry, Text: text}, Text: text}
}

package sql

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// Follow takes the user and the password for each new connection from current. Package resources calls it.
func (d *database) Follow(current func() (drivers.Settings, error)) {
	login := func() (url, password string, err error) {
		s, err := current()
		return s.Text("url"), s.Text("password"), err
	}
	d.pool.Follow(login)
	d.forWorkers.pool.Follow(login)
}

// errDemoted ends a run in place of the server's error, which the handler would take for its own fault.
var errDemoted = errors.New("the server has turned read-only, as after a switchover; the host connects again")

func refusedWrite(err error) bool {
	var refused *pgconn.PgError
	return errors.As(err, &refused) && refused.Code == pool.CodeReadOnly
}

// checkDemotion follows a result, before the client knows it.
func (s *session) checkDemotion(c *client, w *work) {
	const setting = "transaction_read_only"
	sets := len(w.Configs) > 0 || w.Verb == "SET" || w.Verb == "DO"
	if (w.Kind == statement.SetCharacteristics && w.ReadOnly) || (sets && strings.Contains(strings.ToLower(w.Text), setting)) {
		c.choseReadOnly = true
	}
	for _, config := range w.Configs {
		if name, _ := w.argument(config.Name); name != nil && strings.HasSuffix(*name, setting) {
			c.choseReadOnly = true
		}
	}
	if w.demoted && !c.readOnly && !c.choseReadOnly {
		s.seat().db.demoted.note(errDemoted)
		s.fault, s.faultedAt = errDemoted, w.Shape(nil)
		s.fail()
	}
}

// A commit that waits for a synchronous standby becomes visible when that wait is cancelled, or the server restarts. So what a
// later run finds may be on the primary alone. The standby confirms in order: if it has a newer commit, it has that one too.

// hasStandby reports whether commits wait for a standby.
func hasStandby(ctx context.Context, c *pool.Conn) (bool, error) {
	answers, err := c.Query(ctx, "SELECT pg_catalog.current_setting('synchronous_standby_names', true) <> '' AND NOT pg_catalog.pg_is_in_recovery()")
	return err == nil && string(answers[0].Rows[0][0]) == "t", err
}

// confirm returns when a synchronous standby, if there is one, has all that is committed. For that it rolls back the
// connection's transaction, and commits a write.
func confirm(ctx context.Context, c *pool.Conn, write string) error {
	if has, err := hasStandby(ctx, c); !has {
		return err
	}
	all := []string{"ROLLBACK", "BEGIN ISOLATION LEVEL READ COMMITTED", write, "COMMIT"}
	if c.Status == idle {
		all = all[1:]
	}
	if _, err := c.Query(ctx, all...); err != nil {
		return fmt.Errorf("wait until the synchronous standby has the writes of an earlier run: %w", err)
	}
	return nil
}

// confirmEarlier follows a repeated run without an inbox. It may have found the writes of an earlier run, and so made none.
func (s *seat) confirmEarlier(ctx context.Context) error {
	s.mode.leave()
	c, err := s.borrow(ctx, 0)
	if err != nil {
		return err
	}
	defer s.reset(c)
	// This write needs no table, and logical replication does not see it.
	err = confirm(ctx, c, "SELECT pg_catalog.lo_unlink(pg_catalog.lo_create(0))")
	if refusedWrite(err) && !c.Demoted() { // a role that only reads
		return nil
	}
	return err
}

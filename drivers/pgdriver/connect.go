package pgdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgcause"
)

const dialTimeout = 5 * time.Second

// minDescriptions is how many descriptions of statements a connection can keep, even if the URL asks for none.
const minDescriptions = 64

// badLogin is the class of the error codes for a login that the server refuses.
const badLogin = "28"

// readOnly is the error code of a standby for a write.
const readOnly = "25006"

// poolConfig returns the URL's settings with the other options applied. It reads the files of the login and of certificates.
func (o Options) poolConfig() (*pgxpool.Config, error) {
	if o.source != nil {
		now := o.source.Current()
		o.URL, o.User, o.Password = now.Text("url"), now.Text("user"), now.Text("password")
	}
	c, err := pgxpool.ParseConfig(o.URL)
	if err != nil {
		return nil, err
	}
	o.adjust(c.ConnConfig)
	c.PingTimeout = o.AnswerTimeout / 2
	return c, refreshRoots(&c.ConnConfig.Config)
}

func (o Options) adjust(c *pgx.ConnConfig) {
	if o.User != "" {
		c.User = o.User
	}
	if o.Password != "" {
		c.Password = o.Password
	}
	if c.RuntimeParams["application_name"] == "" {
		c.RuntimeParams["application_name"] = o.Name
	}
	// The client needs both, whatever the database's defaults are. A pooler keeps them apart for each of its clients.
	c.RuntimeParams["client_encoding"] = "UTF8"
	c.RuntimeParams["standard_conforming_strings"] = "on"
	if c.ValidateConnect == nil && len(servers(&c.Config)) > 1 { // the URL has no target_session_attrs
		c.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	if c.ConnectTimeout <= 0 {
		c.ConnectTimeout = dialTimeout
	}
	// If the server vanishes without closing an idle connection, the system notices within half a minute.
	alive := net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}
	c.DialFunc = (&net.Dialer{KeepAliveConfig: alive}).DialContext
}

// where returns the address without user and password, for messages.
func (o Options) where() string {
	c, err := pgconn.ParseConfig(o.URL)
	if err != nil {
		return "the given url"
	}
	return strings.Join(servers(c), ",") + "/" + c.Database
}

// servers returns the addresses that a URL names.
func servers(c *pgconn.Config) []string {
	all := []string{net.JoinHostPort(c.Host, fmt.Sprint(c.Port))}
	for _, f := range c.Fallbacks {
		all = append(all, net.JoinHostPort(f.Host, fmt.Sprint(f.Port)))
	}
	return slices.Compact(all) // each may be there with and without TLS
}

// connect checks the server and creates the pool.
func (d *Driver) connect(ctx context.Context) error {
	c, err := d.o.poolConfig()
	if err != nil {
		return err
	}
	c.ConnConfig.DialFunc = d.conns.Watch(c.ConnConfig.DialFunc)
	if d.server, err = inspect(ctx, c.ConnConfig, d.o.AnswerTimeout); err != nil {
		return err
	}
	if d.server.pooling == fullSessionPool {
		c.MaxConns, c.MinConns, c.MinIdleConns = 1, 0, 0
	}
	// This mode prepares no statement under a name. Only direct connections use the mode of the URL.
	d.directMode, c.ConnConfig.DefaultQueryExecMode = c.ConnConfig.DefaultQueryExecMode, pgx.QueryExecModeCacheDescribe
	c.ConnConfig.DescriptionCacheCapacity = max(c.ConnConfig.DescriptionCacheCapacity, minDescriptions)
	d.localSettings = d.o.settingsSQL(true)
	c.BeforeConnect, c.AfterConnect = d.configure, d.session
	d.handlers = connect.NewShare(max(1, int(c.MaxConns)-1), d.o.AnswerTimeout)
	d.pool, err = pgxpool.NewWithConfig(ctx, c)
	return err
}

// configure completes the configuration of a new connection of the pool.
func (d *Driver) configure(_ context.Context, c *pgx.ConnConfig) error {
	if err := d.reread(c); err != nil {
		return err
	}
	if d.server.pooling != noPooler {
		neverCancel(c) // statement_timeout ends a statement that the driver has given up
	}
	return nil
}

// do runs f, which talks to the server, for at most AnswerTimeout. It notes whether the connection works.
func (d *Driver) do(ctx context.Context, f func(ctx context.Context) error) error {
	caller, begun := ctx, time.Now()
	ctx, cancel := context.WithTimeout(ctx, d.o.AnswerTimeout)
	defer cancel()
	err := f(ctx)
	if !connect.GaveUp(caller) { // otherwise the connection may still be fine
		d.note(ctx, begun, err)
	}
	return err
}

// each runs a statement and calls f for every row.
func (d *Driver) each(ctx context.Context, sql string, args []any, f func(rows pgx.Rows) error) error {
	return d.do(ctx, func(ctx context.Context) error {
		_, err := d.query(ctx, sql, args, f)
		return err
	})
}

// exec runs a statement and returns the number of rows that it changed.
func (d *Driver) exec(ctx context.Context, sql string, args ...any) (n int64, err error) {
	err = d.do(ctx, func(ctx context.Context) error {
		tag, err := d.query(ctx, sql, args, nil)
		if err == nil {
			n = tag.RowsAffected()
		}
		return err
	})
	return n, err
}

// row runs a statement that returns one row. The error is pgx.ErrNoRows if it returns none.
func (d *Driver) row(ctx context.Context, sql string, args []any, into ...any) error {
	found := false
	err := d.each(ctx, sql, args, func(rows pgx.Rows) error {
		found = true
		return rows.Scan(into...)
	})
	if err == nil && !found {
		return pgx.ErrNoRows
	}
	return err
}

// note logs when the connection is lost and when it works again. ctx was that of the call.
func (d *Driver) note(ctx context.Context, begun time.Time, err error) {
	if sqlstate(err) == readOnly { // after a failover, the same name may lead new connections to the new primary
		d.pool.Reset()
	}
	if !broken(err) {
		if !temporary(err) && d.away.CompareAndSwap(true, false) {
			d.log.Info("connection to PostgreSQL is back", slog.String("server", d.o.where()))
		}
		return
	}
	if ctx.Err() != nil {
		d.conns.CloseSilent(begun) // if one connection gets no answer, the others will not either
		d.pool.Reset()
	}
	if d.queues.Closed() {
		return
	}
	if d.away.CompareAndSwap(false, true) {
		d.log.Warn("connection to PostgreSQL lost, reconnecting",
			slog.String("server", d.o.where()), slog.Any("error", pgcause.Of(err)))
	}
}

// broken reports whether err means that the server could not be reached or is shutting down.
func broken(err error) bool {
	if err == nil || errors.Is(err, pgx.ErrNoRows) {
		return false
	}
	code := sqlstate(err)
	return code == "" || strings.HasPrefix(code, "08") || strings.HasPrefix(code, "57P")
}

// uncertain reports whether the statement may have been executed in spite of err.
func uncertain(err error) bool {
	var connect *pgconn.ConnectError
	return broken(err) && !pgconn.SafeToRetry(err) && !errors.As(err, &connect)
}

// temporary reports whether trying again can help. That is so if the server is starting, stopping or full, if
// another transaction held a lock, if a statement took too long, and if a failover led us to a standby. It is also so
// for a refused login, because the server and the password's file never change at the same moment.
func temporary(err error) bool {
	code := sqlstate(err)
	switch {
	case code == "":
		return broken(err)
	case code == readOnly, code == "55P03": // lock not available
		return true
	}
	for _, class := range []string{"08", badLogin, "40", "53", "57", "58"} {
		if strings.HasPrefix(code, class) {
			return true
		}
	}
	// Unknown or duplicate prepared statement: a pooler in transaction mode passes for the server itself.
	return code == "26000" || code == "42P05"
}

// hopeless reports whether err will not go away by waiting.
func hopeless(err error) bool { return err != nil && !temporary(err) && !errors.Is(err, pgx.ErrNoRows) }

// wrap says what failed. If the connection failed because the driver was closed, the cause is drivers.ErrClosed.
func (d *Driver) wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	gaveUp := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	if d.queues.Closed() && sqlstate(err) == "" && !gaveUp {
		err = drivers.ErrClosed
	}
	return fmt.Errorf("%s: %w", what, explain(err))
}

// explain adds the remedy to the error of a failed connection, or of a server that takes no writes.
func explain(err error) error {
	if sqlstate(err) == readOnly {
		return fmt.Errorf("%w; the server is read-only: turn default_transaction_read_only off, or promote the standby", err)
	}
	return pgcause.Of(err)
}

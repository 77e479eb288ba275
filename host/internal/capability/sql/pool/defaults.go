package pool

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// withISODates returns a connection that writes dates as drivers expect, and reads them in the database's own order. A DateStyle in
// the handshake hides that order, so the first try has none.
func withISODates(ctx context.Context, c *pgconn.Config, first *pgconn.PgConn) (*pgconn.PgConn, error) {
	style, order, reported := strings.Cut(first.ParameterStatus("DateStyle"), ", ")
	if style == "ISO" || !reported || Sets(c, "DateStyle") {
		return first, nil
	}
	if err := first.Close(ctx); err != nil {
		return nil, err
	}
	c.RuntimeParams["DateStyle"] = "ISO, " + order
	return pgconn.ConnectConfig(ctx, c)
}

// OwnZone returns the time zone that other programs get with the same URL. That takes a connection of its own, because a session
// cannot see what its handshake has overridden.
func (p *Pool) OwnZone(ctx context.Context) (string, error) {
	c, _, err := p.config()
	if err != nil {
		return "", err
	}
	if plain, err := pgconn.ParseConfig(p.url); err == nil { // Config has reported the error
		c.RuntimeParams = plain.RuntimeParams
	}
	pg, err := pgconn.ConnectConfig(ctx, c)
	if err != nil {
		return "", err
	}
	return pg.ParameterStatus("TimeZone"), pg.Close(ctx)
}

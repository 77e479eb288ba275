package pool

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgcause"
)

// Limits are what a server allows a URL.
type Limits struct {
	// Connections has the limits of the server, the role and the database. It is empty behind a pooler, whose own pool
	// decides how many connections the server gets.
	Connections []Limit
	// Timeouts has the settings that end a session in the middle of a run, if they are on.
	Timeouts map[string]time.Duration
	// DriverPool is the size that pgx gives a pool with this URL.
	DriverPool int
}

// Limit is a number of connections. It is equal for all URLs that share it.
type Limit struct {
	server  string
	Setting string
	Max     int
}

// Superusers may use the reserved connections, and are free of the limits of roles and databases.
const (
	sqlServer = `SELECT pg_backend_pid(), extract(epoch FROM pg_postmaster_start_time()) || ' ' || current_setting('port')`
	sqlLimits = `SELECT setting, most FROM pg_roles r, pg_database d, LATERAL (VALUES
	('max_connections', current_setting('max_connections')::int - CASE WHEN rolsuper THEN 0 ELSE
		current_setting('superuser_reserved_connections')::int + coalesce(current_setting('reserved_connections', true)::int, 0) END),
	('CONNECTION LIMIT of role ' || rolname, CASE WHEN NOT rolsuper THEN rolconnlimit END),
	('CONNECTION LIMIT of database ' || datname, CASE WHEN NOT rolsuper THEN datconnlimit END)) AS l (setting, most)
WHERE rolname = session_user AND datname = current_database() AND most >= 0`
	sqlTimeouts = `SELECT name, setting FROM pg_settings WHERE name IN ('transaction_timeout', 'idle_session_timeout') AND setting <> '0'`
)

// AskLimits asks the server of a URL, which may have the parameters of pgx. user and password may be "".
func AskLimits(ctx context.Context, url, user, password string) (l Limits, err error) {
	c, err := Config(url, password)
	if err != nil {
		return l, err
	}
	driver, err := pgxpool.ParseConfig(url)
	if err != nil {
		return l, errors.New("the url has a wrong parameter of pgx") // its own error has the URL
	}
	c.RuntimeParams = driver.ConnConfig.RuntimeParams
	if user != "" {
		c.User = user
	}
	ctx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	pg, err := pgconn.ConnectConfig(ctx, c)
	if err != nil {
		return l, pgcause.Of(err)
	}
	defer func() { err = errors.Join(err, pg.Close(ctx)) }()
	results, err := pg.Exec(ctx, sqlServer+"; "+sqlLimits+"; "+sqlTimeouts).ReadAll()
	if err != nil {
		return l, err
	}
	number := func(text []byte) int {
		n, bad := strconv.Atoi(string(text))
		err = errors.Join(err, bad)
		return n
	}
	l = Limits{Timeouts: map[string]time.Duration{}, DriverPool: int(driver.MaxConns)}
	if server := results[0].Rows[0]; number(server[0]) == int(pg.PID()) { // a pooler makes up the id that it announces
		for _, row := range results[1].Rows {
			l.Connections = append(l.Connections, Limit{string(server[1]), string(row[0]), number(row[1])})
		}
	}
	for _, row := range results[2].Rows {
		l.Timeouts[string(row[0])] = time.Duration(number(row[1])) * time.Millisecond
	}
	return l, err
}

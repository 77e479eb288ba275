package pghistory

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgcause"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// connections is a pool that is made when it is first needed, because its URL may name files that are not there yet.
type connections struct {
	maximum int32
	mu      sync.Mutex
	pool    *pgxpool.Pool
}

// crowdedTime is how long a server may have no room for another connection.
const crowdedTime = 10 * time.Second

// acquire gives each try to connect some time. While the server has no room, it waits for that or for a connection of its own.
func (c *connections) acquire(ctx context.Context, o Options, each time.Duration) (*pgxpool.Conn, error) {
	p, err := c.open(o)
	if err != nil {
		return nil, err
	}
	for began := time.Now(); ; {
		connecting, cancel := context.WithTimeout(ctx, each)
		conn, err := p.Acquire(connecting)
		cancel()
		if err == nil {
			return conn, nil
		}
		err = pgcause.Of(err)
		crowded := codeOf(err) == tooMany
		if !crowded || time.Since(began) > crowdedTime || !clock.Sleep(ctx, 100*time.Millisecond+rand.N(200*time.Millisecond)) {
			return nil, unreachable{err, crowded || errors.Is(connecting.Err(), context.DeadlineExceeded)}
		}
	}
}

func (c *connections) open(o Options) (*pgxpool.Pool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pool != nil {
		return c.pool, nil
	}
	if _, err := o.login(); err != nil {
		return nil, err
	}
	config, err := pgxpool.ParseConfig(o.URL)
	if err != nil {
		return nil, errors.New("the url has a wrong parameter of pgx")
	}
	config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error {
		login, err := o.login()
		if err == nil {
			c.Config = *login
		}
		return err
	}
	// No statement is prepared, so each plan is made for its values and partitions.
	config.ConnConfig.DefaultQueryExecMode, config.ConnConfig.DescriptionCacheCapacity = pgx.QueryExecModeCacheDescribe, 256
	config.MaxConns = c.maximum
	// Only new connections learn that their database or role was made read-only.
	config.MaxConnIdleTime, config.MaxConnLifetime = time.Minute, min(config.MaxConnLifetime, time.Minute)
	c.pool, err = pgxpool.NewWithConfig(context.Background(), config)
	return c.pool, err
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pool != nil {
		c.pool.Close()
	}
}

// ErrUnreachable means that the host cannot connect to the database.
var ErrUnreachable = errors.New("the database does not answer")

type unreachable struct {
	err error
	// slow is true if it has taken long to learn that.
	slow bool
}

func (u unreachable) Error() string {
	if codeOf(u.err) != "" { // the server has answered
		return u.err.Error()
	}
	return ErrUnreachable.Error() + ": " + u.err.Error()
}

func (u unreachable) Is(target error) bool { return target == ErrUnreachable }

package redisdriver_test

import (
	"errors"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

// Steps that most tests use.
var (
	openQueue  = queuetest.Open
	closeAll   = queuetest.Close
	send       = queuetest.Send
	receive    = queuetest.Take
	empty      = queuetest.Nothing
	settle     = queuetest.SettleAll
	hasCounts  = queuetest.HasCounts
	eventually = queuetest.Eventually
)

// patience is the longest wait for something that must happen.
const patience = queuetest.Patience

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	servertest.Parallel(10)
	os.Exit(tests.Run())
}

func open(t testing.TB, s *redistest.Server, o redisdriver.Options) *redisdriver.Driver {
	t.Helper()
	if o.URL == "" {
		o.URL = s.URL
	}
	d, err := redisdriver.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// client opens a plain connection.
func client(t testing.TB, s *redistest.Server) *redis.Client {
	t.Helper()
	o, err := redis.ParseURL(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	c := redis.NewClient(o)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// raw sends one command, as redis-cli would, and fails the test if the server refuses it.
func raw(t testing.TB, c *redis.Client, args ...any) any {
	t.Helper()
	v, err := c.Do(t.Context(), args...).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		t.Fatalf("%v: %v", args, err)
	}
	return v
}

// worker opens a queue on its own connection.
func worker(t testing.TB, s *redistest.Server, o redisdriver.Options, qo drivers.QueueOptions) drivers.Queue {
	t.Helper()
	d := open(t, s, o)
	t.Cleanup(func() { closeAll(t, d) })
	return openQueue(t, d, qo)
}

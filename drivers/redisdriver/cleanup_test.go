package redisdriver_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// Expired values free their memory although nothing is written, even on a full server.
func TestExpiredValuesAreDeleted(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, d := client(t, s), open(t, s, quickReap)
	defer closeAll(t, d)
	if err := openBucket(t, d, "b").Put(t.Context(), []byte("stays"), []byte("v"), time.Hour); err != nil {
		t.Fatal(err)
	}
	raw(t, c, "eval", `for n = 1000, 3500 do
  redis.call('INCRBY', KEYS[3], 5 * redis.call('HSET', KEYS[1], n, 'v'))
  redis.call('ZADD', KEYS[2], 1, n)
end`, 3, "guesthand-kv:{b}:values", "guesthand-kv:{b}:ends", "guesthand-kv:{b}:bytes")
	fill(t, s)
	eventually(t, "one value is left", func() bool { return raw(t, c, "hlen", "guesthand-kv:{b}:values") == int64(1) })
	if bytes := raw(t, c, "get", "guesthand-kv:{b}:bytes"); bytes != "6" {
		t.Errorf("the bucket counts %v bytes, want 6", bytes)
	}
}

// The server has evicted the values, but not their times. The clean-up still comes to an end.
func TestTimesWithoutValuesAreDeleted(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, d := client(t, s), open(t, s, quickReap)
	defer closeAll(t, d)
	openBucket(t, d, "b")
	raw(t, c, "eval", "for n = 1, 1500 do redis.call('ZADD', KEYS[1], 1, n) end", 1, "guesthand-kv:{b}:ends")
	eventually(t, "no time is left", func() bool { return raw(t, c, "zcard", "guesthand-kv:{b}:ends") == int64(0) })
}

// After a full step, the next follows without a pause. With the pauses, these 40 steps would outlast the test's patience.
func TestDeadLettersAreDroppedWithoutPause(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "appendonly no")
	c := client(t, s)
	raw(t, c, "eval", "for n = 1, 40003 do redis.call('ZADD', KEYS[1], n, n) end", 1, "guesthand:{q}:dead")
	worker(t, s, redisdriver.Options{ReapEvery: patience / 30}, drivers.QueueOptions{DeadMax: 3})
	eventually(t, "the limit holds", func() bool { return raw(t, c, "zcard", "guesthand:{q}:dead") == int64(3) })
}

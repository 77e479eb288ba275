package redisdriver_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

func TestFormerKeys(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw(t, client(t, s), "set", "guesthand:{q}:k:old", "first")
	queuetest.FormerKeys(t, worker(t, s, redisdriver.Options{}, drivers.QueueOptions{}))
}

func TestBareEntries(t *testing.T) {
	t.Parallel()
	queuetest.BareEntries(t, worker(t, redistest.Start(t), redisdriver.Options{}, drivers.QueueOptions{}))
}

// Released hosts read and write exactly these keys.
func TestStoredFormat(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, d := client(t, s), open(t, s, redisdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	q := openQueue(t, d, drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "m", Job: "job", Key: "k", Payload: []byte("p")})
	queuetest.Settle(t, q, drivers.Settlement{Delivery: receive(t, q, 1)[0], Verdict: drivers.Requeue, Carry: queuetest.StoredCarry})
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Put(t.Context(), []byte("k"), []byte("v"), 0); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{
		"hget guesthand:{q}:meta format": "1",
		"get guesthand:{q}:k:3:job:k":    "m",
		"hget guesthand:{q}:m:1 id":      "m",
		"hget guesthand:{q}:m:1 job":     "job",
		"hget guesthand:{q}:m:1 payload": "p",
		"hget guesthand:{q}:m:1 headers": `{"Guesthand-Key":["k"]}`,
		"hget guesthand:{q}:m:1 state":   "st",
		"hget guesthand:{q}:m:1 stalls":  "3",
		"hget guesthand:{q}:m:1 carry": `{"failures":1,"delays":2,"interruptions":4,"unrouted":5,"prior":6,` +
			`"errors":[{"attempt":7,"at":"0001-01-01T00:00:00Z","outcome":"retry","cause":"trap","text":"no"}]}`,
		"hget guesthand-kv:{b}:values k": "v",
		"get guesthand-kv:{b}:bytes":     "2",
	} {
		var args []any
		for arg := range strings.FieldsSeq(command) {
			args = append(args, arg)
		}
		if got := raw(t, c, args...); got != want {
			t.Errorf("%s: %v, want %s", command, got, want)
		}
	}
	if got := receive(t, q, 1)[0].Carry; !reflect.DeepEqual(got, queuetest.StoredCarry) {
		t.Errorf("read %+v", got)
	}

	raw(t, c, "hset", "guesthand-kv:{b}:meta", "format", 2)
	if _, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"}); err == nil || !strings.Contains(err.Error(), "newer guesthand") {
		t.Errorf("a bucket of a newer version: %v", err)
	}
}

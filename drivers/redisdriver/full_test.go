package redisdriver_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// fill lowers the server's limit below what an empty server needs.
func fill(t *testing.T, s *redistest.Server) {
	t.Helper()
	raw(t, client(t, s), "config", "set", "maxmemory", "1")
}

func openBucket(t *testing.T, d *redisdriver.Driver, name string) drivers.Bucket {
	t.Helper()
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func isOOM(err error) bool { return strings.Contains(fmt.Sprint(err), "OOM") }

func TestExpendableBucketLeavesRoom(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw(t, client(t, s), "config", "set", "maxmemory", "40mb")
	d := open(t, s, quickReap)
	defer closeAll(t, d)
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxBytes: 1 << 30, Expendable: true})
	stored := -1
	for ; err == nil; stored++ {
		err = b.Put(t.Context(), fmt.Append(nil, stored), make([]byte, 1e6), 0)
	}
	if stored != 5 || !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("the bucket took %d MB and then said %v, want 5 MB and ErrQuota", stored, err)
	}
}

// After a bucket with LeaveRoom has taken all that it gets, new messages still fit. It gets nothing of the reserve.
func TestLeaveRoom(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "maxmemory 32mb", "appendonly no")
	d := open(t, s, quickReap)
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	b := queuetest.LeavingRoom(t, d)
	if n := queuetest.FillBucket(t, b); n == 0 {
		t.Error("the bucket of an empty server took no value")
	}
	queuetest.Send(t, q, drivers.Message{Payload: make([]byte, 100<<10)})
	fill(t, s)
	if err := b.Put(t.Context(), []byte("small"), nil, 0); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("Put() on a full server = %v, want ErrQuota", err)
	}
	if err := b.(drivers.Clearer).Clear(t.Context()); err != nil {
		t.Errorf("Clear() on a full server = %v, want nil", err)
	}
}

// A host can start on a full server, and it and its handlers can store values. Producers cannot write.
func TestFullServerServesHosts(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw(t, client(t, s), "hset", "guesthand:{q}:m:orphan", "job", "job", "payload", "") // its RPUSH was refused
	fill(t, s)
	d := open(t, s, quickReap)
	defer closeAll(t, d)
	ctx, key := t.Context(), []byte("key")
	for _, name := range []string{"guesthand.journals", "resize"} {
		b := openBucket(t, d, name)
		err := errors.Join(b.Create(ctx, key, []byte("1"), time.Hour), b.Put(ctx, key, []byte("2"), 0),
			b.(drivers.Replacer).Replace(ctx, key, []byte("2"), []byte("three"), 0))
		if got, _ := b.Get(ctx, key); err != nil || string(got) != "three" {
			t.Errorf("%s has %q: %v", name, got, err)
		}
		if err := b.Create(ctx, key, nil, 0); !errors.Is(err, drivers.ErrExists) {
			t.Errorf("%s: a second create: %v", name, err)
		}
	}
	b := openBucket(t, d, "guesthand.results")
	errs := b.(drivers.BulkWriter).WriteMany(ctx, []drivers.BucketWrite{{Key: []byte("gone")}, {Key: []byte("gone"), Delete: true},
		{Key: key, Delete: true}, {Key: key, Value: []byte("stays")}})
	got, err := b.(drivers.BulkReader).ReadMany(ctx, [][]byte{[]byte("gone"), key})
	if err = errors.Join(append(errs, err)...); err != nil || got[0] != nil || string(got[1]) != "stays" {
		t.Errorf("writes in bulk have left %q: %v", got, err)
	}
	q := openQueue(t, d, drivers.QueueOptions{Lease: 100 * time.Millisecond})
	if err := q.Send(ctx, []drivers.Message{{Job: "job"}})[0].Err; !isOOM(err) {
		t.Errorf("a new message: %v", err)
	}
	if m := receive(t, q, 1)[0]; m.ID != "orphan" {
		t.Errorf("received %s", m.ID)
	}
}

// Follow-up messages may exceed the limit of a full server by 16 MiB. Other messages in their batch may not.
func TestFollowUpsOnFullServer(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "appendonly no")
	q := worker(t, s, redisdriver.Options{AnswerTimeout: patience}, drivers.QueueOptions{})
	fill(t, s)
	followUp := func(size int) drivers.Message {
		return drivers.Message{Job: "job", Headers: drivers.Header{abi.HeaderParent: {"1"}}, Payload: make([]byte, size)}
	}
	errs := queuetest.SendResults(t, q, followUp(1), drivers.Message{Job: "job"}, followUp(1<<20), followUp(15<<20))
	if errs[0] != nil || !isOOM(errs[1]) || errs[2] != nil {
		t.Errorf("a new message between two follow-up messages: %v", errs[:3])
	}
	if !strings.Contains(fmt.Sprint(errs[3]), "reserve of 16 MiB") || drivers.Refused(errs[3]) {
		t.Errorf("beyond the reserve: %v, want an error that passes", errs[3])
	}
	queuetest.HasCounts(t, q, drivers.Counts{Depth: 2})
}

// On a full server each bucket grows by at most 16 MiB, however large it was before.
func TestReserveIsBounded(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "appendonly no")
	d := open(t, s, redisdriver.Options{AnswerTimeout: patience})
	defer closeAll(t, d)
	ctx, b, value := t.Context(), openBucket(t, d, "guesthand.journals"), make([]byte, 5<<20)
	put := func(keys ...string) (err error) {
		for _, key := range keys {
			err = errors.Join(err, b.Put(ctx, []byte(key), value, 0))
		}
		return err
	}
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	must("with room", put("before"))
	fill(t, s)
	must("within the reserve", put("1", "2", "3"))
	err := put("4")
	if !strings.Contains(fmt.Sprint(err), "reserve of 16 MiB") || drivers.Refused(err) || errors.Is(err, drivers.ErrQuota) ||
		!errors.Is(err, drivers.ErrFull) {
		t.Fatalf("beyond the reserve: %v, want an error that passes", err)
	}
	must("a value of the same size", put("3"))
	must("another bucket", openBucket(t, d, "guesthand.hosts").Put(ctx, []byte("key"), value, 0))
	must("after a delete", errors.Join(b.Delete(ctx, []byte("1")), put("4")))

	raw(t, client(t, s), "config", "set", "maxmemory", "0")
	must("with room again", b.Put(ctx, []byte("small"), nil, 0))
	fill(t, s)
	must("with a new reserve", put("5"))
}

// If the server refuses all writes for a while, the log says why nothing is received.
func TestRefusedReceiveIsLogged(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	var log queuetest.Log
	q := worker(t, s, redisdriver.Options{Logger: log.Logger()}, drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "m")
	raw(t, client(t, s), "config", "set", "min-replicas-to-write", "1")
	eventually(t, "a warning", func() bool {
		queuetest.Nothing(t, q, 100*time.Millisecond)
		return strings.Contains(log.String(), "NOREPLICAS")
	})
	raw(t, client(t, s), "config", "set", "min-replicas-to-write", "0")
	if receive(t, q, 1); !strings.Contains(log.String(), "works again") {
		t.Errorf("logged %s", log.String())
	}
}

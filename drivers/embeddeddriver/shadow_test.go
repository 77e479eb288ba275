//go:build unix

package embeddeddriver_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// The folders of streams, from the store on.
const (
	streams   = "/jetstream/GUESTHAND/streams/"
	workDir   = streams + "guesthand_q/"
	deadDir   = streams + "guesthand-dead_q/"
	bucketDir = streams + "KV_guesthand-kv_aDOTb/"
)

// broker is an open store with a fair queue and a bucket.
type broker struct {
	*embeddeddriver.Driver
	t      *testing.T
	q      drivers.Queue
	values drivers.Bucket
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		ok(t, err)
		return v
	}
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openAll(t *testing.T, o embeddeddriver.Options) *broker {
	t.Helper()
	b := &broker{Driver: must(embeddeddriver.Open(t.Context(), o))(t), t: t}
	t.Cleanup(func() { closeAll(t, b) })
	queue := queueOptions()
	queue.Fair = true
	b.q = must(b.OpenQueue(t.Context(), queue))(t)
	b.values = must(b.OpenBucket(t.Context(), drivers.BucketOptions{Name: "a.b"}))(t)
	return b
}

// onImitatedDisk opens a store that syncs only what a caller waits for.
func onImitatedDisk(t *testing.T, o embeddeddriver.Options) (*broker, *embeddeddriver.ImitatedDisk) {
	t.Helper()
	disk := embeddeddriver.NewImitatedDisk(t)
	o.Dir = disk.Dir
	b := openAll(t, o)
	b.EndPeriodicSync()
	return b, disk
}

// reopen opens a store that must have no damage.
func reopen(t *testing.T, dir string) *broker {
	t.Helper()
	b := openAll(t, embeddeddriver.Options{Dir: dir})
	if got := b.Damage(); len(got) > 0 {
		t.Errorf("Damage() = %v, want none", got)
	}
	return b
}

func (b *broker) put(key string, value []byte) {
	b.t.Helper()
	ok(b.t, b.values.Put(b.t.Context(), []byte(key), value, 0))
}

// value returns "" for a missing key.
func (b *broker) value(key string) string {
	b.t.Helper()
	v, err := b.values.Get(b.t.Context(), []byte(key))
	if !errors.Is(err, drivers.ErrNotFound) {
		ok(b.t, err)
	}
	return string(v)
}

// runs checks that the queue hands out exactly these messages, and then a new one.
func (b *broker) runs(ids ...string) {
	b.t.Helper()
	queuetest.SendIDs(b.t, b.q, "new")
	want := slices.Sorted(slices.Values(append(ids, "new")))
	ds := receive(b.t, b.q, len(want))
	var got []string
	for _, d := range ds {
		got = append(got, d.ID)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		b.t.Errorf("received %q, want %q", got, want)
	}
	settle(b.t, b.q, drivers.Ack, ds...)
	queuetest.HasDepth(b.t, b.q, 0)
}

func (b *broker) take(id string) *drivers.Delivery {
	b.t.Helper()
	queuetest.SendIDs(b.t, b.q, id)
	return receive(b.t, b.q, 1)[0]
}

// Each case does something, and says what must be there after a power cut, whichever files the kernel has written by itself.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	large := bytes.Repeat([]byte("x"), 3<<20)
	for _, c := range []struct {
		name        string
		lazyToo     bool // it also holds with an interval, because it is about a message or value from before the last one
		act, expect func(b *broker)
	}{
		{name: "sends", act: func(b *broker) { queuetest.SendIDs(b.t, b.q, "a", "b") }, expect: func(b *broker) { b.runs("a", "b") }},
		{name: "the first message of a priority",
			act: func(b *broker) {
				send(b.t, b.q, drivers.Message{ID: "a", Headers: drivers.Header{abi.HeaderPriority: {"high"}}})
			},
			expect: func(b *broker) { b.runs("a") }},
		{name: "a producer's confirmation",
			act: func(b *broker) {
				must(connect(b.t, b.Driver).Request("guesthand.q.job", nil, queuetest.Patience))(b.t)
			},
			expect: func(b *broker) { b.runs("guesthand_q:1") }},
		{name: "a message that runs",
			act: func(b *broker) {
				ok(b.t, connect(b.t, b.Driver).PublishMsg(&nats.Msg{Subject: "guesthand.q.job"}))
				receive(b.t, b.q, 1)
			},
			expect: func(b *broker) { b.runs("guesthand_q:1") }},
		{name: "a retry",
			act: func(b *broker) {
				queuetest.Settle(b.t, b.q, drivers.Settlement{Delivery: b.take("a"), Verdict: drivers.Requeue,
					Carry: drivers.Carry{Tally: drivers.Tally{Failures: 3}}})
			},
			expect: func(b *broker) {
				if d := receive(b.t, b.q, 1)[0]; d.Carry.Failures != 3 {
					b.t.Errorf("the message has %d failures, want 3", d.Carry.Failures)
				}
			}},
		{name: "a promotion",
			act: func(b *broker) {
				queuetest.Settle(b.t, b.q, drivers.Settlement{Delivery: b.take("a"), Verdict: drivers.Requeue, Delay: time.Hour})
				b.awaitPosition()
				must(b.q.(drivers.Finder).PromoteWaiting(b.t.Context(), "a"))(b.t)
			},
			expect: func(b *broker) { b.runs("a") }},
		{name: "a cancellation",
			act: func(b *broker) {
				queuetest.Settle(b.t, b.q, drivers.Settlement{Delivery: b.take("a"), Verdict: drivers.Requeue, Delay: time.Hour})
				must(b.q.(drivers.Finder).DropWaiting(b.t.Context(), "a"))(b.t)
			},
			expect: func(b *broker) { b.runs() }},
		{name: "a dead letter", lazyToo: true,
			act: func(b *broker) { settle(b.t, b.q, drivers.Dead, b.take("a")) },
			expect: func(b *broker) {
				if n := len(queuetest.Entries(b.t, b.q)); n != 1 {
					b.t.Errorf("%d dead letters, want 1", n)
				}
			}},
		{name: "a replay", lazyToo: true,
			act: func(b *broker) {
				settle(b.t, b.q, drivers.Dead, b.take("a"))
				queuetest.Replay(b.t, b.q, queuetest.Entries(b.t, b.q))
			},
			expect: func(b *broker) { b.runs("a") }},
		{name: "a copy in a subqueue", lazyToo: true,
			act: func(b *broker) {
				queuetest.Settle(b.t, b.q, drivers.Settlement{Delivery: b.take("a"), Verdict: drivers.Requeue, Subqueue: "acme"})
			},
			expect: func(b *broker) {
				got := must(b.q.(drivers.Subqueues).ReceiveFrom(b.t.Context(), map[string]int{"acme": 2}))(b.t)
				if len(got["acme"]) != 1 {
					b.t.Errorf("the subqueue has %d messages, want 1", len(got["acme"]))
				}
			}},
		{name: "a value that a message has stored", lazyToo: true,
			act: func(b *broker) {
				d := b.take("a")
				b.put("k", []byte("v"))
				settle(b.t, b.q, drivers.Ack, d)
			},
			expect: func(b *broker) {
				if got := b.value("k"); got != "v" {
					b.t.Errorf("the value is %q, want v", got)
				}
			}},
		{name: "a journal that is deleted after its message has ended", lazyToo: true,
			act: func(b *broker) {
				d := b.take("a")
				b.put("k", []byte("v"))
				settle(b.t, b.q, drivers.Ack, d)
				ok(b.t, b.values.Delete(b.t.Context(), []byte("k")))
			},
			expect: func(b *broker) {
				if got := b.value("k"); got != "" {
					b.t.Errorf("the deleted value is %q", got)
				}
				b.runs()
			}},
		{name: "a block that the server has compacted", lazyToo: true,
			act: func(b *broker) {
				send(b.t, b.q, drivers.Message{ID: "a"}, drivers.Message{ID: "b", Payload: large}, drivers.Message{ID: "c", Payload: large})
				b.SyncAll(b.t)
				first := filepath.Join(b.StoreDir(), workDir, "msgs/1.blk")
				settle(b.t, b.q, drivers.Ack, receive(b.t, b.q, 3)[1])
				queuetest.Eventually(b.t, "the block is compacted", func() bool { return must(os.Stat(first))(b.t).Size() < 1<<20 })
			},
			expect: func(b *broker) {
				if d := receive(b.t, b.q, 1)[0]; d.ID != "a" {
					b.t.Errorf("the first message is %s, want a", d.ID)
				}
			}},
	} {
		for _, interval := range []time.Duration{0, time.Hour} {
			if interval > 0 && !c.lazyToo {
				continue
			}
			t.Run(fmt.Sprint(c.name, "/sync=", interval), func(t *testing.T) {
				t.Parallel()
				b, disk := onImitatedDisk(t, embeddeddriver.Options{Listen: "127.0.0.1:0", Sync: interval})
				c.act(b)
				for _, written := range [][]string{nil, {workDir + "obs", deadDir + "obs"}} {
					c.expect(reopen(t, disk.Cut(t, written...)))
				}
			})
		}
	}
}

// awaitPosition waits until the shadow has a position with a delivery.
func (b *broker) awaitPosition() {
	b.t.Helper()
	queuetest.Eventually(b.t, "the server has written the position", func() bool {
		data, err := os.ReadFile(filepath.Join(b.StoreDir(), workDir, "obs/guesthand/o.dat"))
		return err == nil && len(data) > 8
	})
	b.SyncAll(b.t)
}

// The server deletes the block of a replaced value at once.
func TestPowerCutKeepsOneOfTwoValues(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{Sync: time.Hour})
	first := strings.Repeat("1", 5<<20)
	b.put("k", []byte(first))
	b.SyncAll(t)
	b.put("k", bytes.Repeat([]byte("2"), 5<<20))
	if _, err := os.Stat(filepath.Join(disk.Dir, bucketDir, "msgs/1.blk")); err == nil {
		t.Fatal("the server has kept the first block")
	}
	if got := reopen(t, disk.Cut(t)).value("k"); got != first {
		t.Errorf("the value has %d bytes and begins with %.1q, want the first one", len(got), got)
	}
}

// The server leaves no trace of deleting the last value of a block that has a deletion for an earlier block.
func TestPowerCutKeepsAValueDeleted(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{Sync: time.Hour})
	b.put("stays", []byte("v"))
	b.put("early", make([]byte, 3<<20))
	b.put("last", make([]byte, 3<<20)) // begins the second block
	b.put("later", []byte("v"))
	for _, key := range []string{"early", "later", "last"} {
		ok(t, b.values.Delete(t.Context(), []byte(key)))
	}
	b.SyncAll(t)
	after := reopen(t, disk.Cut(t))
	if stays, last := after.value("stays"), after.value("last"); stays != "v" || last != "" {
		t.Errorf("the values have %d and %d bytes, want 1 and none", len(stays), len(last))
	}
}

// When the server compacts a block, it drops the deletions of values before the stream's first one, although the first block has those.
func TestPowerCutKeepsTheOldestValueDeleted(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{Sync: 10 * time.Millisecond})
	b.put("oldest", []byte("v"))
	b.put("stays", make([]byte, 3<<20))
	b.put("second block", make([]byte, 3<<20))
	ok(t, b.values.Delete(t.Context(), []byte("oldest")))
	b.put("third block", make([]byte, 3<<20))
	ok(t, b.values.Delete(t.Context(), []byte("second block")))
	queuetest.Eventually(t, "the second block is gone", func() bool {
		_, err := os.Stat(filepath.Join(disk.Dir, bucketDir, "msgs/2.blk"))
		return err != nil
	})
	b.SyncAll(t)
	dir := disk.Cut(t)
	remove("/shadow.1/KV_guesthand-kv_aDOTb/deletions")(t, dir) // as some seconds later
	if got := reopen(t, dir).value("oldest"); got != "" {
		t.Errorf("the deleted value is %q", got)
	}
}

func TestPowerCutKeepsABucketDeleted(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	b.put("k", []byte("v"))
	ok(t, b.values.(drivers.Clearer).Clear(t.Context()))
	after := openBroker(t, disk.Cut(t))
	if _, err := after.OpenBucket(t.Context(), drivers.BucketOptions{Name: "a.b", Existing: true}); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("OpenBucket() = %v, want ErrNotFound", err)
	}
}

func TestIntervalLeavesSendsUnsynced(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{Sync: time.Hour})
	queuetest.SendIDs(t, b.q, "old")
	b.SyncAll(t)
	before := disk.Syncs()
	lost := drivers.Message{ID: "lost", Job: "job", Key: "k"}
	send(t, b.q, lost)
	b.put("k", []byte("v"))
	receive(t, b.q, 2)
	if n := disk.Syncs() - before; n != 0 {
		t.Errorf("%d syncs, want none", n)
	}
	after := reopen(t, disk.Cut(t, "/keys.", "/obs/"))
	send(t, after.q, lost) // its key has outlasted it
	after.runs("old", "lost")
}

func TestPeriodicSync(t *testing.T) {
	t.Parallel()
	disk := embeddeddriver.NewImitatedDisk(t)
	b := openAll(t, embeddeddriver.Options{Dir: disk.Dir, Sync: 20 * time.Millisecond})
	queuetest.SendIDs(t, b.q, "a")
	queuetest.Eventually(t, "the block is synced", func() bool {
		size := must(os.Stat(filepath.Join(disk.Dir, workDir, "msgs/1.blk")))(t).Size()
		_, err := os.Stat(fmt.Sprintf("%s/shadow.1/guesthand_q/1.%d", disk.Dir, size))
		return err == nil
	})
}

// Writers race with the server's changes of blocks, and with each other's syncs.
func TestPowerCutAfterConcurrentWrites(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	const writers, rounds = 8, 40
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			key := []byte{'a' + byte(w)}
			for range rounds {
				if err := errors.Join(b.values.Put(t.Context(), key, make([]byte, 100<<10), 0), b.values.Delete(t.Context(), key)); err != nil {
					t.Error(err)
				}
			}
			if err := b.values.Put(t.Context(), append(key, '!'), key, 0); err != nil {
				t.Error(err)
			}
		})
	}
	writing.Wait()
	after := reopen(t, disk.Cut(t))
	for w := range writers {
		key := string(rune('a' + w))
		if kept, deleted := after.value(key+"!"), after.value(key); kept != key || deleted != "" {
			t.Errorf("writer %s: its last value is %q, and its deleted one has %d bytes", key, kept, len(deleted))
		}
	}
}

func TestFailedSyncConfirmsNothing(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{Listen: "127.0.0.1:0"})
	refused := func(want error) {
		t.Helper()
		sent := queuetest.SendResults(t, b.q, drivers.Message{Job: "job"})[0]
		stored := b.values.Put(t.Context(), []byte("k"), nil, 0)
		if !errors.Is(sent, want) || !errors.Is(stored, want) {
			t.Errorf("Send() = %v, Put() = %v, want %v", sent, stored, want)
		}
	}
	disk.Fail(syscall.ENOSPC)
	refused(syscall.ENOSPC)
	if _, err := connect(t, b.Driver, nats.NoReconnect()).Request("guesthand.q.job", nil, queuetest.Patience); err == nil {
		t.Error("a producer got a confirmation")
	}
	disk.Fail(nil)
	refused(nil)

	disk.Fail(syscall.EIO)
	refused(syscall.EIO)
	disk.Fail(nil)
	refused(syscall.EIO)
	if err := b.Ping(t.Context()); !errors.Is(err, syscall.EIO) {
		t.Errorf("Ping() = %v after a lost write", err)
	}
}

// A write may wait for its sync while another caller deletes the stream, or closes the driver.
func TestSyncOfWhatIsGone(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	const stream = "KV_guesthand-kv_aDOTb"
	nc := must(b.Connect())(t)
	defer nc.Close()
	ok(t, must(nc.JetStream())(t).DeleteStream(stream))
	ok(t, b.SyncMessages(t, stream))
	if _, err := os.Stat(filepath.Join(disk.Dir, "shadow.1", stream)); err == nil {
		t.Error("the deleted stream still has its shadow")
	}
	closeAll(t, b)
	if err := b.SyncMessages(t, "guesthand_q"); !errors.Is(err, drivers.ErrClosed) {
		t.Errorf("a sync after Close = %v, want ErrClosed", err)
	}
}

func TestWithoutHardLinks(t *testing.T) {
	t.Parallel()
	disk := embeddeddriver.NewImitatedDisk(t)
	disk.RefuseLinks()
	b := openAll(t, embeddeddriver.Options{Dir: disk.Dir})
	if !b.SyncsEachWrite() {
		t.Error("the server does not sync each write")
	}
	queuetest.SendIDs(t, b.q, "a")
	closeAll(t, b)
	b = reopen(t, disk.Dir)
	queuetest.SendIDs(t, b.q, "b")
	reopen(t, disk.Cut(t, "/")).runs("a", "b")
}

// A copy of a stopped store has each block once, and the blocks of ended messages do not stay.
func TestShadowLetsGo(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	links := func() []string { return must(filepath.Glob(disk.Dir + "/shadow.1/guesthand_q/*.*"))(t) }
	for range 3 {
		b.runs()
	}
	b.SyncAll(t)
	if got := links(); len(got) != 1 {
		t.Errorf("the links are %q, want one", got)
	}
	closeAll(t, b)
	if got := links(); len(got) != 0 {
		t.Errorf("the links after the stop are %q, want none", got)
	}
}

// The position on the disk can list a message as running that has ended, behind others that still run.
func TestPowerCutKeepsMessagesBeforeAnEndedOne(t *testing.T) {
	t.Parallel()
	b, disk := onImitatedDisk(t, embeddeddriver.Options{})
	plain := drivers.QueueOptions{Name: "plain", Create: true, Lease: 2 * time.Second}
	q := must(b.OpenQueue(t.Context(), plain))(t)
	queuetest.SendIDs(t, q, "first", "runs", "ends")
	ds := receive(t, q, 3)
	settle(t, q, drivers.Ack, ds[0])
	queuetest.Eventually(t, "the server has written the position", func() bool {
		data, err := os.ReadFile(filepath.Join(disk.Dir, streams, "guesthand_plain/obs/guesthand/o.dat"))
		return err == nil && len(data) > 8 && data[3] == 1 // the sequence up to which all have ended
	})
	b.SyncAll(t)
	settle(t, q, drivers.Ack, ds[2])
	queuetest.SendIDs(t, q, "later", "last")

	q = must(reopen(t, disk.Cut(t)).OpenQueue(t.Context(), plain))(t)
	var got []string
	for range 3 {
		d := receive(t, q, 1)[0]
		got = append(got, d.ID)
		settle(t, q, drivers.Ack, d)
	}
	if slices.Sort(got); !slices.Equal(got, []string{"last", "later", "runs"}) {
		t.Errorf("received %q, want the three that had not ended", got)
	}
}

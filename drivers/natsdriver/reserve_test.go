package natsdriver_test

import (
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// limitedAccount starts a server whose clients have an account with these limits for JetStream.
func limitedAccount(t *testing.T, limits string) *natstest.Server {
	t.Helper()
	return natstest.StartWith(t, natstest.Options{
		Config: "accounts { A { jetstream { " + limits + " }, users: [{user: u, password: p}] } }\nno_auth_user: u"})
}

// fillAccount publishes to the queue q until not even an empty message fits, and returns how many did.
func fillAccount(t *testing.T, s *natstest.Server) (n int) {
	t.Helper()
	nc, js := client(t, s)
	defer nc.Close()
	for _, size := range []int{20_000, 1000, 0} {
		for ; ; n++ {
			if _, err := js.Publish(t.Context(), "guesthand.q.job", make([]byte, size)); err != nil {
				break
			}
		}
	}
	return n
}

// With a full account, a host starts and does all that it needs to work the backlog off.
func TestFullAccount(t *testing.T) {
	t.Parallel()
	s := limitedAccount(t, "max_file: 1M")
	first := open(t, s, natsdriver.Options{})
	openQueue(t, first, drivers.QueueOptions{})
	closeAll(t, first)
	fillAccount(t, s)
	s.Stop()
	s.Restart()

	d := openURL(t, natsdriver.Options{URL: s.URL})
	q := openQueue(t, d, drivers.QueueOptions{})
	fillAccount(t, s)
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Put(t.Context(), []byte("k"), []byte("v"), 0); err != nil {
		t.Error(err)
	}
	fillAccount(t, s)
	if err := queuetest.SendResults(t, q, drivers.Message{Job: "job"})[0]; err == nil {
		t.Error("a new message took the reserve")
	}
	send(t, q, drivers.Message{Headers: drivers.Header{abi.HeaderParent: {"1"}}})
	ds := receive(t, q, 2)
	fillAccount(t, s)
	settle(t, q, requeue(ds[0], drivers.Tally{Failures: 1}))
	fillAccount(t, s)
	settle(t, q, bury(ds[1]))
}

// The hosts' writes and new messages take turns. If the messages got the room of the removed parts, the reserve would run out.
func TestSendersLeaveTheReserveAlone(t *testing.T) {
	t.Parallel()
	s := limitedAccount(t, "max_file: 1M")
	d := open(t, s, natsdriver.Options{})
	q := openQueue(t, d, drivers.QueueOptions{})
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	fillAccount(t, s)
	isFull := func(err error) bool { return err != nil && strings.Contains(err.Error(), "10002") }
	small := drivers.Message{Job: "job"}
	for round := range 20 {
		if err := b.Put(t.Context(), []byte("k"), make([]byte, 500), 0); err != nil {
			t.Fatalf("round %d: Put() = %v", round, err)
		}
		errs := queuetest.SendResults(t, q, slices.Repeat([]drivers.Message{small}, 50)...)
		if err := errs[len(errs)-1]; !isFull(err) {
			t.Fatalf("round %d: Send() = %v, want a full account", round, err)
		}
	}
	late := openQueue(t, openURL(t, natsdriver.Options{URL: s.URL}), drivers.QueueOptions{})
	if err := queuetest.SendResults(t, late, small)[0]; !isFull(err) {
		t.Errorf("Send() on a host that joins later = %v, want a full account", err)
	}
	send(t, q, drivers.Message{Headers: drivers.Header{abi.HeaderParent: {"1"}}})

	queuetest.SettleAll(t, q, drivers.Ack, receive(t, q, 2)...)
	queuetest.Until(t, func() error { return queuetest.SendResults(t, q, small)[0] })
}

// An older host has left no reserve. Then successes make room.
func TestFullAccountWithoutReserve(t *testing.T) {
	t.Parallel()
	s := limitedAccount(t, "max_file: 256K")
	_, js := client(t, s)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "guesthand_q",
		Subjects: []string{"guesthand.q.>"}, Retention: jetstream.WorkQueuePolicy}); err != nil {
		t.Fatal(err)
	}
	n := fillAccount(t, s)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	queuetest.SettleAll(t, q, drivers.Ack, receive(t, q, n)...)
	queuetest.HasDepth(t, q, 0)
}

// After a bucket with LeaveRoom has taken all that it gets, new messages and other values still fit.
func TestLeaveRoom(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]*natstest.Server{
		"account": limitedAccount(t, "max_file: 8M"),
		"server":  natstest.StartWith(t, natstest.Options{Config: "jetstream { max_file_store: 8M, store_dir: " + strconv.Quote(t.TempDir()) + " }"}),
	} {
		t.Run(name, func(t *testing.T) {
			d := open(t, s, natsdriver.Options{})
			defer closeAll(t, d)
			q := openQueue(t, d, drivers.QueueOptions{})
			b := queuetest.LeavingRoom(t, d)
			other, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "other"})
			if err != nil {
				t.Fatal(err)
			}
			if n := queuetest.FillBucket(t, b); n == 0 {
				t.Error("the bucket of an empty server took no value")
			}
			queuetest.FillBucket(t, b)
			send(t, q, drivers.Message{Payload: make([]byte, 200<<10)}, drivers.Message{Payload: make([]byte, 200<<10)})
			if err := other.Put(t.Context(), []byte("k"), nil, 0); err != nil {
				t.Errorf("Put() into another bucket = %v, want nil", err)
			}
			fillAccount(t, s)
			for err == nil { // the account has its reserve
				err = other.Put(t.Context(), []byte(rand.Text()), make([]byte, 100<<10), 0)
			}
			if !errors.Is(err, drivers.ErrFull) || errors.Is(err, drivers.ErrQuota) {
				t.Errorf("Put() into another bucket of a full server = %v, want ErrFull", err)
			}
		})
	}
}

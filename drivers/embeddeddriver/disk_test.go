package embeddeddriver_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func says(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: the error is %v, want %q", what, err, want)
	}
}

// New messages leave room for the work on the others, and the broker follows its disk.
func TestNearlyFullDisk(t *testing.T) {
	t.Parallel()
	d, q := listening(t, embeddeddriver.Options{})
	if limit := d.ServerLimit(); limit < 1<<50 {
		t.Errorf("the server has fixed the store's size at %d bytes", limit)
	}
	queuetest.SendIDs(t, q, "1", "2")

	d.PretendFree(60 << 20)
	says(t, "send", queuetest.SendResults(t, q, drivers.Message{Job: "job"})[0], "is full")
	says(t, "ping", d.Ping(t.Context()), "is full")
	nc := connect(t, d, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err := nc.Publish("guesthand.q.job", nil); err != nil {
		t.Fatal(err)
	}
	queuetest.Eventually(t, "the producer is refused", func() bool {
		return nc.LastError() != nil && strings.Contains(nc.LastError().Error(), "Disk-full")
	})
	ds := queuetest.Take(t, q, 2)
	queuetest.Settle(t, q, drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Delay: time.Hour},
		drivers.Settlement{Delivery: ds[1], Verdict: drivers.Dead, Death: &drivers.Death{Reason: "test"}})
	queuetest.Send(t, q, drivers.Message{Headers: drivers.Header{abi.HeaderParent: {"1"}}})

	d.PretendFree(65 << 20)
	if err := d.Ping(t.Context()); err != nil {
		t.Error(err)
	}
	large := drivers.Message{Job: "job", Payload: make([]byte, 600<<10)}
	errs := queuetest.SendResults(t, q, large, drivers.Message{Job: "job", Payload: make([]byte, 2<<20)})
	if errs[0] != nil {
		t.Error(errs[0])
	}
	says(t, "send more than is left", errs[1], "is full")
}

func TestLeaveRoomOnDisk(t *testing.T) {
	t.Parallel()
	d, q := listening(t, embeddeddriver.Options{})
	b := queuetest.LeavingRoom(t, d)
	d.PretendFree(130 << 20)
	if err := b.Put(t.Context(), []byte("fits"), make([]byte, 512<<10), 0); err != nil {
		t.Errorf("Put() with 130 MiB free = %v, want nil", err)
	}
	d.PretendFree(128 << 20)
	if n := queuetest.FillBucket(t, b); n != 0 {
		t.Errorf("the bucket took %d values with 128 MiB free, want none", n)
	}
	queuetest.SendIDs(t, q, "1")
}

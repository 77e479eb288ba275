package embeddeddriver_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// After a write has met a full disk, Ping names the cause, and the broker works again when there is room.
func TestRecoversFromFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, q := openStore(t, dir)
	queuetest.SendIDs(t, q, "before")
	// The stream's second file is the device that is always full. A message of a file's size goes there.
	second := filepath.Join(dir, "jetstream", "GUESTHAND", "streams", "guesthand_q", "msgs", "2.blk")
	if err := os.Symlink("/dev/full", second); err != nil {
		t.Fatal(err)
	}
	d.HoldRestarts()
	ctx, cancel := context.WithCancel(t.Context())
	sent := make(chan error)
	go func() { sent <- q.Send(ctx, []drivers.Message{{Job: "job", Payload: make([]byte, 8<<20)}})[0].Err }()
	queuetest.Eventually(t, "Ping names the cause", func() bool {
		err := d.Ping(t.Context())
		return err != nil && strings.Contains(err.Error(), "could not write")
	})
	cancel()
	if err := <-sent; err == nil {
		t.Error("the message that found no room was confirmed")
	}
	says(t, "send", queuetest.SendResults(t, q, drivers.Message{Job: "job"})[0], "could not write")

	if err := os.Remove(second); err != nil {
		t.Fatal(err)
	}
	d.PretendFree(1 << 29)
	queuetest.Eventually(t, "the broker is back", func() bool { return d.Ping(t.Context()) == nil })
	queuetest.SendIDs(t, q, "after")
	ds := queuetest.Take(t, q, 2)
	if ds[0].ID != "before" || ds[1].ID != "after" {
		t.Errorf("received %s and %s", ds[0].ID, ds[1].ID)
	}
	queuetest.SettleAll(t, q, drivers.Ack, ds...)
}

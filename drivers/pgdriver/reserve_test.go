package pgdriver_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// fillDisk gives all free space to the table filler. A statement that fails keeps its pages.
func fillDisk(t *testing.T, s *pgtest.Server) {
	t.Helper()
	s.Exec("CREATE TABLE filler (x char(450)) WITH (fillfactor = 10, autovacuum_enabled = off)")
	_, err := client(t, s.URL).Exec(t.Context(), "INSERT INTO filler SELECT '' FROM generate_series(1, 10000)")
	if !strings.Contains(fmt.Sprint(err), "53100") {
		t.Fatalf("fill the disk: %v", err)
	}
}

// The reserve is for the work on messages that are there. New ones get nothing of it.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t)
	s.UseSmallDisk(12 << 20)
	d := open(t, s, pgdriver.Options{})
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "m")
	fillDisk(t, s)
	if err := queuetest.SendResults(t, q, drivers.Message{Job: "job", Key: "k"})[0]; !strings.Contains(fmt.Sprint(err), "53100") {
		t.Errorf("a new message: %v", err)
	}
	settle(t, q, drivers.Dead, receive(t, q, 1)...)
	hasCounts(t, q, drivers.Counts{Dead: 1})
}

// New messages do not get the room of a dropped part, until the backlog is worked off.
func TestSendersLeaveTheReserve(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t)
	s.UseSmallDisk(12 << 20)
	d := open(t, s, pgdriver.Options{})
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "first", "second")
	fillDisk(t, s)
	settle(t, q, drivers.Dead, receive(t, q, 1)...) // the first dead letter needs a page
	if err := queuetest.SendResults(t, q, drivers.Message{Job: "job"})[0]; !strings.Contains(fmt.Sprint(err), "last room is kept") {
		t.Errorf("a send while a message waits: %v, want a refusal that names the reserve", err)
	}
	settle(t, q, drivers.Dead, receive(t, q, 1)...)
	queuetest.SendIDs(t, q, "after the backlog")
}

// Without a reserve the log says why nothing is received, and the queue goes on when there is room.
func TestFullDiskWithoutReserve(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t)
	s.UseSmallDisk(12 << 20)
	first := open(t, s, pgdriver.Options{})
	queuetest.SendIDs(t, openQueue(t, first, drivers.QueueOptions{SendOnly: true}), "m")
	closeAll(t, first)
	fillDisk(t, s)

	var log queuetest.Log
	d := open(t, s, pgdriver.Options{Logger: log.Logger()})
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	received := make(chan error, 1)
	go func() {
		_, err := q.Receive(ctx, 1)
		received <- err
	}()
	eventually(t, "a warning", func() bool { return strings.Contains(log.String(), "could not receive") })
	s.Exec("DROP TABLE filler")
	if err := <-received; err != nil {
		t.Error(err)
	}
}

// A bucket with LeaveRoom gets nothing of the reserve, and the disk has room again soon after its values are deleted.
func TestLeaveRoom(t *testing.T) {
	t.Parallel()
	s := pgtest.Start(t, "autovacuum=off")
	s.UseSmallDisk(20 << 20)
	d := open(t, s, pgdriver.Options{})
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{})
	b := queuetest.LeavingRoom(t, d)
	reserve := func() string { return s.Query("SELECT count(*) FROM pg_tables WHERE tablename LIKE 'reserve_%'") }
	eventually(t, "a whole reserve", func() bool { return reserve() == "4" })
	queuetest.FillBucket(t, b)
	if got := reserve(); got != "4" {
		t.Errorf("the reserve has %s parts after the bucket has filled the disk, want 4", got)
	}
	for n := range queuetest.FillKeys {
		if err := b.Delete(t.Context(), fmt.Append(nil, n)); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			t.Fatal(err)
		}
	}
	large := drivers.Message{Job: "job", Payload: make([]byte, 2<<20)}
	rand.Read(large.Payload)
	eventually(t, "room for a large message", func() bool { return queuetest.SendResults(t, q, large)[0] == nil })
}

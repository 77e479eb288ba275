package pgdriver_test

import (
	"context"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// A statement that the driver gives up is left to its timeout, because a cancel request can crash the pooler.
func TestPoolerGetsNoCancelRequest(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	d := open(t, s, pgdriver.Options{URL: pgtest.Pooled(t, s, "transaction"), AnswerTimeout: 10 * time.Minute})
	defer closeAll(t, d)
	q := openQueue(t, d, drivers.QueueOptions{SendOnly: true})
	c := client(t, s.URL)
	// An insert waits for the test's lock, and then leaves a trace that no rollback removes.
	s.Exec(`CREATE SEQUENCE public.passed;
ALTER TABLE guesthand.messages ADD CHECK (pg_advisory_xact_lock(7)::text || nextval('public.passed') <> '')`)
	sql(t, c, "SELECT pg_advisory_lock(7)")
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	sent := make(chan error, 1)
	go func() { sent <- q.Send(ctx, []drivers.Message{{Job: "job"}})[0].Err }()
	eventually(t, "the insert waits", func() bool {
		return value[bool](t, c, "SELECT count(*) > 0 FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))")
	})
	giveUp()
	if err := <-sent; err == nil {
		t.Fatal("the send has succeeded")
	}
	closeAll(t, d) // this waits for a cancel request
	sql(t, c, "SELECT pg_advisory_unlock(7)")
	sql(t, c, "SELECT pg_advisory_lock(7)") // after the insert
	if !value[bool](t, c, "SELECT is_called FROM public.passed") {
		t.Error("the insert was cancelled")
	}
}

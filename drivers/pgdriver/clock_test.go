package pgdriver_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// The server's now() is a day behind. A delay of an hour still takes an hour.
func TestDelayOnAServerWithAnotherTime(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	s.Exec(`CREATE FUNCTION public.now() RETURNS timestamptz STABLE LANGUAGE sql AS $$ SELECT pg_catalog.now() - interval '1 day' $$;
		DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET search_path = public, pg_catalog', current_database()); END $$`)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{Name: "q", Create: true})
	send(t, q, drivers.Message{Job: "job", NotBefore: time.Now().Add(time.Hour)})
	if got := s.Query("SELECT round(extract(epoch FROM run_at - public.now()) / 3600) FROM guesthand.messages"); got != "1" {
		t.Errorf("the message is due in %s hours by the server's clock, want 1", got)
	}
}

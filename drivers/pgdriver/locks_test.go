package pgdriver_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// A step waits behind a long reader. The application's INSERT passes while the reader is still there.
func TestStepLetsOthersPass(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	o := schemaAt(t, s, beforePriorities)
	reader, app := client(t, s.URL), client(t, s.URL)
	sql(t, reader, "BEGIN; LOCK v4.messages IN ACCESS SHARE MODE")
	migrated := make(chan error, 1)
	go func() {
		_, err := pgdriver.Migrate(t.Context(), o)
		migrated <- err
	}()
	eventually(t, "the step waits", func() bool {
		return value[bool](t, app, "SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'v4.messages'::regclass AND NOT granted)")
	})
	sql(t, app, "SET statement_timeout = '20s'")
	sql(t, app, "INSERT INTO v4.messages (queue, job) VALUES ('q', 'ship')")
	sql(t, reader, "COMMIT")
	if err := <-migrated; err != nil || missing(t, o) != "" {
		t.Errorf("Migrate() = %v, and this is missing: %s", err, missing(t, o))
	}
}

func TestStepGivesUp(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	o := pgdriver.WithPatience(schemaAt(t, s, beforePriorities), time.Millisecond)
	reader := client(t, s.URL)
	sql(t, reader, "BEGIN; LOCK v4.messages IN ACCESS SHARE MODE")
	if _, err := pgdriver.Migrate(t.Context(), o); err == nil || !strings.Contains(err.Error(), "pg_dump") {
		t.Errorf("Migrate() = %v, want an error that names long transactions", err)
	}
	if _, err := client(t, s.URL).Exec(t.Context(), "SET statement_timeout = '20s';"+missing(t, o)); err == nil ||
		!strings.Contains(err.Error(), "lock timeout") {
		t.Errorf("the printed steps: %v, want a lock timeout", err)
	}
	// A host works without these steps, and says what that costs.
	q := worker(t, s, o, drivers.QueueOptions{})
	send(t, q, drivers.Message{})
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
	err := q.(drivers.Describer).Describe(t.Context(), map[string]string{"a": "high"})
	if err == nil || !strings.Contains(err.Error(), "run guesthand migrate") {
		t.Errorf("Describe() = %v, want an error that names migrate", err)
	}
}

func TestDescribe(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	c := client(t, s.URL)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{Name: "q", Names: map[string]string{"queue": "Other"}}).(drivers.Describer)
	for want, priorities := range map[string]map[string]string{`q {"a": "high"}`: {"a": "high"}, "q": nil} {
		err := q.Describe(t.Context(), priorities)
		if got := value[string](t, c, "SELECT concat_ws(' ', name, priorities) FROM guesthand.queues"); err != nil || got != want {
			t.Errorf("Describe(%v) = %v and stores %s, want %s", priorities, err, got, want)
		}
	}
	sql(t, c, "INSERT INTO guesthand.queues (queue) VALUES ('q')")
	if err := q.Describe(t.Context(), nil); err == nil || !strings.Contains(err.Error(), `send to "Other"`) {
		t.Errorf("Describe() beside a queue with its name = %v, want an error", err)
	}
}

package pgdriver_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// beforePriorities is the oldest version of the schema on which a host runs.
const beforePriorities = 4

// A producer sets the level in its INSERT. No claim reads the rows of another level.
func TestPrioritiesInSQL(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	d := open(t, s, pgdriver.Options{})
	q := openQueue(t, d, drivers.QueueOptions{})
	c := client(t, s.URL)
	sql(t, c, `INSERT INTO guesthand.messages (queue, job, id, headers)
		SELECT 'q', 'j', 'low' || n, '{"Guesthand-Priority": "low"}' FROM generate_series(1, 5000) AS n`)
	sql(t, c, `INSERT INTO guesthand.messages (queue, job, id, headers)
		VALUES ('q', 'j', 'other', '{"Guesthand-Priority": "7"}'), ('q', 'j', 'high', '{"Guesthand-Priority": "high"}')`)
	for _, want := range []string{"high", "other", "low1"} {
		if got := receive(t, q, 1)[0].ID; got != want {
			t.Errorf("received %s, want %s", got, want)
		}
	}
	closeAll(t, d)
	const stats = " FROM pg_stat_user_tables WHERE relid = 'guesthand.messages'::regclass"
	eventually(t, "the claims and their return are counted", func() bool { return value[int](t, c, "SELECT n_tup_upd"+stats) >= 6 })
	if n := value[int](t, c, "SELECT idx_tup_fetch + seq_tup_read"+stats); n > 1000 {
		t.Errorf("%d rows were read for three messages", n)
	}
}

// A host that may not update the schema runs without priorities, and says how to get them.
func TestSchemaWithoutPriorities(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	o := schemaAt(t, s, beforePriorities)
	s.Exec(`DO $$ BEGIN CREATE ROLE no_levels LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$;
		GRANT USAGE ON SCHEMA v4 TO no_levels; GRANT ALL ON ALL TABLES IN SCHEMA v4 TO no_levels; INSERT INTO v4.queues VALUES ('q')`)
	for url, create := range map[string]bool{s.URL: false, s.As("no_levels", ""): true} {
		o.URL = url
		d := open(t, s, o)
		q, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: create})
		if err != nil {
			t.Fatal(err)
		}
		err = q.Send(t.Context(), []drivers.Message{{Job: "job", Priority: "high"}})[0].Err
		if !errors.Is(err, drivers.ErrUnsupported) || !strings.Contains(err.Error(), "run guesthand migrate") {
			t.Errorf("create %t: Send() = %v, want a refusal that names migrate", create, err)
		}
		send(t, q, drivers.Message{Headers: drivers.Header{"Guesthand-Priority": {"low"}}})
		settle(t, q, drivers.Ack, receive(t, q, 1)...)
		closeAll(t, d)
	}
}

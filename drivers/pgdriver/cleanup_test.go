package pgdriver_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// One round of the maintenance deletes everything that has expired, in steps, and nothing else.
func TestCleanUpKeepsUp(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	worker(t, s, pgdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	c := client(t, s.URL)
	// The first 3 rows of each kind stay.
	sql(t, c, `CREATE VIEW made AS SELECT n, now() + CASE WHEN n <= 3 THEN interval '1 day' ELSE '-1 day' END AS at
	FROM generate_series(1, 10300) AS n;
INSERT INTO guesthand.keys (queue, key, expires_at) SELECT 'q', n, at FROM made;
INSERT INTO guesthand.replies (address, id, outcome, payload, expires_at) SELECT 'a', '', '', '', at FROM made;
INSERT INTO guesthand.bucket_values SELECT CASE WHEN n % 100 = 0 THEN 'small' ELSE 'large' END, int4send(n), 'v', at FROM made;
INSERT INTO guesthand.buckets SELECT bucket, count(*), 5 * count(*) FROM guesthand.bucket_values GROUP BY bucket;
INSERT INTO guesthand.dead_letters (queue, job, payload, headers, id, message, claims, enqueued_at, buried_at, died_at,
	failures, delays, stalls, interruptions, unrouted, prior, reason, outcome, cause, digest, worker)
SELECT q, '', '', '{}', '', n, 1, at, at, at, 0, 0, 0, 0, 0, 0, '', '', '', '', ''
	FROM made, unnest(ARRAY['old', 'many']) AS q WHERE n <= 5200;

CREATE TABLE steps (deleted bigint);
CREATE FUNCTION note_step() RETURNS trigger LANGUAGE plpgsql AS
	'BEGIN INSERT INTO public.steps SELECT count(*) FROM gone; RETURN NULL; END'`)
	for _, table := range []string{"keys", "replies", "bucket_values", "dead_letters"} {
		sql(t, c, "CREATE TRIGGER step AFTER DELETE ON guesthand."+table+" REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note_step()")
	}

	// Each driver has one job, so that the steps of one do not bring about the rounds of another.
	o := pgdriver.Options{MaintainEvery: time.Hour, AnswerTimeout: patience}
	for _, job := range []struct {
		queue drivers.QueueOptions
		left  string
		want  int
	}{
		{drivers.QueueOptions{}, `SELECT (SELECT count(*) FROM guesthand.keys) + (SELECT count(*) FROM guesthand.replies)
			+ (SELECT count(*) FROM guesthand.bucket_values)`, 9},
		{drivers.QueueOptions{Name: "old", DeadKeep: time.Hour}, "SELECT count(*) FROM guesthand.dead_letters WHERE queue = 'old'", 3},
		{drivers.QueueOptions{Name: "many", DeadMax: 3}, "SELECT count(*) FROM guesthand.dead_letters WHERE queue = 'many'", 3},
	} {
		worker(t, s, o, job.queue)
		eventually(t, job.left, func() bool { return value[int](t, c, job.left) == job.want })
	}
	if n := value[int](t, c, "SELECT max(deleted) FROM steps"); n > 5120 {
		t.Errorf("one statement deleted %d rows", n)
	}
	got := value[string](t, c, "SELECT string_agg(concat_ws(' ', bucket, keys, bytes), ', ' ORDER BY bucket) FROM guesthand.buckets")
	if want := "large 3 15, small 0 0"; got != want {
		t.Errorf("the buckets count %q, want %q", got, want)
	}
}

// A value that a handler writes again while the maintenance waits for its bucket is not deleted.
func TestCleanUpSparesNewValue(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	worker(t, s, pgdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	c, writer := client(t, s.URL), client(t, s.URL)
	sql(t, c, "SELECT guesthand.bucket_put('b', key, 'old', 1, 0, 0, false) FROM unnest('{a,b}'::bytea[]) AS key")
	sql(t, writer, "BEGIN; SELECT guesthand.bucket_lock('b')")
	worker(t, s, pgdriver.Options{AnswerTimeout: patience}, drivers.QueueOptions{})
	eventually(t, "the maintenance waits", func() bool {
		return value[bool](t, c, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')")
	})
	sql(t, writer, "SELECT guesthand.bucket_put('b', 'a', 'newer', 0, 0, 0, false); COMMIT")
	eventually(t, "only the new value is left, and counted", func() bool {
		return value[bool](t, c, `SELECT keys = 1 AND bytes = 6 AND ARRAY(SELECT value FROM guesthand.bucket_values) = '{newer}'
FROM guesthand.buckets`)
	})
}

// Dead letters that cannot be deleted are in the log, and the messages of a dead worker still come back.
func TestBlockedCleanUpWarns(t *testing.T) {
	t.Parallel()
	s, log := pgtest.Shared(t), &queuetest.Log{}
	dying := open(t, s, pgdriver.Options{MaintainEvery: time.Hour})
	q := openQueue(t, dying, drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "held"})
	receive(t, q, 1)
	dying.Abandon()
	c := client(t, s.URL)
	sql(t, c, `UPDATE guesthand.workers SET expires_at = now() - interval '1 hour';
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no deletions here''; END';
CREATE TRIGGER refuse BEFORE DELETE ON guesthand.dead_letters EXECUTE FUNCTION refuse()`)

	q = worker(t, s, pgdriver.Options{MaintainEvery: 20 * time.Millisecond, Logger: log.Logger()}, drivers.QueueOptions{DeadKeep: time.Hour})
	eventually(t, "repeated warnings", func() bool { return strings.Count(log.String(), "no deletions here") >= 2 })
	settle(t, q, drivers.Ack, receive(t, q, 1)[0])
	sql(t, c, "DROP TRIGGER refuse ON guesthand.dead_letters")
	eventually(t, "the end of the warning", func() bool { return strings.Contains(log.String(), "works again") })
}

// A driver that is closed while it deletes dead letters still logs how many they were.
func TestCloseAwaitsDroppedLetters(t *testing.T) {
	t.Parallel()
	s, log := pgtest.Shared(t), &queuetest.Log{}
	d := open(t, s, pgdriver.Options{MaintainEvery: quick.MaintainEvery, AnswerTimeout: patience, Logger: log.Logger()})
	q := openQueue(t, d, drivers.QueueOptions{DeadKeep: time.Millisecond})
	c := client(t, s.URL)
	sql(t, c, `SELECT pg_advisory_lock(7);
CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(7); RETURN OLD; END';
CREATE TRIGGER hold BEFORE DELETE ON guesthand.dead_letters FOR EACH ROW EXECUTE FUNCTION hold()`)
	send(t, q, drivers.Message{ID: "1"})
	settle(t, q, drivers.Dead, receive(t, q, 1)...)
	eventually(t, "the maintenance waits", func() bool {
		return value[bool](t, c, "SELECT count(*) > 0 FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))")
	})
	closed := make(chan error, 1)
	go func() { closed <- d.Close(t.Context()) }()
	eventually(t, "the worker has left", func() bool { return value[int](t, c, "SELECT count(*) FROM guesthand.workers") == 0 })
	sql(t, c, "SELECT pg_advisory_unlock(7)")
	if err := <-closed; err != nil || !strings.Contains(log.String(), `older than dead.keep" queue=q count=1`) {
		t.Errorf("Close() = %v, and the log lacks the dropped letter:\n%s", err, log)
	}
}

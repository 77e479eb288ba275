package pgdriver_test

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// TestOutbox: a producer can send a message with an INSERT in its own transaction. The message exists only if the
// transaction commits.
func TestOutbox(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	sql(t, c, "CREATE TABLE orders (id int)")
	for _, commit := range []bool{false, true} {
		tx, err := c.Begin(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		sql(t, tx, "INSERT INTO orders VALUES (7)")
		sql(t, tx, "INSERT INTO guesthand.messages (queue, job, payload) VALUES ('q', 'ship', $1)", []byte("order 7"))
		if !commit {
			empty(t, q, 100*time.Millisecond)
			if err := tx.Rollback(t.Context()); err != nil {
				t.Fatal(err)
			}
			empty(t, q, 1500*time.Millisecond)
			continue
		}
		if err := tx.Commit(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	d := receive(t, q, 1)[0]
	if d.Job != "ship" || string(d.Payload) != "order 7" || d.ID == "" || d.Redelivered || d.EnqueuedAt.IsZero() {
		t.Errorf("got %+v", d)
	}
	settle(t, q, drivers.Ack, d)
	hasCounts(t, q, drivers.Counts{})
}

// TestInsertColumns: the optional columns of an INSERT.
func TestInsertColumns(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	const json = `{"path":"C:\\x\n","n":[1,"ü"]}`
	sql(t, c, "INSERT INTO guesthand.messages (queue, job, body, id, headers) VALUES ('q', 'a', $1, 'own', $2)", json, `{"X-One":"1","X-Two":["2","3"]}`)
	d := receive(t, q, 1)[0]
	if string(d.Payload) != json || d.ID != "own" || d.Headers["X-One"][0] != "1" || len(d.Headers["X-Two"]) != 2 {
		t.Errorf("got payload %q, id %q, headers %v", d.Payload, d.ID, d.Headers)
	}
	settle(t, q, drivers.Dead, d)
	ls, err := q.(drivers.DeadLetters).GetDead(t.Context(), "own")
	if err != nil || len(ls) != 1 || string(ls[0].Payload) != json {
		t.Errorf("dead letters %+v, %v", ls, err)
	}
	begun := time.Now()
	sql(t, c, "INSERT INTO guesthand.messages (queue, job, run_at) VALUES ('q', 'a', now() + interval '700 ms')")
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
	if took := time.Since(begun); took < 700*time.Millisecond {
		t.Errorf("came after %s", took)
	}
	for claims := range 2 { // also if another worker had the message before and put it back
		begun = time.Now()
		sql(t, c, "INSERT INTO guesthand.messages (queue, job, claims, stalls, headers) VALUES ('q', 'a', $1, $1, $2)",
			claims, `{"Guesthand-Not-Before":"`+begun.Add(700*time.Millisecond).Format(time.RFC3339Nano)+`"}`)
		d := receive(t, q, 1)
		if took := time.Since(begun); took < 700*time.Millisecond || d[0].Carry.Stalls != claims {
			t.Errorf("with a header and %d claims, came after %s with %+v", claims, took, d[0].Carry.Tally)
		}
		settle(t, q, drivers.Ack, d...)
	}
	sql(t, c, `INSERT INTO guesthand.messages (queue, job, headers) VALUES ('q', 'a',
		jsonb_build_object('tenant', 653247040368672768, 'vip', true, 'none', null, 'guesthand-max-attempts', 2))`)
	d = receive(t, q, 1)[0]
	want := drivers.Header{"tenant": {"653247040368672768"}, "vip": {"true"}, "none": {""}, "guesthand-max-attempts": {"2"}}
	for name, v := range want {
		if !slices.Equal(d.Headers[name], v) || d.Broken != "" || d.MaxAttempts != 2 {
			t.Errorf("%s is %q, want %q; broken %q", name, d.Headers[name], v, d.Broken)
		}
	}
	settle(t, q, drivers.Ack, d)
	// If the headers are not an object, the delivery is marked as broken but has its payload.
	sql(t, c, "INSERT INTO guesthand.messages (queue, job, payload, headers) VALUES ('q', 'a', 'raw', '[1]')")
	if d := receive(t, q, 1)[0]; d.Broken == "" || string(d.Payload) != "raw" {
		t.Errorf("broken %q, payload %q", d.Broken, d.Payload)
	}
}

// TestInfiniteTimes: PostgreSQL's special times are values like others, and do not stop the queue.
func TestInfiniteTimes(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	sql(t, client(t, s.URL), `INSERT INTO guesthand.messages (queue, job, id, run_at, enqueued_at) VALUES
		('q', 'a', 'first', '-infinity', '-infinity'), ('q', 'a', 'old', now(), 'infinity'), ('q', 'a', 'never', 'infinity', now())`)
	if _, err := q.Counts(t.Context()); err != nil {
		t.Error(err)
	}
	ds := receive(t, q, 2)
	if ds[0].ID != "first" || ds[1].ID != "old" {
		t.Errorf("received %s and %s", ds[0].ID, ds[1].ID)
	}
	settle(t, q, drivers.Dead, ds...)
	if ls, err := q.(drivers.DeadLetters).ListDead(t.Context(), "", 10); err != nil || len(ls) != 2 {
		t.Errorf("dead letters %+v, %v", ls, err)
	}
	ws, err := q.(drivers.Finder).DropWaiting(t.Context(), "never")
	if err != nil || len(ws) != 1 || ws[0].NotBefore.Year() != 2200 {
		t.Errorf("waiting %+v, %v", ws, err)
	}
}

// TestInsertedTooLarge: a payload that is too large to be received again and again ends as a dead letter.
func TestInsertedTooLarge(t *testing.T) {
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{AnswerTimeout: patience}, drivers.QueueOptions{})
	sql(t, client(t, s.URL), "INSERT INTO guesthand.messages (queue, job, id, body) VALUES ('q', 'a', 'm', repeat('x', $1))", pgdriver.MaxPayload+1)
	d := receive(t, q, 1)[0]
	if d.Broken == "" || len(d.Payload) > 0 {
		t.Errorf("broken %q, with %d bytes", d.Broken, len(d.Payload))
	}
	settle(t, q, drivers.Dead, d)
	if ls, err := q.(drivers.DeadLetters).GetDead(t.Context(), "m"); err != nil || len(ls) != 1 || len(ls[0].Payload) > 0 {
		t.Errorf("%d dead letters, %v", len(ls), err)
	}
}

// TestInsertedKey: the key of an INSERT works like that of Send. It is rolled back with its transaction, and stays
// known after the message is finished.
func TestInsertedKey(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	const insert = "INSERT INTO guesthand.messages (queue, job, key) VALUES ('q', 'a', 'k')"
	tx, err := c.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sql(t, tx, insert)
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, want := range []int64{1, 0, 0} {
		tag, err := c.Exec(t.Context(), insert)
		if err != nil || tag.RowsAffected() != want {
			t.Errorf("insert %d: %d rows, %v, want %d", i, tag.RowsAffected(), err, want)
		}
		if i == 1 {
			settle(t, q, drivers.Ack, receive(t, q, 1)...)
		}
	}
	send(t, q, drivers.Message{Job: "a", Key: "k"}, drivers.Message{Job: "b", Key: "k"})
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
	hasCounts(t, q, drivers.Counts{})
	sql(t, c, "UPDATE guesthand.keys SET expires_at = now() - interval '1 s'")
	sql(t, c, insert)
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
}

// TestFindLongID: a message whose id is too long is found by the shortened id with which it is delivered.
func TestFindLongID(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	long := strings.Repeat("x", 300)
	sql(t, client(t, s.URL), "INSERT INTO guesthand.messages (queue, job, id, run_at) VALUES ('q', 'a', $1, now() + interval '1 h')", long)
	if ds, err := q.(drivers.Finder).DropWaiting(t.Context(), drivers.Shorten(long)); err != nil || len(ds) != 1 {
		t.Errorf("dropped %d, %v", len(ds), err)
	}
}

// TestExpiredKeyOfAnotherJob: when a key expires, the same key of another job stays known.
func TestExpiredKeyOfAnotherJob(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{MaintainEvery: 50 * time.Millisecond}, drivers.QueueOptions{})
	c := client(t, s.URL)
	send(t, q, drivers.Message{Job: "a", Key: "k"}, drivers.Message{Job: "b", Key: "k"})
	sql(t, c, "UPDATE guesthand.keys SET expires_at = now() - interval '1 s' WHERE job = 'a'")
	worker(t, s, pgdriver.Options{}, drivers.QueueOptions{}) // a new driver deletes expired keys at once
	var jobs []string
	for end := time.Now().Add(queuetest.Patience); !slices.Equal(jobs, []string{"b"}) && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
		if err := c.QueryRow(t.Context(), "SELECT coalesce(array_agg(job ORDER BY job), '{}') FROM guesthand.keys").Scan(&jobs); err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(jobs, "b") {
			t.Fatalf("keys of the jobs %q are left, want b", jobs)
		}
	}
	if !slices.Equal(jobs, []string{"b"}) {
		t.Errorf("keys of the jobs %q are left, want b", jobs)
	}
}

// TestDocumentedAccounts: the rights in the documentation are enough for a worker and for a producer, and the
// producer's do not let it read messages.
func TestDocumentedAccounts(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	if _, err := pgdriver.Migrate(t.Context(), pgdriver.Options{URL: s.URL}); err != nil {
		t.Fatal(err)
	}
	doc, err := os.ReadFile("../../docs/brokers/postgresql.md")
	if err != nil {
		t.Fatal(err)
	}
	_, grants, ok := strings.Cut(string(doc), "CREATE ROLE guesthand")
	grants, _, ok2 := strings.Cut(grants, "```")
	if !ok || !ok2 {
		t.Fatal("no CREATE ROLE in the documentation")
	}
	s.Exec("CREATE ROLE app LOGIN; CREATE ROLE guesthand" + grants)
	q := worker(t, s, pgdriver.Options{URL: s.As("guesthand", "secret")},
		drivers.QueueOptions{DeadMax: 1, DeadKeep: time.Hour, Lease: time.Minute})
	for _, f := range q.Info().Findings {
		if f.Warning && !strings.Contains(f.Text, "fsync") {
			t.Errorf("finding %q", f.Text)
		}
	}
	app := client(t, s.As("app", ""))
	sql(t, app, "INSERT INTO guesthand.messages (queue, job, payload, key) VALUES ('q', 'a', 'x', 'k')")
	if _, err := app.Exec(t.Context(), "SELECT * FROM guesthand.messages"); err == nil {
		t.Error("a producer may read messages")
	}
	d := receive(t, q, 1)
	if err := q.Renew(t.Context(), d)[0]; err != nil {
		t.Error(err)
	}
	d[0].ReplyTo = "address"
	if err := q.(drivers.Replier).Reply(t.Context(), d[0], drivers.Reply{}); err != nil {
		t.Error(err)
	}
	settle(t, q, drivers.Dead, d...)
	dl := q.(drivers.DeadLetters)
	ls, err := dl.ListDead(t.Context(), "", 1)
	if err != nil || len(ls) != 1 {
		t.Fatalf("%d dead letters, %v", len(ls), err)
	}
	if err := dl.ReplayDead(t.Context(), ls[0].Entry); err != nil {
		t.Error(err)
	}
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
}

// TestReply: an answer is a row in the table replies, with a notification. The number of unread answers is limited.
func TestReply(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	sql(t, c, "LISTEN guesthand_replies")
	send(t, q, drivers.Message{ID: "m", Headers: drivers.Header{"Guesthand-Reply-To": {"answers/1"}}})
	d := receive(t, q, 1)[0]
	r := q.(drivers.Replier)
	if err := r.Reply(t.Context(), d, drivers.Reply{Outcome: "success", Payload: []byte("\x00done")}); err != nil {
		t.Fatal(err)
	}
	n, err := c.WaitForNotification(t.Context())
	if err != nil || n.Payload != "answers/1" {
		t.Errorf("told %+v, %v", n, err)
	}
	var id, outcome string
	var payload []byte
	err = c.QueryRow(t.Context(), "DELETE FROM guesthand.replies WHERE address = 'answers/1' RETURNING id, outcome, payload").Scan(&id, &outcome, &payload)
	if err != nil || id != "m" || outcome != "success" || string(payload) != "\x00done" {
		t.Errorf("answer %q %q %q, %v", id, outcome, payload, err)
	}
	for range 120 {
		if err := r.Reply(t.Context(), d, drivers.Reply{}); err != nil {
			t.Fatal(err)
		}
	}
	if n := value[int](t, c, "SELECT count(*) FROM guesthand.replies"); n != 100 {
		t.Errorf("%d answers wait", n)
	}
	for _, address := range []string{"", strings.Repeat("x", 1001), "a\x00b"} {
		d.ReplyTo = address
		if err := r.Reply(t.Context(), d, drivers.Reply{}); !errors.Is(err, drivers.ErrInvalid) {
			t.Errorf("address %q: %v", address, err)
		}
	}
}

// TestLargestPayload: the largest payload can be sent, retried, dead-lettered and replayed, and a claim stops after
// a number of bytes.
func TestLargestPayload(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{AnswerTimeout: patience}, drivers.QueueOptions{})
	payload := bytes.Repeat([]byte("x"), pgdriver.MaxPayload)
	send(t, q, drivers.Message{ID: "m", Payload: payload})
	settle(t, q, drivers.Requeue, receive(t, q, 1)...)
	settle(t, q, drivers.Dead, receive(t, q, 1)...)
	dl := q.(drivers.DeadLetters)
	ls, err := dl.ListDead(t.Context(), "", 1)
	if err != nil || len(ls) != 1 || !bytes.Equal(ls[0].Payload, payload) {
		t.Fatalf("%d dead letters, %v", len(ls), err)
	}
	if err := dl.ReplayDead(t.Context(), ls[0].Entry); err != nil {
		t.Fatal(err)
	}
	d := receive(t, q, 1)
	if !bytes.Equal(d[0].Payload, payload) {
		t.Errorf("payload of %d bytes", len(d[0].Payload))
	}
	settle(t, q, drivers.Ack, d...)
	for range 8 {
		send(t, q, drivers.Message{Payload: payload[:3<<20]})
	}
	ds, err := q.Receive(t.Context(), 8)
	if err != nil || len(ds) < 2 || len(ds) > 6 {
		t.Errorf("the first claim has %d of 8 messages of 3 MiB, %v", len(ds), err)
	}
}

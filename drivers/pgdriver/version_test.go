package pgdriver_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// migrated runs Migrate and returns the number of steps.
func migrated(t *testing.T, o pgdriver.Options) int {
	t.Helper()
	done, err := pgdriver.Migrate(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return len(done)
}

// schemaAt creates a schema with the first steps, and returns today's options for it.
func schemaAt(t *testing.T, s *pgtest.Server, version int) pgdriver.Options {
	t.Helper()
	o := pgdriver.Options{URL: s.URL, Schema: fmt.Sprintf("v%d", version)}
	if version > 0 {
		migrated(t, pgdriver.WithSteps(t, o, version, nil))
	}
	return o
}

// releasedVersion reads the version as all released hosts do.
func releasedVersion(t *testing.T, c *pgx.Conn, schema string) int {
	t.Helper()
	return value[int](t, c, "SELECT coalesce(max(version), 0) FROM "+schema+".migrations")
}

// Commands work on every older schema and leave its version alone. A host updates it.
func TestCommandsDoNotMigrate(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	c := client(t, s.URL)
	for version := 1; version < beforePriorities; version++ {
		o := schemaAt(t, s, version)
		d := open(t, s, pgdriver.AsCommand(o))
		t.Cleanup(func() { closeAll(t, d) })
		sql(t, c, `INSERT INTO `+o.Schema+`.dead_letters VALUES (7, 'dead', 'q', 'job', '', '{}', 'died', 0, 1, now(), now(), now(),
			1, 0, 0, 0, 0, 0, NULL, 'reason', '', '', '', '')`)
		useAsCommand(t, d)

		checked := openQueue(t, d, drivers.QueueOptions{Name: "checked", KeepSettings: true})
		want := fmt.Sprintf("has version %d, this guesthand needs %d", version, pgdriver.SchemaVersion())
		if found := fmt.Sprint(checked.Info().Findings); !strings.Contains(found, want) {
			t.Fatalf("version %d: findings %s", version, found)
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		t.Cleanup(cancel)
		if _, err := checked.Receive(ctx, 1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("version %d: receive: %v", version, err)
		}
		if got := releasedVersion(t, c, o.Schema); got != version {
			t.Errorf("commands moved version %d to %d", version, got)
		}

		q := worker(t, s, o, drivers.QueueOptions{})
		settle(t, q, drivers.Ack, receive(t, q, 3)...)
	}
}

// useAsCommand does all that commands do. It replays the letter dead.7, and leaves three messages ready.
func useAsCommand(t *testing.T, d *pgdriver.Driver) {
	t.Helper()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, later := t.Context(), time.Now().Add(time.Hour)
	q := openQueue(t, d, drivers.QueueOptions{SendOnly: true})
	send(t, q, drivers.Message{ID: "promoted", NotBefore: later}, drivers.Message{ID: "cancelled", NotBefore: later})
	keyed := drivers.Message{Job: "job", Key: "k"}
	if sent := q.Send(ctx, []drivers.Message{keyed, keyed}); drivers.FirstError(sent) != nil || sent[0].Duplicate || !sent[1].Duplicate {
		t.Errorf("one key twice: %+v", sent)
	}
	if n, err := q.Counts(ctx); err != nil || n.Depth != 3 || n.Delayed != 2 || n.Dead != 1 {
		t.Errorf("counts %+v, %v", n, err)
	}
	must(q.(drivers.Subqueues).ListSubqueues(ctx))
	f, dead := q.(drivers.Finder), q.(drivers.DeadLetters)
	must(f.FindWaiting(ctx, "promoted"))
	must(f.PromoteWaiting(ctx, "promoted"))
	must(f.DropWaiting(ctx, "cancelled"))
	must(dead.ListDead(ctx, "", 10))
	must(dead.GetDead(ctx, "died"))
	must(nil, dead.ReplayDead(ctx, "dead.7"))
	b, err := d.OpenBucket(ctx, drivers.BucketOptions{Name: "b"})
	must(b, err)
	must(nil, b.Create(ctx, []byte("k"), []byte("1"), 0))
	must(nil, b.(drivers.Replacer).Replace(ctx, []byte("k"), []byte("1"), []byte("2"), 0))
	must(b.Get(ctx, []byte("k")))
}

// check must fail where a host would: it may not create, or has no right to update.
func TestCheckKnowsWhetherAHostCanMigrate(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	o := pgdriver.AsCommand(schemaAt(t, s, 1))
	s.Exec(`DO $$ BEGIN CREATE ROLE no_owner LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$; GRANT USAGE ON SCHEMA v1 TO no_owner; GRANT ALL ON ALL TABLES IN SCHEMA v1 TO no_owner`)
	for url, create := range map[string]bool{s.URL: false, s.As("no_owner", ""): true} {
		o.URL = url
		d := open(t, s, o)
		_, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: create, KeepSettings: true})
		if err == nil || !strings.Contains(err.Error(), "has version 1") || !strings.Contains(err.Error(), "run guesthand migrate") {
			t.Errorf("create %t: %v", create, err)
		}
		closeAll(t, d)
	}
}

func TestLaterSteps(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	c := client(t, s.URL)
	now := pgdriver.SchemaVersion()
	today := schemaAt(t, s, now)
	released := releasedVersion(t, c, today.Schema)
	further := map[string]string{fmt.Sprintf("%d_note.adds.sql", now+1): "ALTER TABLE guesthand.messages ADD note text;"}
	next := pgdriver.WithSteps(t, today, now, further)
	s.Exec(missing(t, next))
	if n := migrated(t, next) + migrated(t, today); n != 0 || releasedVersion(t, c, today.Schema) != released {
		t.Errorf("after a step that adds: %d more steps, released hosts read version %d", n, releasedVersion(t, c, today.Schema))
	}
	for _, o := range []pgdriver.Options{today, next} {
		q := worker(t, s, o, drivers.QueueOptions{})
		send(t, q, drivers.Message{})
		settle(t, q, drivers.Ack, receive(t, q, 1)...)
	}

	further[fmt.Sprintf("%d_rename.sql", now+2)] = "ALTER TABLE guesthand.messages RENAME note TO remark;"
	further[fmt.Sprintf("%d_more.adds.sql", now+3)] = "ALTER TABLE guesthand.messages ADD more text;"
	last := pgdriver.WithSteps(t, today, now, further)
	if n := migrated(t, last) + migrated(t, last); n != 2 || releasedVersion(t, c, today.Schema) != now+2 {
		t.Errorf("after a step that breaks: %d steps, released hosts read version %d", n, releasedVersion(t, c, today.Schema))
	}
	for _, o := range []pgdriver.Options{today, next, pgdriver.AsCommand(today)} {
		d := open(t, s, o)
		_, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true})
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("has version %d, made by a newer guesthand", now+3)) {
			t.Errorf("an older driver: %v", err)
		}
		closeAll(t, d)
	}
}

func missing(t *testing.T, o pgdriver.Options) string {
	t.Helper()
	script, err := pgdriver.MissingSQL(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return script
}

// From every version, the missing steps lead to the columns in testdata/columns.txt. A change there needs a new step.
func TestMissingSQL(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	c := client(t, s.URL)
	want, err := os.ReadFile("testdata/columns.txt")
	if err != nil {
		t.Fatal(err)
	}
	for version := range pgdriver.SchemaVersion() {
		o := schemaAt(t, s, version)
		s.Exec(missing(t, o))
		if script := missing(t, o); script != "" || migrated(t, o) != 0 {
			t.Errorf("from version %d, this is still missing:\n%s", version, script)
		}
		got := value[string](t, c, `SELECT string_agg(format(E'%s.%s %s\n', table_name, column_name, udt_name), ''
			ORDER BY table_name, ordinal_position) FROM information_schema.columns WHERE table_schema = $1`, o.Schema)
		if got != string(want) {
			t.Errorf("from version %d, the columns are:\n%s", version, got)
		}
	}
}

// Version 1 stored keys without their jobs. They hold until they expire, for hosts and for producers that use SQL.
func TestFormerKeys(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	c := client(t, s.URL)
	o := schemaAt(t, s, 1)
	sql(t, c, `INSERT INTO v1.keys VALUES ('q', 'old', now() + interval '1 hour'), ('q', 'expired', now() - interval '1 second')`)
	q := worker(t, s, o, drivers.QueueOptions{})
	sql(t, c, `INSERT INTO v1.messages (queue, job, key) VALUES ('q', 'a', 'old'), ('q', '', 'jobless')`)
	if n := value[int](t, c, `SELECT count(*) FROM v1.messages WHERE key = 'old'`); n != 0 {
		t.Error("a producer's INSERT passed the old key")
	}
	sent := q.Send(t.Context(), []drivers.Message{{Job: "a", Key: "old"}, {Job: "a", Key: "expired"},
		{Job: "b", Key: "expired"}, {Job: "a", Key: "jobless"}})
	for i, r := range sent {
		if r.Err != nil || r.Duplicate != (i == 0) {
			t.Errorf("message %d: %+v", i, r)
		}
	}

	// The trigger that an earlier guesthand installed does not know such keys.
	s.Exec(`ALTER TABLE v1.messages DISABLE TRIGGER messages_key`)
	if r := q.Send(t.Context(), []drivers.Message{{Job: "a", Key: "old"}})[0]; r.Err != nil || !r.Duplicate {
		t.Errorf("without the trigger: %+v", r)
	}
}

func TestBareEntries(t *testing.T) {
	t.Parallel()
	queuetest.BareEntries(t, worker(t, pgtest.Shared(t), pgdriver.Options{}, drivers.QueueOptions{}))
}

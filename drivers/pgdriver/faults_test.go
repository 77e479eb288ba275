package pgdriver_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// quick are options with which a dead worker is noticed at once.
var quick = pgdriver.Options{MaintainEvery: 50 * time.Millisecond}

// failed returns a settlement for a retry after a failure.
func failed(d *drivers.Delivery) drivers.Settlement {
	carry := d.Carry
	carry.Failures++
	return drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: carry}
}

// TestRescueOverwritesNothing: when a worker's lease ends while it completes a message, that message is not put back.
// In riverqueue/river#1302 a rescue overwrote a completed job.
func TestRescueOverwritesNothing(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	a := worker(t, s, pgdriver.Options{MaintainEvery: time.Hour}, drivers.QueueOptions{Lease: time.Minute})
	b := worker(t, s, quick, drivers.QueueOptions{})
	c := client(t, s.URL)
	send(t, a, drivers.Message{ID: "done"}, drivers.Message{ID: "held"})
	ds := receive(t, a, 2)
	// The worker's lease ends while the transaction that completes the message is still open.
	tx, err := c.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sql(t, tx, "DELETE FROM guesthand.messages WHERE id = 'done'")
	sql(t, client(t, s.URL), "UPDATE guesthand.workers SET expires_at = now() - interval '1 s' WHERE worker = (SELECT worker FROM guesthand.messages WHERE id = 'held')")
	other := client(t, s.URL)
	eventually(t, "the rescue waits for the completion", func() bool {
		return value[int](t, other, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock' AND query LIKE '%RETURNING m.queue%'") > 0
	})
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	d := receive(t, b, 1)[0]
	if d.ID != "held" || d.Carry.Stalls != 1 || !d.Held {
		t.Errorf("got %s with %+v, held %t", d.ID, d.Carry.Tally, d.Held)
	}
	settle(t, b, drivers.Ack, d)
	hasCounts(t, b, drivers.Counts{})
	if err := a.Settle(t.Context(), []drivers.Settlement{failed(ds[0])})[0]; !errors.Is(err, drivers.ErrLeaseLost) {
		t.Errorf("settlement of what is gone: %v", err)
	}
}

// TestStaleWorkerCannotOverwrite: a worker that has lost its lease cannot change the message any more.
func TestStaleWorkerCannotOverwrite(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	a := worker(t, s, pgdriver.Options{MaintainEvery: time.Hour}, drivers.QueueOptions{Lease: time.Minute})
	b := worker(t, s, quick, drivers.QueueOptions{})
	send(t, a, drivers.Message{ID: "m"})
	old := receive(t, a, 1)[0]
	c := client(t, s.URL)
	sql(t, c, "UPDATE guesthand.workers SET expires_at = now() - interval '1 s' WHERE worker = (SELECT worker FROM guesthand.messages)")
	now := receive(t, b, 1)[0]
	row := func() string { return value[string](t, c, "SELECT m::text FROM guesthand.messages m") }
	before := row()
	stale := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, drivers.ErrLeaseLost) {
			t.Errorf("%s by a stale worker: %v", what, err)
		}
		if after := row(); after != before {
			t.Errorf("%s by a stale worker changed the message:\n%s\n%s", what, before, after)
		}
	}
	stale("renewal", a.Renew(t.Context(), []*drivers.Delivery{old})[0])
	death := &drivers.Death{Reason: "stale"}
	for _, v := range []drivers.Verdict{drivers.Ack, drivers.Requeue, drivers.Dead, drivers.Reject} {
		copied := *old // the driver remembers that it was refused, without asking the server again
		stale(v.String(), a.Settle(t.Context(), []drivers.Settlement{{Delivery: &copied, Verdict: v, Death: death}})[0])
	}
	settle(t, b, drivers.Ack, now)
	hasCounts(t, b, drivers.Counts{})
}

// TestLongRunIsNotRescued: a message that is renewed stays with its worker for much longer than a lease, and one that
// is not renewed comes back although its worker is alive. In riverqueue/river#682 and #1258 long jobs ran twice.
func TestLongRunIsNotRescued(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	const lease = queuetest.ShortLease
	a := worker(t, s, quick, drivers.QueueOptions{Lease: lease})
	b := worker(t, s, quick, drivers.QueueOptions{Lease: lease})
	send(t, a, drivers.Message{ID: "long"}, drivers.Message{ID: "neglected"})
	ds := receive(t, a, 2)
	var back *drivers.Delivery
	for end := time.Now().Add(3 * lease); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), lease/6)
		got, err := b.Receive(ctx, 1)
		cancel()
		for _, d := range got {
			if d.ID != "neglected" || back != nil {
				t.Fatalf("%s came back", d.ID)
			}
			back = d
		}
		if back != nil {
			_ = b.Renew(t.Context(), []*drivers.Delivery{back})
		}
		if err := a.Renew(t.Context(), ds[:1])[0]; err != nil {
			t.Fatalf("renew: %v (%v)", err, got)
		}
		if err != nil && ctx.Err() == nil {
			t.Fatal(err)
		}
	}
	if back == nil || back.Carry.Stalls != 1 {
		t.Fatalf("the neglected message came as %+v", back)
	}
	settle(t, a, drivers.Ack, ds[0])
	settle(t, b, drivers.Ack, back)
}

// TestSettlementsThroughALock: if a batch of settlements times out, each gets an error and can be repeated. In
// riverqueue/river#917 such a batch was lost.
func TestSettlementsThroughALock(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{AnswerTimeout: queuetest.ShortTimeout}, drivers.QueueOptions{Lease: time.Hour})
	var ms []drivers.Message
	for i := range 100 {
		ms = append(ms, drivers.Message{ID: fmt.Sprint(i)})
	}
	send(t, q, ms...)
	ds := receive(t, q, len(ms))
	tx, err := client(t, s.URL).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sql(t, tx, "LOCK TABLE guesthand.messages IN ACCESS EXCLUSIVE MODE")
	ss := make([]drivers.Settlement, len(ds))
	for i, d := range ds {
		ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Ack}
	}
	for i, err := range q.Settle(t.Context(), ss) {
		if err == nil || errors.Is(err, drivers.ErrLeaseLost) {
			t.Fatalf("settlement %d behind a lock: %v", i, err)
		}
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	settle(t, q, drivers.Ack, ds...)
	hasCounts(t, q, drivers.Counts{})
}

// TestLostAnswers: if the server settles a message and its answer is lost, repeating the settlement succeeds, and
// the message is neither lost nor counted twice.
func TestLostAnswers(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, pgdriver.Options{URL: p.URL, AnswerTimeout: queuetest.ShortTimeout},
		drivers.QueueOptions{Lease: time.Hour})
	other := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	send(t, other, drivers.Message{ID: "ack"}, drivers.Message{ID: "requeue"}, drivers.Message{ID: "dead"}, drivers.Message{ID: "reject"})
	ds := receive(t, q, 4)
	verdicts := []drivers.Verdict{drivers.Ack, drivers.Requeue, drivers.Dead, drivers.Reject}
	ss := make([]drivers.Settlement, len(ds))
	for i, d := range ds {
		ss[i] = failed(d)
		ss[i].Verdict, ss[i].Death = verdicts[i], &drivers.Death{Reason: "because"}
	}
	p.LoseAnswers()
	for i, st := range ss {
		if err := q.Settle(t.Context(), []drivers.Settlement{st})[0]; err == nil {
			t.Fatalf("settlement %d without an answer is a success", i)
		}
		p.Cut()
		p.LoseAnswers()
	}
	p.Cut()
	for i, err := range q.Settle(t.Context(), ss) {
		if errors.Is(err, drivers.ErrLeaseLost) {
			t.Errorf("%s, repeated: %v", verdicts[i], err)
		}
	}
	eventually(t, "all are settled", func() bool {
		return errors.Join(q.Settle(t.Context(), ss)...) == nil
	})
	d := receive(t, other, 1)[0]
	if d.ID != "requeue" || d.Carry.Tally != (drivers.Tally{Failures: 1}) {
		t.Errorf("came back: %s, %+v", d.ID, d.Carry.Tally)
	}
	settle(t, other, drivers.Ack, d)
	hasCounts(t, other, drivers.Counts{Dead: 1})
}

// TestLostClaim: if the answer to a claim is lost, Receive still returns its messages, once and without a stall.
func TestLostClaim(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, pgdriver.Options{URL: p.URL, AnswerTimeout: queuetest.ShortTimeout},
		drivers.QueueOptions{Lease: time.Hour})
	other := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	loseClaim(t, p, q, other, func() (ds []*drivers.Delivery, claimed bool) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		received := make(chan []*drivers.Delivery, 1)
		go func() {
			ds, err := q.Receive(ctx, 1)
			if err != nil {
				t.Error(err)
			}
			received <- ds
		}()
		began := time.Now()
		eventually(t, "it is claimed, or the driver has given up", func() bool {
			claimed = value[int](t, c, "SELECT count(*) FROM guesthand.messages WHERE worker IS NOT NULL") == 1
			return claimed || time.Since(began) > queuetest.ShortTimeout
		})
		p.Cut()
		return <-received, claimed
	})
}

// loseClaim lets the proxy lose answers while a message is ready. receiveAgain cuts the connection, and reports whether the server had
// carried out the claim by then. If the driver has needed another statement first, such as for its lease, loseClaim tries again.
func loseClaim(t *testing.T, p *servertest.Proxy, q, other drivers.Queue, receiveAgain func() (ds []*drivers.Delivery, claimed bool)) {
	t.Helper()
	for range 5 {
		send(t, other, drivers.Message{ID: "first"}, drivers.Message{ID: "m"})
		settle(t, q, drivers.Ack, receive(t, q, 1)...) // the worker is known, and its connection warm
		p.LoseAnswers()
		ds, claimed := receiveAgain()
		if len(ds) != 1 || ds[0].ID != "m" || ds[0].Carry.Stalls != 0 {
			t.Fatalf("received %+v", ds)
		}
		settle(t, q, drivers.Ack, ds...)
		hasCounts(t, other, drivers.Counts{})
		if claimed {
			return
		}
	}
	t.Error("no claim has reached the server")
}

// TestLostClaimAndServerAway: as TestLostClaim, but the server stays unreachable for longer than the driver normally
// searches for such messages.
func TestLostClaimAndServerAway(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	p := servertest.Through(t, s.URL)
	const lease = 40 * queuetest.ShortTimeout // it is extended after a tenth of that
	q := worker(t, s, pgdriver.Options{URL: p.URL, AnswerTimeout: lease / 40}, drivers.QueueOptions{Lease: lease})
	other := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	loseClaim(t, p, q, other, func() ([]*drivers.Delivery, bool) {
		empty(t, q, lease/8)
		counts, err := other.Counts(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		p.Cut()
		return receive(t, q, 1), counts.InFlight == 1
	})
}

// TestHalfOpen: if packets vanish, all connections are replaced, including the one that listens.
func TestHalfOpen(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	p := servertest.Through(t, s.URL)
	q := worker(t, s, pgdriver.Options{URL: p.URL, AnswerTimeout: queuetest.ShortTimeout,
		PingEvery: 200 * time.Millisecond}, drivers.QueueOptions{Lease: time.Hour})
	other := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	send(t, other, drivers.Message{ID: "1"}, drivers.Message{ID: "2"})
	ds := receive(t, q, 1)
	c := client(t, s.URL)
	cut := value[time.Time](t, c, "SELECT now()")
	p.HalfOpen()
	eventually(t, "renewed over a new connection", func() bool { return q.Renew(t.Context(), ds)[0] == nil })
	ds = append(ds, receive(t, q, 1)...)
	eventually(t, "settled over a new connection", func() bool {
		return errors.Join(q.Settle(t.Context(), []drivers.Settlement{{Delivery: ds[0], Verdict: drivers.Ack}, {Delivery: ds[1], Verdict: drivers.Ack}})...) == nil
	})
	eventually(t, "a new connection listens", func() bool {
		return value[int](t, c, `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND backend_start > $1 AND (query LIKE 'LISTEN%' OR query = '-- ping')`, cut) > 0
	})
	hasCounts(t, other, drivers.Counts{})
}

// TestPoison: a message that kills its workers gets a stall for each, and other messages get none.
func TestPoison(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	sender := worker(t, s, quick, drivers.QueueOptions{})
	send(t, sender, drivers.Message{ID: "poison"})
	for n := 1; n <= 6; n++ {
		dying := open(t, s, pgdriver.Options{MaintainEvery: time.Hour})
		q := openQueue(t, dying, drivers.QueueOptions{Lease: 300 * time.Millisecond})
		d := receive(t, q, 1)[0]
		if d.Carry.Stalls != n-1 || d.Carry.Attempt() != n {
			t.Fatalf("delivery %d has %+v", n, d.Carry.Tally)
		}
		dying.Abandon()
	}
	send(t, sender, drivers.Message{ID: "neighbour"})
	for _, d := range receive(t, sender, 2) {
		want := map[string]int{"poison": 6}[d.ID]
		if d.Carry.Stalls != want || d.Stalled != min(want, 1) {
			t.Errorf("%s came with %+v, stalled %d", d.ID, d.Carry.Tally, d.Stalled)
		}
		settle(t, sender, drivers.Dead, d)
	}
	hasCounts(t, sender, drivers.Counts{Dead: 2})
}

// TestXminPinned: the driver warns of a transaction that stays open, and a busy queue stays fast in spite of it. In
// que-rb/que#297 each claim read all finished rows, which vacuum could not remove.
func TestXminPinned(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	admin := client(t, s.URL)
	d := open(t, s, pgdriver.Options{LongTransaction: time.Millisecond})
	t.Cleanup(func() { closeAll(t, d) })
	q := openQueue(t, d, drivers.QueueOptions{})
	sql(t, admin, "BEGIN ISOLATION LEVEL REPEATABLE READ")
	sql(t, admin, "SELECT count(*) FROM guesthand.messages")
	time.Sleep(2 * time.Millisecond)
	pinned := openQueue(t, d, drivers.QueueOptions{Name: "other"})
	warned := false
	for _, f := range pinned.Info().Findings {
		warned = warned || f.Warning && strings.Contains(f.Text, "a transaction of user postgres") && strings.Contains(f.Text, "vacuum cannot remove")
	}
	if !warned {
		t.Errorf("findings %+v", pinned.Info().Findings)
	}
	round := func() time.Duration {
		ms := make([]drivers.Message, 2000)
		send(t, q, ms...)
		begun := time.Now()
		for n := 0; n < len(ms); n += 100 {
			settle(t, q, drivers.Ack, receive(t, q, 100)...)
		}
		return time.Since(begun)
	}
	first := round()
	for range 3 {
		round()
	}
	last := round()
	t.Logf("2,000 messages: %s, and after 8,000 that vacuum cannot remove %s", first, last)
	if last > 10*max(first, time.Second) {
		t.Errorf("2,000 messages took %s at first and %s later", first, last)
	}
	sql(t, admin, "COMMIT")
}

// TestManyScheduled: messages that are not due do not slow claims down, as scheduled jobs did in riverqueue/river#785.
func TestManyScheduled(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	sql(t, c, "INSERT INTO guesthand.messages (queue, job, run_at) SELECT 'q', 'j', now() + n * interval '1 hour' FROM generate_series(1, 50000) AS n")
	send(t, q, drivers.Message{ID: "due"})
	if d := receive(t, q, 1)[0]; d.ID != "due" {
		t.Errorf("received %s", d.ID)
	}
	empty(t, q, 100*time.Millisecond)
	// The server publishes its statistics late.
	eventually(t, "the reads are counted", func() bool {
		return value[int](t, c, "SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 'messages_waiting'") > 0
	})
	if n := value[int](t, c, "SELECT idx_tup_read FROM pg_stat_user_indexes WHERE indexrelname = 'messages_waiting'"); n > 1000 {
		t.Errorf("%d entries of the index were read for one message", n)
	}
}

// TestFindings: the driver warns of settings that slow queues down or can lose messages.
func TestFindings(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		settings []string
		sql      string
		want     string // a part of one warning
	}{
		"autovacuum":         {[]string{"autovacuum=off"}, "SELECT 1", "autovacuum is off"},
		"synchronous_commit": {[]string{"synchronous_commit=off"}, "SELECT 1", "synchronous_commit is off"},
		"table":              {nil, "ALTER TABLE guesthand.messages SET (autovacuum_enabled = off)", "autovacuum_enabled is off for guesthand.messages"},
		"prepared":           {[]string{"max_prepared_transactions=1"}, "BEGIN; CREATE TABLE x (); PREPARE TRANSACTION 'forgotten'", `the prepared transaction "forgotten"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := pgtest.Shared(t)
			if len(c.settings) > 0 {
				s = pgtest.Start(t, c.settings...)
			}
			if _, err := pgdriver.Migrate(t.Context(), pgdriver.Options{URL: s.URL}); err != nil {
				t.Fatal(err)
			}
			s.Exec(c.sql)
			q := worker(t, s, pgdriver.Options{LongTransaction: time.Nanosecond}, drivers.QueueOptions{})
			found := false
			for _, f := range q.Info().Findings {
				found = found || f.Warning && strings.Contains(f.Text, c.want)
			}
			if !found {
				t.Errorf("findings %+v, want %q", q.Info().Findings, c.want)
			}
		})
	}
}

// TestRefusals: wrong options are errors at once, and the errors contain no secrets.
func TestRefusals(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	for name, c := range map[string]struct {
		o    pgdriver.Options
		want string
	}{
		"port":     {pgdriver.Options{URL: "postgres://u:hunter2@127.0.0.1:1/x?sslmode=disable"}, "refused"},
		"nonsense": {pgdriver.Options{URL: "postgres://u:hunter2@127.0.0.1:x/y"}, "port"},
		"database": {pgdriver.Options{URL: strings.Replace(s.URL, "?", "nothere?", 1)}, "nothere"},
		"schema":   {pgdriver.Options{URL: s.URL, Schema: "a b"}, "schema"},
	} {
		d, err := pgdriver.Open(t.Context(), c.o)
		if err == nil {
			closeAll(t, d)
			t.Fatalf("%s: opened", name)
		}
		if !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: error %q, want %q in it and no password", name, err, c.want)
		}
	}
	d := open(t, s, pgdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	for _, o := range []drivers.QueueOptions{{Name: "A B"}, {Name: "q", Names: map[string]string{"stream": "x"}}} {
		if _, err := d.OpenQueue(t.Context(), o); err == nil {
			t.Errorf("opened %+v", o)
		}
	}
	q := openQueue(t, d, drivers.QueueOptions{Names: map[string]string{"queue": "Billing 2"}})
	send(t, q, drivers.Message{ID: "m"})
	if n := value[int](t, client(t, s.URL), "SELECT count(*) FROM guesthand.messages WHERE queue = 'Billing 2'"); n != 1 {
		t.Errorf("%d messages under the name", n)
	}
}

// TestRightsTakenAway: if a table is missing, Receive returns the error instead of waiting.
func TestRightsTakenAway(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	s.Exec("ALTER TABLE guesthand.messages RENAME TO elsewhere")
	if _, err := q.Receive(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "messages") {
		t.Errorf("receive without a table: %v", err)
	}
	s.Exec("ALTER TABLE guesthand.elsewhere RENAME TO messages")
}

// TestDeadBoundsAreSaid: the log says how many dead letters were dropped.
func TestDeadBoundsAreSaid(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	var log bytes.Buffer
	o := quick
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	d := open(t, s, o)
	q := openQueue(t, d, drivers.QueueOptions{DeadMax: 2})
	for i := range 5 {
		send(t, q, drivers.Message{ID: fmt.Sprint(i)})
		settle(t, q, drivers.Dead, receive(t, q, 1)...)
	}
	count := func(q drivers.Queue, want int) {
		eventually(t, "the bound holds", func() bool {
			c, err := q.Counts(t.Context())
			return err == nil && c.Dead == want
		})
	}
	count(q, 2)
	closeAll(t, q)
	kept := openQueue(t, d, drivers.QueueOptions{DeadKeep: time.Millisecond})
	count(kept, 0)
	closeAll(t, d)
	// The dead letters are dropped in one or several steps. The counts must add up.
	for what, want := range map[string]int{`the bound is reached" queue=q count=(\d+) max=2`: 3, `older than dead.keep" queue=q count=(\d+)`: 2} {
		got := 0
		for _, m := range regexp.MustCompile(what).FindAllStringSubmatch(log.String(), -1) {
			n, err := strconv.Atoi(m[1])
			if err != nil {
				t.Fatal(err)
			}
			got += n
		}
		if got != want {
			t.Errorf("%s: %d said to be dropped, want %d:\n%s", what, got, want, log.String())
		}
	}
}

// A write into a bucket does not read its other values.
func TestLargeBucket(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	worker(t, s, pgdriver.Options{}, drivers.QueueOptions{})
	c := client(t, s.URL)
	sql(t, c, `INSERT INTO guesthand.bucket_values SELECT 'b', int4send(n), '', now() + interval '1 hour'
FROM generate_series(1, 5000) AS n`)
	sql(t, c, "BEGIN")
	sql(t, c, "SET LOCAL enable_seqscan = off") // as in the driver's connections
	sql(t, c, "SELECT guesthand.bucket_put('b', 'key', '', 0, 0, 0, false)")
	read := value[int](t, c, "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'bucket_values'")
	if read > 10 {
		t.Errorf("%d values were read", read)
	}
}

// A write into a full bucket reads only expired values, and deletes about as many of them as it needs.
func TestFullBucket(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	worker(t, s, pgdriver.Options{MaintainEvery: time.Hour}, drivers.QueueOptions{SendOnly: true})
	c := client(t, s.URL)
	for _, tc := range []struct {
		name              string
		expired, maxBytes int
		answer, maxRead   int
	}{
		{name: "nothing has expired", answer: -1, maxRead: 10},
		{name: "all have expired", expired: 5000, answer: 1, maxRead: 600},
		{name: "the write needs the room of many", expired: 1000, maxBytes: 4 * 4200, answer: 1, maxRead: 2100},
		{name: "too few have expired", expired: 500, maxBytes: 4 * 4200, answer: -1, maxRead: 1100},
	} {
		sql(t, c, "BEGIN")
		sql(t, c, "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off") // as in the driver's connections
		sql(t, c, fmt.Sprintf(`INSERT INTO guesthand.bucket_values
SELECT 'b', int4send(n), '', now() + CASE WHEN n <= %d THEN interval '-1 hour' ELSE '1 hour' END FROM generate_series(1, 5000) AS n;
INSERT INTO guesthand.buckets VALUES ('b', 5000, 4 * 5000)`, tc.expired))
		const reads = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'bucket_values'"
		before := value[int](t, c, reads)
		answer := value[int](t, c, fmt.Sprintf("SELECT guesthand.bucket_put('b', 'key', '', 0, 5000, %d, false)", tc.maxBytes))
		if read := value[int](t, c, reads) - before; answer != tc.answer || read > tc.maxRead {
			t.Errorf("%s: the write answers %d after reading %d values, want %d after at most %d", tc.name, answer, read, tc.answer, tc.maxRead)
		}
		if !value[bool](t, c, "SELECT keys = (SELECT count(*) FROM guesthand.bucket_values) FROM guesthand.buckets") {
			t.Errorf("%s: the bucket's count of keys is wrong", tc.name)
		}
		sql(t, c, "ROLLBACK")
	}
}

package pgdriver_test

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// fillTables adds n rows to each table. Each expression for the queue, the worker and the expiry can use the row's number i.
func fillTables(n int, queue, worker, expires string) string {
	return strings.NewReplacer("{rows}", fmt.Sprintf("FROM generate_series(1, %d) AS i", n), "{queue}", queue, "{worker}", worker,
		"{expires}", expires).Replace(`
INSERT INTO guesthand.messages (queue, worker) SELECT {queue}, {worker} {rows};
INSERT INTO guesthand.keys (queue, job, key, expires_at) SELECT {queue}, 'job', i, coalesce({expires}, now()) {rows};
INSERT INTO guesthand.replies (address, id, outcome, payload, expires_at) SELECT {queue}, '', '', '', coalesce({expires}, now()) {rows};
INSERT INTO guesthand.bucket_values SELECT {queue}, int4send(i), '', {expires} {rows};
INSERT INTO guesthand.dead_letters (queue, job, payload, headers, id, message, claims, enqueued_at, died_at,
	failures, delays, stalls, interruptions, unrouted, prior, reason, outcome, cause, digest, worker)
SELECT {queue}, '', '', '{}', i, i, 1, now(), now(), 0, 0, 0, 0, 0, 0, '', '', '', '', '' {rows};`)
}

const (
	emptyTables = `DELETE FROM guesthand.messages; DELETE FROM guesthand.keys; DELETE FROM guesthand.replies;
DELETE FROM guesthand.bucket_values; DELETE FROM guesthand.dead_letters;`
	analyze  = "ANALYZE guesthand.messages, guesthand.workers, guesthand.keys, guesthand.replies, guesthand.bucket_values, guesthand.dead_letters;"
	never    = "NULL::timestamptz"
	tomorrow = "now() + interval '1 day'"
)

// statistics are the states in which ANALYZE may have last seen the tables. Each leaves the tables empty.
var statistics = []struct {
	name  string
	steps []string
}{
	{"none", nil},
	{"empty", []string{analyze}},
	{"small", []string{fillTables(3, "'q'", "NULL", never), analyze, emptyTables}},
	{"backlog", []string{fillTables(2000, "'q'", "NULL", tomorrow), analyze, emptyTables}},
	{"drained", []string{fillTables(500, "'q'", "NULL", tomorrow), emptyTables, analyze}},
	{"spread", []string{fillTables(2000, "i::text", "i", never), analyze, emptyTables}},
}

// afterAnalyze creates the schema from scratch, with one state of the statistics. It turns autovacuum off, so that state stays.
func afterAnalyze(t testing.TB, s *pgtest.Server, steps []string) {
	t.Helper()
	s.Exec("DROP SCHEMA IF EXISTS guesthand CASCADE")
	if _, err := pgdriver.Migrate(t.Context(), pgdriver.Options{URL: s.URL}); err != nil {
		t.Fatal(err)
	}
	for _, table := range strings.Fields("messages workers keys replies buckets bucket_values dead_letters") {
		steps = slices.Insert(slices.Clone(steps), 0, "ALTER TABLE guesthand."+table+" SET (autovacuum_enabled = false)")
	}
	for _, step := range steps {
		s.Exec(step)
	}
}

var (
	tableScan = regexp.MustCompile(`(Index|Seq|Tid|Heap).* Scan.* on (messages|workers|keys|replies|bucket|dead_letters)|(Index|TID) Cond`)
	// Whether a scan needs the table too depends on the last vacuum. The numbers of parameters depend on the order of planning.
	incidental = regexp.MustCompile(`Only |\$\d+|InitPlan \d+|^[ >-]*`)
)

// scans returns how a statement reads the tables: through which indexes, and with which conditions.
func scans(t *testing.T, c *pgx.Conn, name, statement string) string {
	t.Helper()
	described, err := c.PgConn().Prepare(t.Context(), name, statement, nil)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	explain := fmt.Sprintf("EXPLAIN (COSTS OFF) EXECUTE %q", name)
	if n := len(described.ParamOIDs); n > 0 {
		explain += "(NULL" + strings.Repeat(", NULL", n-1) + ")"
	}
	results, err := c.PgConn().Exec(t.Context(), explain+"; DEALLOCATE ALL").ReadAll()
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	var lines []string
	for _, row := range results[0].Rows {
		if tableScan.Match(row[0]) {
			lines = append(lines, incidental.ReplaceAllString(string(row[0]), ""))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestPlansIgnoreStatistics(t *testing.T) {
	t.Parallel()
	plansIgnoreStatistics(t, pgtest.Shared(t))
}

func TestPlansIgnoreStatisticsOn18(t *testing.T) {
	t.Parallel()
	plansIgnoreStatistics(t, pgtest.StartVersion(t, 18))
}

func plansIgnoreStatistics(t *testing.T, s *pgtest.Server) {
	settings, statements := pgdriver.Statements()
	first := map[string]string{}
	for _, state := range statistics {
		afterAnalyze(t, s, state.steps)
		c := client(t, s.URL)
		sql(t, c, settings)
		for _, name := range slices.Sorted(maps.Keys(statements)) {
			got := scans(t, c, name, statements[name])
			if want, known := first[name]; !known {
				first[name] = got
			} else if got != want {
				t.Errorf("%s with the statistics %q reads\n%s\nwant as without statistics\n%s", name, state.name, got, want)
			}
		}
		functionsReadFewRows(t, s, settings, state.name)
	}
	for name, plan := range first {
		if name != "reclaim" && !strings.HasPrefix(name, "counts") && strings.Contains(plan, "Seq Scan") { // both read all workers
			t.Errorf("%s reads a whole table:\n%s", name, plan)
		}
	}
}

// functionsReadFewRows checks the statements within functions. A session keeps their plans while the tables grow.
func functionsReadFewRows(t *testing.T, s *pgtest.Server, settings, state string) {
	t.Helper()
	producer, host := client(t, s.URL), client(t, s.URL)
	sql(t, host, settings)
	work := map[*pgx.Conn]string{
		producer: "INSERT INTO guesthand.messages (queue, key) SELECT 'q', gen_random_uuid() FROM generate_series(1, 8)",
		host: `SELECT guesthand.bucket_put('q', 'key', '', 0, 0, 0, false), guesthand.bucket_put('q', 'more', '', 0, 1, 0, false),
			guesthand.bucket_delete('q', 'key') FROM generate_series(1, 8)`,
	}
	for c, statement := range work {
		sql(t, c, statement)
	}
	s.Exec(fillTables(1000, "'q'", "NULL", tomorrow))
	const reads = `SELECT sum(pg_stat_get_xact_tuples_returned(oid))::int FROM pg_class WHERE relnamespace = 'guesthand'::regnamespace`
	for c, statement := range work {
		sql(t, c, "BEGIN")
		before := value[int](t, c, reads)
		sql(t, c, statement)
		if read := value[int](t, c, reads) - before; read > 900 {
			t.Errorf("with the statistics %q, %s has read %d rows, want fewer than one table has", state, statement, read)
		}
		if c == producer && value[string](t, c, "SHOW enable_seqscan") != "on" {
			t.Error("the trigger has changed a setting of the producer")
		}
		sql(t, c, "ROLLBACK")
	}
}

// BenchmarkStatistics reports the server's processor time for a send with a key, for draining a message, and for storing a
// value. It needs Linux.
func BenchmarkStatistics(b *testing.B) {
	const n, step = 6000, 200
	s := pgtest.Start(b)
	c := client(b, s.URL)
	spent := func() float64 {
		return value[float64](b, c, `SELECT sum(split_part(pg_read_file('/proc/' || pid || '/schedstat', 0, 99), ' ', 1)::bigint)::float8
FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`) / 1000 / n
	}
	for _, state := range statistics {
		b.Run(state.name, func(b *testing.B) {
			for b.Loop() {
				afterAnalyze(b, s, state.steps)
				d := open(b, s, pgdriver.Options{})
				q := openQueue(b, d, drivers.QueueOptions{})
				bucket, err := d.OpenBucket(b.Context(), drivers.BucketOptions{Name: "q"})
				if err != nil {
					b.Fatal(err)
				}
				phase := func(unit string, work func(from int)) {
					before := spent()
					for from := 0; from < n; from += step {
						work(from)
					}
					b.ReportMetric(spent()-before, unit)
				}
				phase("us/send", func(from int) {
					ms := make([]drivers.Message, step)
					for i := range ms {
						ms[i].Key = fmt.Sprint(from + i)
					}
					send(b, q, ms...)
				})
				phase("us/drain", func(int) { settle(b, q, drivers.Ack, receive(b, q, step)...) })
				phase("us/value", func(from int) {
					writes := make([]drivers.BucketWrite, step)
					for i := range writes {
						writes[i] = drivers.BucketWrite{Key: fmt.Append(nil, from+i), TTL: time.Hour}
					}
					if err := errors.Join(bucket.(drivers.BulkWriter).WriteMany(b.Context(), writes)...); err != nil {
						b.Fatal(err)
					}
				})
				closeAll(b, d)
			}
		})
	}
}

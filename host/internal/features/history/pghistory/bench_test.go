package pghistory_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// manyRuns makes a part of 5 million runs in 7 days. The runs of the last day have 1 KiB of payload, and 10,000 of them are one tree.
const manyRuns = `
INSERT INTO h.stored_runs (finished, nanos, delay, cpu, took, attempt, failures, delays, code, id, queue, job, name, customer, tree, alias, key,
	outcome, cause, settlement, digest, worker, awaits, error, log, details, result, payload)
SELECT now() - (5000000 - n) * interval '0.12096 s', 0, 0, 1000, 1000, 1, 0, 0, 0, 'order-' || lpad(n::text, 30, '0'), 'q', 'job' || n %% 10, '', '',
	CASE WHEN n > 4900000 AND n %% 10 = 0 THEN 'oak' ELSE '' END, '', '', 'success', 'returned', 'acked', md5('v'), 'host', '', '', '',
	CASE WHEN n > 4900000 THEN '{"links":{"parent":{"id":"order"}}}' ELSE '' END, '',
	'{"order":' || 70000000 + n || ',"to":"customer' || n || '@example.org","items":[' ||
		CASE WHEN n > 4285000 THEN repeat('{"sku":"' || left(md5(n::text), 12) || '","name":"Article 17","quantity":3,"price":1999},', 14) ELSE '' END || ']}'
FROM generate_series(%d, %d) AS n`

// BenchmarkFiveMillion asks a server with its default settings.
func BenchmarkFiveMillion(b *testing.B) {
	server := pgtest.Start(b, "shared_buffers=128MB", "max_wal_size=4GB")
	s := migrated(b, server.URL)
	server.Exec("SELECT h.add_day((now() AT TIME ZONE 'UTC')::date - n) FROM generate_series(0, 7) AS n")
	const part = 100_000 // Exec has a time limit
	for n := 0; n < 5_000_000; n += part {
		server.Exec(fmt.Sprintf(manyRuns, n+1, n+part))
	}
	server.Exec("ANALYZE h.stored_runs")
	lastDay := time.Now().Add(-day)
	for _, c := range []struct {
		name string
		f    ledger.Filter
		want int
	}{
		{"id", ledger.Filter{ID: fmt.Sprintf("order-%030d", 1234567), OrAlias: true}, 1},
		{"newest", ledger.Filter{Limit: 100}, 100},
		{"tree", ledger.Filter{Tree: "oak", Limit: 50_000}, 10_000},
		{"number", ledger.Filter{Text: "74400123", Deep: true, Since: lastDay, Limit: 100}, 1},
		{"address", ledger.Filter{Text: "Customer4400123@example.org", Deep: true, Since: lastDay, Limit: 100}, 1},
		{"word", ledger.Filter{Text: "Quokka", Deep: true, Since: lastDay, Limit: 100}, 0},
		{"frequent", ledger.Filter{Text: "article", Deep: true, Since: lastDay, Limit: 100}, 100},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				if rows, err := s.Runs(b.Context(), c.f); err != nil || len(rows) != c.want {
					b.Fatalf("found %d runs, want %d: %v", len(rows), c.want, err)
				}
			}
		})
	}
}

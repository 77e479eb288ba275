package pgdriver_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

const (
	drainTotal       = 50_000
	drainConcurrency = 16
)

// BenchmarkDrain compares the driver with a simple queue written directly with pgx, which claims 100 messages with
// SKIP LOCKED and deletes them in one statement. Each receives and finishes 50,000 messages of 1 KiB, on the same
// server and with the same concurrency. Only the ratio is meaningful.
func BenchmarkDrain(b *testing.B) {
	s := pgtest.Start(b, "fsync=on")
	var driver, plain time.Duration
	n := 0
	for b.Loop() {
		driver += drainDriver(b, s)
		plain += drainPlain(b, s)
		n += drainTotal
	}
	b.ReportMetric(float64(n)/driver.Seconds(), "driver-msg/s")
	b.ReportMetric(float64(n)/plain.Seconds(), "pgx-msg/s")
	b.ReportMetric(plain.Seconds()/driver.Seconds(), "driver/pgx")
}

func drainDriver(b *testing.B, s *pgtest.Server) time.Duration {
	d := open(b, s, pgdriver.Options{})
	q := openQueue(b, d, drivers.QueueOptions{})
	queuetest.Fill(b, q, drainTotal)
	s.Exec("CHECKPOINT")
	took := queuetest.Work(b, q, drainTotal, drainConcurrency, 512)
	hasCounts(b, q, drivers.Counts{})
	closeAll(b, d)
	return took
}

func drainPlain(b *testing.B, s *pgtest.Server) time.Duration {
	s.Exec(`CREATE TABLE plain (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, run_at timestamptz NOT NULL DEFAULT now(), state text NOT NULL DEFAULT 'ready', payload bytea NOT NULL);
CREATE INDEX plain_ready ON plain (run_at, id) WHERE state = 'ready'`)
	s.Exec(`INSERT INTO plain (payload) SELECT convert_to(repeat('x', 1024), 'UTF8') FROM generate_series(1, 50000); ANALYZE plain; CHECKPOINT`)
	pool, err := pgxpool.New(b.Context(), s.URL+"&pool_max_conns=16")
	if err != nil {
		b.Fatal(err)
	}
	defer pool.Close()
	begun := time.Now()
	var wg sync.WaitGroup
	for range drainConcurrency {
		wg.Go(func() {
			for {
				more, err := claimAndDelete(b.Context(), pool)
				if err != nil {
					b.Error(err)
				}
				if !more {
					return
				}
			}
		})
	}
	wg.Wait()
	took := time.Since(begun)
	s.Exec("DROP TABLE plain")
	return took
}

func claimAndDelete(ctx context.Context, pool *pgxpool.Pool) (more bool, err error) {
	rows, err := pool.Query(ctx, `WITH due AS MATERIALIZED (
	SELECT id FROM plain WHERE state = 'ready' AND run_at <= now() ORDER BY run_at, id LIMIT 100 FOR UPDATE SKIP LOCKED
) UPDATE plain p SET state = 'running' FROM due WHERE p.id = due.id RETURNING p.id, p.payload`)
	if err != nil {
		return false, err
	}
	var id int64
	var payload []byte
	var ids []int64
	_, err = pgx.ForEachRow(rows, []any{&id, &payload}, func() error {
		ids = append(ids, id)
		return nil
	})
	if err != nil || len(ids) == 0 {
		return false, err
	}
	_, err = pool.Exec(ctx, "DELETE FROM plain WHERE id = ANY ($1) AND state = 'running'", ids)
	return true, err
}

func BenchmarkListKeys(b *testing.B) {
	s := pgtest.Start(b)
	d, err := pgdriver.Open(b.Context(), pgdriver.Options{URL: s.URL})
	if err != nil {
		b.Fatal(err)
	}
	defer queuetest.Close(b, d)
	c, err := pgx.Connect(b.Context(), s.URL)
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = c.Close(b.Context()) }()
	queuetest.BenchListKeys(b, d, pgdriver.Caps(), func(bucket string, n int) {
		if _, err := c.Exec(b.Context(), `INSERT INTO guesthand.bucket_values (bucket, key, value)
SELECT $1, i::text::bytea, '' FROM generate_series(1, $2::integer) i`, bucket, n); err != nil {
			b.Fatal(err)
		}
	})
}

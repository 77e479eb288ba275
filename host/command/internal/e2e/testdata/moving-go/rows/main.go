// A worker with River or asynq, as LIBRARY says. Its job "rows" commits a row and enqueues a job for it, 200 times, and its
// next run skips the rows that exist. locks.go and periodic.go have its other jobs.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

var (
	ctx    = context.Background()
	pool   = must(pgxpool.New(ctx, os.Getenv("DATABASE_URL")))
	seeded = os.Getenv("SEED") != ""
)

func main() {
	if os.Getenv("LIBRARY") == "river" {
		startRiver()
	} else {
		startAsynq()
	}
	select {}
}

type (
	Rows   struct{}
	Follow struct{ N int }
)

func (Rows) Kind() string   { return "rows" }
func (Follow) Kind() string { return "follow" }

const insertItem = "INSERT INTO items VALUES ($1) ON CONFLICT DO NOTHING"

func startRiver() {
	var client *river.Client[pgx.Tx]
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(context.Context, *river.Job[Rows]) error {
		return eachNewItem(func(n int) { must(client.Insert(ctx, Follow{n}, &river.InsertOpts{Queue: "followups"})) })
	}))
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[Follow]) error {
		return follow(job.Args.N, strconv.FormatInt(job.ID, 10))
	}))
	addRiverLockJobs(workers)
	if seeded {
		must(must(rivermigrate.New(riverpgxv5.New(pool), nil)).Migrate(ctx, rivermigrate.DirectionUp, nil))
	}
	client = must(river.NewClient(riverpgxv5.New(pool), &river.Config{Workers: workers, FetchCooldown: time.Millisecond,
		FetchPollInterval: 20 * time.Millisecond, PeriodicJobs: riverPeriodicJobs(),
		Queues: map[string]river.QueueConfig{"rows": {MaxWorkers: 1}, "followups": {MaxWorkers: 1}}}))
	if seeded {
		must(client.Insert(ctx, Rows{}, &river.InsertOpts{Queue: "rows"}))
	}
	must(0, client.Start(ctx))
}

func startAsynq() {
	redis := must(asynq.ParseRedisURI(os.Getenv("REDIS_URL")))
	client := asynq.NewClient(redis)
	mux := asynq.NewServeMux()
	mux.HandleFunc("rows", func(context.Context, *asynq.Task) error {
		return eachNewItem(func(n int) {
			must(client.Enqueue(asynq.NewTask("follow", fmt.Append(nil, n)), asynq.Queue("followups")))
		})
	})
	mux.HandleFunc("follow", func(ctx context.Context, t *asynq.Task) error {
		id, _ := asynq.GetTaskID(ctx)
		return follow(must(strconv.Atoi(string(t.Payload()))), id)
	})
	addAsynqLockJobs(mux, client)
	if seeded {
		must(client.Enqueue(asynq.NewTask("rows", nil), asynq.Queue("rows"), asynq.MaxRetry(0)))
	}
	must(0, asynq.NewServer(redis, asynq.Config{Concurrency: 2, TaskCheckInterval: 20 * time.Millisecond,
		Queues: map[string]int{"rows": 1, "followups": 1}}).Start(mux))
	startAsynqScheduler(redis)
}

// eachNewItem ignores the job's context, so that only the host can end it at its timeout.
func eachNewItem(enqueue func(n int)) error {
	for n := 1; n <= 200; n++ {
		if must(pool.Exec(ctx, insertItem, n)).RowsAffected() > 0 {
			enqueue(n)
			must(http.Get(fmt.Sprint(os.Getenv("SERVER"), "/", n))).Body.Close()
		}
	}
	return nil
}

func follow(n int, id string) error {
	_, err := pool.Exec(ctx, "INSERT INTO followups VALUES ($1, $2) ON CONFLICT DO NOTHING", n, id)
	return err
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

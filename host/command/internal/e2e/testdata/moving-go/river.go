package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivertype"
)

type Step struct{ Do string }

func (Step) Kind() string { return "river_step" }

type tenantKey struct{}

func startRiver() *river.Client[pgx.Tx] {
	workers := river.NewWorkers()
	river.AddWorker(workers, stepWorker{})
	tenant := river.WorkerMiddlewareFunc(func(ctx context.Context, _ *rivertype.JobRow, next func(context.Context) error) error {
		return next(context.WithValue(ctx, tenantKey{}, "acme"))
	})
	client := must(river.NewClient(riverpgxv5.New(pool), &river.Config{
		Workers: workers, Middleware: []rivertype.Middleware{tenant}, FetchPollInterval: 100 * time.Millisecond,
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 1}, "reports": {MaxWorkers: 1}},
	}))
	events, _ := client.Subscribe(river.EventKindJobCancelled)
	go func() {
		for e := range events {
			note("river event", e.Kind, e.Job.Errors[0].Error)
		}
	}()
	check(client.Start(context.Background()))
	return client
}

type stepWorker struct{ river.WorkerDefaults[Step] }

func (stepWorker) NextRetry(*river.Job[Step]) time.Time { return time.Now().Add(50 * time.Millisecond) }

func (stepWorker) Timeout(job *river.Job[Step]) time.Duration {
	if job.Args.Do == "hang" {
		return time.Millisecond
	}
	return 0
}

func (stepWorker) Work(ctx context.Context, job *river.Job[Step]) error {
	var metadata map[string]any
	check(json.Unmarshal(job.Metadata, &metadata))
	last := "-"
	for _, e := range job.Errors {
		last = e.Error
	}
	note("river", job.Args.Do, job.Queue, job.Attempt, job.MaxAttempts, job.Priority, job.Tags, metadata, last, ctx.Value(tenantKey{}))
	client := river.ClientFromContext[pgx.Tx](ctx)
	switch job.Args.Do {
	case "all":
		insertAll(ctx, client)
		insertInTransactions(ctx, client)
	case "fail":
		must(client.Insert(ctx, Step{"after a failure"}, nil))
		return errors.New("no luck")
	case "panic":
		panic("at the disco")
	case "hang":
		<-ctx.Done()
		return ctx.Err()
	case "cancel":
		return river.JobCancel(errors.New("gone"))
	case "snooze":
		if metadata["snoozes"] == nil {
			return river.JobSnooze(time.Millisecond)
		}
	case "once":
		note("river duplicate of the running job:", must(client.Insert(ctx, job.Args, unique)).Job.ID == job.ID)
	case "output":
		return river.RecordOutput(ctx, 42)
	case "delete":
		log.Print(client.JobDelete(ctx, 1))
	case "elsewhere":
		tx := must(pool.Begin(ctx))
		must(tx.Exec(ctx, "SET LOCAL search_path = information_schema, public"))
		log.Print(must(river.NewClient(riverpgxv5.New(nil), &river.Config{})).InsertTx(ctx, tx, Step{"unread"}, nil))
		return tx.Rollback(ctx)
	case "crash":
		if job.Attempt == 1 {
			tx := must(pool.Begin(ctx))
			must(client.InsertTx(ctx, tx, Step{"before a crash"}, nil))
			log.Fatal(tx.Commit(ctx))
		}
	}
	return nil
}

var unique = &river.InsertOpts{UniqueOpts: river.UniqueOpts{ByArgs: true}}

func insertAll(ctx context.Context, client *river.Client[pgx.Tx]) {
	var many []river.InsertManyParams
	for _, do := range []string{"fail", "panic", "hang", "cancel", "snooze"} {
		many = append(many, river.InsertManyParams{Args: Step{do}, InsertOpts: &river.InsertOpts{MaxAttempts: 2}})
	}
	must(client.InsertMany(ctx, many))
	must(client.Insert(ctx, Step{"options"},
		&river.InsertOpts{Queue: "reports", Priority: 3, Tags: []string{"blue"}, Metadata: []byte(`{"by":"Zoë"}`)}))
	must(client.Insert(ctx, Step{"tomorrow"}, &river.InsertOpts{Queue: "reports", ScheduledAt: time.Now().Add(24 * time.Hour)}))
	for range 2 {
		note("river duplicate:", must(client.Insert(ctx, Step{"once"}, unique)).UniqueSkippedAsDuplicate)
	}
}

func insertInTransactions(ctx context.Context, client *river.Client[pgx.Tx]) {
	tx := must(pool.Begin(ctx))
	must(client.InsertTx(ctx, tx, Step{"rolled back"}, nil))
	check(tx.Rollback(ctx))

	tx = must(pool.Begin(ctx))
	savepoint := must(tx.Begin(ctx))
	must(client.InsertTx(ctx, savepoint, Step{"committed"}, unique))
	check(savepoint.Rollback(ctx))
	for range 2 {
		defer note("river duplicate in a transaction:", must(client.InsertTx(ctx, tx, Step{"committed"}, unique)).UniqueSkippedAsDuplicate)
	}
	must(client.InsertManyFastTx(ctx, tx, []river.InsertManyParams{{Args: Step{"copied"}}}))
	check(tx.Commit(ctx))
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/hibiken/asynq"
	"github.com/jackc/pgx/v5"
	"github.com/riverqueue/river"
)

// Order makes the job "order" enqueue the unique job Name. Its result says whether that was a duplicate.
type Order struct {
	Name    string
	Later   bool // the unique job is due in an hour
	Refused bool // the order catches a refusal afterwards
	Spoilt  bool // the unique job catches a refusal
	InTx    bool // River inserts it in a transaction, and the order waits until it has run
}

// Unique is the unique job.
type Unique struct {
	Name   string `river:"unique"`
	Spoilt bool
}

func (Order) Kind() string  { return "order" }
func (Unique) Kind() string { return "unique" }

func (o Order) due() time.Time {
	if o.Later {
		return time.Now().Add(time.Hour)
	}
	return time.Now()
}

func (u Unique) run() error { return follow(0, fmt.Sprint(u.Name, " spoilt=", u.Spoilt)) }

func addRiverLockJobs(workers *river.Workers) {
	catchRefusal := func(ctx context.Context, wanted bool) {
		if wanted {
			river.ClientFromContext[pgx.Tx](ctx).JobGet(ctx, 1)
		}
	}
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[Order]) error {
		o := job.Args
		client := river.ClientFromContext[pgx.Tx](ctx)
		opts := &river.InsertOpts{Queue: "followups", ScheduledAt: o.due(), UniqueOpts: river.UniqueOpts{ByArgs: true}}
		if o.InTx {
			must(0, pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				_, err := client.InsertTx(ctx, tx, Unique{Name: o.Name}, opts)
				return err
			}))
			for must(pool.Exec(ctx, "SELECT FROM followups WHERE id LIKE $1 || ' %'", o.Name)).RowsAffected() == 0 {
				time.Sleep(20 * time.Millisecond)
			}
			return river.RecordOutput(ctx, "has run")
		}
		inserted := must(client.Insert(ctx, Unique{o.Name, o.Spoilt}, opts))
		catchRefusal(ctx, o.Refused)
		return river.RecordOutput(ctx, fmt.Sprint("duplicate=", inserted.UniqueSkippedAsDuplicate))
	}))
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[Unique]) error {
		catchRefusal(ctx, job.Args.Spoilt)
		return job.Args.run()
	}))
}

func addAsynqLockJobs(mux *asynq.ServeMux, client *asynq.Client) {
	catchRefusal := func(wanted bool) {
		if wanted {
			exec.Command("convert").Run()
		}
	}
	mux.HandleFunc("order", func(_ context.Context, t *asynq.Task) error {
		var o Order
		must(0, json.Unmarshal(t.Payload(), &o))
		unique := asynq.NewTask("unique", must(json.Marshal(Unique{o.Name, o.Spoilt})))
		_, err := client.Enqueue(unique, asynq.Queue("followups"), asynq.TaskID(o.Name), asynq.ProcessAt(o.due()))
		isDuplicate := errors.Is(err, asynq.ErrTaskIDConflict)
		if err != nil && !isDuplicate {
			return err
		}
		catchRefusal(o.Refused)
		_, err = fmt.Fprint(t.ResultWriter(), "duplicate=", isDuplicate)
		return err
	})
	mux.HandleFunc("unique", func(_ context.Context, t *asynq.Task) error {
		var u Unique
		must(0, json.Unmarshal(t.Payload(), &u))
		catchRefusal(u.Spoilt)
		return u.run()
	})
}

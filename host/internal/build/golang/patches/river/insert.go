//go:build ignore

package river

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/riverqueue/river/riverdriver"
	"github.com/riverqueue/river/rivertype"

	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

// withoutTx marks the context of an insert that is outside the program's transactions, so that no rollback can undo the
// insert.
type withoutTx struct{}

func (c *Client[TTx]) Insert(ctx context.Context, args JobArgs, opts *InsertOpts) (*rivertype.JobInsertResult, error) {
	return c.originalInsert(context.WithValue(ctx, withoutTx{}, true), args, opts)
}

func (c *Client[TTx]) InsertMany(ctx context.Context, params []InsertManyParams) ([]*rivertype.JobInsertResult, error) {
	return c.originalInsertMany(context.WithValue(ctx, withoutTx{}, true), params)
}

func (c *Client[TTx]) InsertManyFast(ctx context.Context, params []InsertManyParams) (int, error) {
	return c.originalInsertManyFast(context.WithValue(ctx, withoutTx{}, true), params)
}

func (*Client[TTx]) maybeNotifyInsertForQueues(context.Context, riverdriver.ExecutorTx, []string) error {
	return nil
}

type insertFunc = func(context.Context, []*riverdriver.JobInsertFastParams) ([]*rivertype.JobInsertResult, error)

// All of River's inserts pass through insertManyShared. The original method applies hooks and middleware, and then calls its
// last argument to store the jobs.
func (c *Client[TTx]) insertManyShared(ctx context.Context, tx riverdriver.ExecutorTx, params []*rivertype.JobInsertParams,
	insert insertFunc) ([]*rivertype.JobInsertResult, error) {
	return c.originalInsertManyShared(ctx, tx, params,
		func(inner context.Context, params []*riverdriver.JobInsertFastParams) ([]*rivertype.JobInsertResult, error) {
			var jobs []hostedJob
			for _, p := range params {
				if p.State == rivertype.JobStatePending {
					return nil, queueing.Refuse("InsertOpts.Pending is not supported; insert the job when it may run")
				}
				jobs = append(jobs, newHostedJob(p))
			}
			if ctx.Value(withoutTx{}) != nil {
				return sendJobs(jobs)
			}
			if err := checkPlace(inner, c.config, tx); err != nil {
				return nil, err
			}
			return storeJobs(inner, c.config, jobs, insert)
		})
}

func sendJobs(jobs []hostedJob) ([]*rivertype.JobInsertResult, error) {
	messages := make([]queueing.Job, len(jobs))
	for i, job := range jobs {
		messages[i] = job.message()
	}
	duplicates, err := queueing.Send(messages...)
	if err != nil {
		return nil, err
	}
	results := make([]*rivertype.JobInsertResult, len(jobs))
	for i, duplicate := range duplicates {
		holder := ""
		if duplicate != nil {
			holder = duplicate.Token
		}
		results[i] = jobs[i].result(holder)
	}
	return results, nil
}

// hostedJob is a River job that is about to be sent to the host as a message.
type hostedJob struct {
	Kind, Queue string
	Args        []byte
	Options     hostedOptions
}

// hostedOptions holds the library's options for a job. They travel with the job's message.
type hostedOptions struct {
	ID           int64
	MaxAttempts  int
	Priority     int
	ScheduledAt  time.Time
	Metadata     json.RawMessage `json:",omitempty"`
	Tags         []string        `json:",omitempty"`
	UniqueKey    []byte          `json:",omitempty"`
	UniqueStates byte            `json:",omitempty"`
}

// maxHostedID bounds the ids of jobs, so that they stay exact as JSON numbers.
const maxHostedID = 1 << 53

func newHostedJob(p *riverdriver.JobInsertFastParams) hostedJob {
	options := hostedOptions{
		ID: rand.Int64N(maxHostedID), MaxAttempts: p.MaxAttempts, Priority: p.Priority, ScheduledAt: time.Now(),
		Metadata: p.Metadata, Tags: p.Tags, UniqueKey: p.UniqueKey, UniqueStates: p.UniqueStates,
	}
	if p.ScheduledAt != nil {
		options.ScheduledAt = *p.ScheduledAt
	}
	return hostedJob{Kind: p.Kind, Queue: p.Queue, Args: p.EncodedArgs, Options: options}
}

func (j hostedJob) message() queueing.Job {
	o := j.Options
	job := queueing.Job{
		Queue: j.Queue, Name: j.Kind, Payload: j.Args, At: o.ScheduledAt, Attempts: o.MaxAttempts,
		LowPriority: o.Priority > PriorityDefault, Options: o, Token: o.token(),
	}
	if o.UniqueKey != nil {
		job.Locks = []queueing.Lock{{Name: string(o.UniqueKey), TTL: queueing.MaxLock}}
	}
	return job
}

func (j hostedJob) row() *rivertype.JobRow {
	o := j.Options
	row := &rivertype.JobRow{
		ID: o.ID, Kind: j.Kind, Queue: j.Queue, EncodedArgs: j.Args, State: rivertype.JobStateAvailable, CreatedAt: time.Now(),
		MaxAttempts: o.MaxAttempts, Priority: o.Priority, ScheduledAt: o.ScheduledAt, Metadata: o.Metadata, Tags: o.Tags,
		UniqueKey: o.UniqueKey,
	}
	if o.ScheduledAt.After(row.CreatedAt) {
		row.State = rivertype.JobStateScheduled
	}
	return row
}

// result returns what River's insert returns to the program. holder is the token of the job that this job duplicates, or "".
func (j hostedJob) result(holder string) *rivertype.JobInsertResult {
	if id, err := strconv.ParseInt(holder, 10, 64); err == nil {
		j.Options.ID = id
	}
	return &rivertype.JobInsertResult{Job: j.row(), UniqueSkippedAsDuplicate: holder != ""}
}

func (o hostedOptions) token() string { return strconv.FormatInt(o.ID, 10) }

// hold returns the lock of a unique job that is about to run, or nil. It tells the host what becomes of the lock if the run ends
// in a way that River does not see.
func (o hostedOptions) hold(c *Config) (*queueing.Held, error) {
	if o.UniqueKey == nil {
		return nil, nil
	}
	held, err := queueing.Hold(string(o.UniqueKey), o.token())
	if err == nil {
		err = held.After(queueing.Success, o.lockedIn(rivertype.JobStateCompleted, c))
	}
	if err == nil {
		err = held.After(queueing.Dead, o.lockedIn(rivertype.JobStateDiscarded, c))
	}
	return held, err
}

// ended adds the two states that the host's verdict does not tell from others: a cancellation is a dead letter too, and a
// snooze is a retry too.
func (o hostedOptions) ended(held *queueing.Held, state rivertype.JobState, c *Config) error {
	switch state {
	case rivertype.JobStateCancelled:
		return held.After(queueing.Dead, o.lockedIn(state, c))
	case rivertype.JobStateRetryable:
		return held.After(queueing.Retry, o.lockedIn(state, c))
	}
	return nil
}

// lockedIn returns how long a unique job keeps its lock in a state. As in River, the lock ends when the job leaves the states in
// UniqueOpts.ByState, or when River would delete the job's row.
func (o hostedOptions) lockedIn(state rivertype.JobState, c *Config) time.Duration {
	// The bits are the same as in River's column unique_states.
	rule := map[rivertype.JobState]struct {
		bit  byte
		kept time.Duration
	}{
		rivertype.JobStateCancelled: {1 << 1, c.CancelledJobRetentionPeriod},
		rivertype.JobStateCompleted: {1 << 2, c.CompletedJobRetentionPeriod},
		rivertype.JobStateDiscarded: {1 << 3, c.DiscardedJobRetentionPeriod},
		rivertype.JobStateRetryable: {1 << 5, queueing.MaxLock},
	}[state]
	switch {
	case o.UniqueStates&rule.bit == 0:
		return 0
	case rule.kept < 0: // River would keep the row forever
		return 365 * 24 * time.Hour
	}
	return rule.kept
}

//go:build ignore

package river

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"hash/fnv"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/riverqueue/river/internal/jobcompleter"
	"github.com/riverqueue/river/internal/jobstats"
	"github.com/riverqueue/river/riverdriver"
	"github.com/riverqueue/river/rivertype"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

// Start registers the client with the host, and starts none of River's background services. The host takes over fetching,
// scheduling and rescuing jobs.
func (c *Client[TTx]) Start(ctx context.Context) error {
	if !c.config.willExecuteJobs() || len(c.config.Workers.workersMap) == 0 {
		return c.originalStart(ctx) // the original method returns the library's own error for this case
	}
	running, shouldStart, started, stopped := c.baseStartStop.StartInit(ctx)
	if !shouldStart {
		return nil
	}
	c.stopped = c.baseStartStop.StoppedUnsafe()
	box, err := openOutbox(ctx, c.driver.GetExecutor(), c.config)
	if err != nil {
		stopped()
		return err
	}
	s := &hostedClient{config: c.config, producers: c.producersByQueueName, subscriptions: c.subscriptionManager, outbox: box}
	s.workCtx, c.workCancel = context.WithCancelCause(withClient(ctx, c))
	declarePeriodicJobs()
	queueing.Add(s)
	started()
	go func() {
		defer stopped()
		defer queueing.Remove(s)
		box.sweep(running)
	}()
	return nil
}

func JobCompleteTx[TDriver riverdriver.Driver[TTx], TTx any, TArgs JobArgs](ctx context.Context, _ TTx, job *Job[TArgs]) (*Job[TArgs], error) {
	if !queueing.InTransaction() {
		queueing.WarnOnce("a job can run again after JobCompleteTx; to prevent that, set transaction = true in the handler's sql")
	}
	r := queueing.Current
	if r != nil { // a completed unique job may insert its successor in the same run
		var options hostedOptions
		if err := r.Options(&options); err != nil {
			return nil, err
		}
		if options.UniqueKey != nil && options.lockedIn(rivertype.JobStateCompleted, ClientFromContext[TTx](ctx).config) == 0 {
			queueing.Release(string(options.UniqueKey), options.token())
		}
	}
	row := *job.JobRow
	now := time.Now()
	row.State = rivertype.JobStateCompleted
	row.FinalizedAt = &now
	return &Job[TArgs]{JobRow: &row, Args: job.Args}, nil
}

// hostedClient passes messages to River's own executor, which applies middleware, hooks, timeouts and retry policies.
type hostedClient struct {
	config        *Config
	producers     map[string]*producer
	subscriptions *subscriptionManager
	outbox        *hostedOutbox
	workCtx       context.Context
}

func (s *hostedClient) Queues() []string { return slices.Sorted(maps.Keys(s.producers)) }

func (s *hostedClient) Jobs() []string { return slices.Sorted(maps.Keys(s.config.Workers.workersMap)) }

func (s *hostedClient) Handles(kind string) bool {
	_, ok := s.config.Workers.workersMap[kind]
	return ok
}

func (s *hostedClient) Work(r *queueing.Run) error {
	options := s.defaults(r)
	if err := r.Options(&options); err != nil {
		return err
	}
	row, err := s.rowOf(r, options)
	if err != nil {
		return guesthand.Permanent(err)
	}
	held, err := options.hold(s.config)
	if err != nil {
		return err
	}
	end := s.execute(r, row)
	if err := s.outbox.sendOwn(context.WithoutCancel(s.workCtx), r); err != nil {
		return err
	}
	if end.params == nil {
		return errors.New("River has not settled the job; its log has the cause")
	}
	if err := options.ended(held, end.params.State, s.config); err != nil {
		return err
	}
	kind, outcome := end.apply(r, row)
	s.publish(&Event{Kind: kind, Job: row, JobStats: jobStatisticsFromInternal(end.stats)})
	return outcome
}

// defaults returns the options for a message that did not come from a River client.
func (s *hostedClient) defaults(r *queueing.Run) hostedOptions {
	var own InsertOpts
	args := s.config.Workers.workersMap[r.Job()].jobArgs
	// args of a pointer type would be nil here.
	if with, ok := args.(JobArgsWithInsertOpts); ok && reflect.TypeOf(args).Kind() != reflect.Pointer {
		own = with.InsertOpts()
	}
	id := fnv.New64a()
	id.Write([]byte(r.ID()))
	return hostedOptions{
		ID: int64(id.Sum64() % maxHostedID), MaxAttempts: cmp.Or(own.MaxAttempts, s.config.MaxAttempts),
		Priority: cmp.Or(own.Priority, PriorityDefault), Tags: slices.Clone(own.Tags), ScheduledAt: r.EnqueuedAt(),
	}
}

func (s *hostedClient) rowOf(r *queueing.Run, options hostedOptions) (row *rivertype.JobRow, err error) {
	now := time.Now()
	row = hostedJob{Kind: r.Job(), Queue: r.OwnQueue, Args: r.Payload(), Options: options}.row()
	if len(row.EncodedArgs) == 0 {
		row.EncodedArgs = []byte("{}")
	}
	row.State = rivertype.JobStateRunning
	row.CreatedAt = r.EnqueuedAt()
	row.Attempt = r.Failures() + 1
	row.AttemptedAt = &now
	row.AttemptedBy = []string{s.config.ID}
	row.MaxAttempts = r.Attempts(options.MaxAttempts)
	for i := range r.Failures() { // River's retry policies count the earlier errors
		row.Errors = append(row.Errors, rivertype.AttemptError{Attempt: i + 1, At: r.Past.FailedAt, Error: r.Past.Error})
	}
	fields, err := mergeObjects(options.Metadata, r.Past.Metadata)
	if err != nil {
		return nil, err
	}
	row.Metadata, err = json.Marshal(fields)
	return row, err
}

func (s *hostedClient) execute(r *queueing.Run, row *rivertype.JobRow) *hostedEnd {
	ctx, cancel := r.Context(s.workCtx)
	defer cancel()
	p := s.producers[row.Queue]
	if p == nil {
		p = s.producers[s.Queues()[0]]
	}
	end := &hostedEnd{}
	p.completer = end
	// In later versions of River, this method has more parameters, which may be nil. Reflection lets one patch call all
	// versions.
	start := reflect.ValueOf(p.startNewExecutors)
	args := []reflect.Value{reflect.ValueOf(ctx), reflect.ValueOf([]*rivertype.JobRow{row})}
	for len(args) < start.Type().NumIn() {
		args = append(args, reflect.Zero(start.Type().In(len(args))))
	}
	start.Call(args)
	<-p.jobResultCh
	delete(p.activeJobs, row.ID)
	p.numJobsActive.Store(0)
	return end
}

func (s *hostedClient) publish(event *Event) {
	s.subscriptions.mu.Lock()
	defer s.subscriptions.mu.Unlock()
	for _, subscription := range s.subscriptions.subscriptions {
		if subscription.ListensFor(event.Kind) {
			select {
			case subscription.Chan <- event:
			default: // River also drops an event if the subscriber is not ready
			}
		}
	}
}

// hostedEnd takes the place of River's job completer for one job, and records how the job has ended.
type hostedEnd struct {
	jobcompleter.JobCompleter // stays nil, because the executor calls only the method below
	params                    *riverdriver.JobSetStateIfRunningParams
	stats                     *jobstats.JobStatistics
}

func (e *hostedEnd) JobSetStateIfRunning(_ context.Context, stats *jobstats.JobStatistics, p *riverdriver.JobSetStateIfRunningParams) error {
	e.params = p
	e.stats = stats
	return nil
}

// apply updates the row and the message's state, and returns the message's outcome.
func (e *hostedEnd) apply(r *queueing.Run, row *rivertype.JobRow) (EventKind, error) {
	row.State = e.params.State
	row.FinalizedAt = e.params.FinalizedAt
	metadata, err := mergeObjects(r.Past.Metadata, e.params.MetadataUpdates)
	if err != nil {
		return EventKindJobFailed, err
	}
	lines := metadata["river:log"]
	if lines != nil { // the lines from riverlog would not fit into the message's state
		guesthand.Logf(guesthand.LevelInfo, "%s", lines)
		delete(metadata, "river:log")
	}
	if row.State == rivertype.JobStateCompleted {
		_, err := r.Write(metadata["output"])
		return EventKindJobCompleted, err
	}
	if r.Past.Metadata, err = json.Marshal(metadata); err != nil {
		return EventKindJobFailed, err
	}
	if e.params.ErrData == nil {
		return EventKindJobSnoozed, guesthand.Delay(nil, queueing.Until(*e.params.ScheduledAt))
	}
	var failure rivertype.AttemptError
	if err := json.Unmarshal(e.params.ErrData, &failure); err != nil {
		return EventKindJobFailed, err
	}
	if failure.Trace != "" {
		guesthand.Logf(guesthand.LevelError, "panic: %s\n%s", failure.Error, failure.Trace)
	}
	row.Errors = append(row.Errors, failure)
	r.NoteError(failure.Error)
	cause := errors.New(failure.Error)
	switch row.State {
	case rivertype.JobStateCancelled:
		return EventKindJobCancelled, guesthand.Permanent(cause)
	case rivertype.JobStateDiscarded:
		return EventKindJobFailed, guesthand.Permanent(cause)
	}
	return EventKindJobFailed, guesthand.RetryAfter(cause, queueing.Until(*e.params.ScheduledAt))
}

// mergeObjects merges the fields of several JSON objects, and skips empty inputs. If several objects have a field, the last
// value wins.
func mergeObjects(objects ...[]byte) (map[string]json.RawMessage, error) {
	fields := map[string]json.RawMessage{}
	for _, object := range objects {
		if len(object) == 0 {
			continue
		}
		if err := json.Unmarshal(object, &fields); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

//go:build ignore

package asynq

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/hibiken/asynq/internal/base"
	"github.com/hibiken/asynq/internal/errors"

	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

// hostedOptions holds the library's options for a job. They travel with the job's message.
type hostedOptions struct {
	base.TaskMessage // the payload is left out, because it is the message's payload
	Token, IDLock    string
}

func (*Client) Ping() error { return nil }

func (*Client) EnqueueContext(ctx context.Context, task *Task, opts ...Option) (*TaskInfo, error) {
	isID := func(o Option) bool { return o != nil && o.Type() == TaskIDOpt }
	hasID := task != nil && slices.ContainsFunc(slices.Concat(task.opts, opts), isID)
	c := &Client{broker: hostedSender{hasID: hasID}}
	return c.originalEnqueueContext(ctx, task, opts...)
}

// hostedSender takes the place of an asynq client's Redis broker while the client enqueues one task.
type hostedSender struct {
	base.Broker      // stays nil, because a client calls only the methods below
	hasID       bool // whether the program has chosen the task's id, which may then be in use already
}

func (s hostedSender) Enqueue(ctx context.Context, m *base.TaskMessage) error {
	return s.ScheduleUnique(ctx, m, time.Time{}, 0)
}

func (s hostedSender) EnqueueUnique(ctx context.Context, m *base.TaskMessage, ttl time.Duration) error {
	return s.ScheduleUnique(ctx, m, time.Time{}, ttl)
}

func (s hostedSender) Schedule(ctx context.Context, m *base.TaskMessage, at time.Time) error {
	return s.ScheduleUnique(ctx, m, at, 0)
}

func (s hostedSender) ScheduleUnique(ctx context.Context, m *base.TaskMessage, at time.Time, ttl time.Duration) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if m.GroupKey != "" {
		return s.AddToGroup(ctx, m, m.GroupKey)
	}
	options := &hostedOptions{TaskMessage: *m, Token: rand.Text()}
	options.Payload = nil
	job := queueing.Job{
		Queue: m.Queue, Name: m.Type, Payload: m.Payload, At: at, Attempts: m.Retry + 1, Options: options, Token: options.Token,
	}
	if ttl > 0 {
		job.Locks = append(job.Locks, queueing.Lock{Name: m.UniqueKey, TTL: ttl - max(0, time.Until(at))})
	}
	if s.hasID {
		options.IDLock = base.TaskKey(m.Queue, m.ID)
		job.Locks = append(job.Locks, queueing.Lock{Name: options.IDLock, TTL: queueing.MaxLock})
	}
	duplicates, err := queueing.Send(job)
	switch {
	case err != nil || duplicates[0] == nil:
		return err
	case duplicates[0].Lock == options.IDLock:
		return errors.ErrTaskIdConflict
	}
	return errors.ErrDuplicateTask
}

func (hostedSender) AddToGroup(context.Context, *base.TaskMessage, string) error {
	return queueing.Refuse("the option asynq.Group is not supported; store the items, and handle them in a job with debounce")
}

func (s hostedSender) AddToGroupUnique(ctx context.Context, m *base.TaskMessage, group string, _ time.Duration) error {
	return s.AddToGroup(ctx, m, group)
}

//go:build ignore

package asynq

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hibiken/asynq/internal/base"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

func (srv *Server) Start(handler Handler) error {
	if handler == nil {
		return srv.originalStart(nil) // the original method returns the library's own error for this case
	}
	if err := srv.start(); err != nil {
		return err
	}
	srv.processor.handler = handler
	queueing.Add(hostedServer{srv.processor})
	return nil
}

func (srv *Server) Stop()     { queueing.Remove(hostedServer{srv.processor}) }
func (srv *Server) Shutdown() { srv.Stop() }
func (*Server) Ping() error   { return nil }

// Start does not schedule anything. A scheduler in each instance would enqueue each periodic task several times.
func (*Scheduler) Start() error { return nil }

func (s *Scheduler) Register(spec string, task *Task, opts ...Option) (string, error) {
	id, err := s.originalRegister(spec, task, opts...)
	if err != nil || task == nil {
		return id, err
	}
	p := queueing.Periodic{Queue: base.DefaultQueueName, Job: task.Type(), Payload: task.Payload(), Times: queueing.TimesOfSpec(spec, s.location)}
	for _, o := range slices.Concat(task.opts, opts) {
		if o != nil && o.Type() == QueueOpt {
			p.Queue = o.Value().(string)
		}
	}
	p.Declare()
	return id, nil
}

func (*Server) waitForSignals()    { awaitTermination() }
func (*Scheduler) waitForSignals() { awaitTermination() }

func awaitTermination() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	<-ctx.Done()
}

// hostedServer passes messages to asynq's own processor, which creates the task's context and decides what an error means.
type hostedServer struct{ p *processor }

func (s hostedServer) Queues() []string { return slices.Collect(maps.Keys(s.p.queueConfig)) }

func (s hostedServer) Jobs() []string {
	mux, ok := s.p.handler.(*ServeMux)
	if !ok {
		return nil
	}
	mux.mu.RLock()
	defer mux.mu.RUnlock()
	return slices.Collect(maps.Keys(mux.m))
}

func (s hostedServer) Handles(job string) bool {
	mux, ok := s.p.handler.(*ServeMux)
	if !ok {
		return true
	}
	_, pattern := mux.Handler(NewTask(job, nil))
	return pattern != ""
}

// activeTask is the task in progress. It is nil between messages.
var activeTask *hostedTask

func (s hostedServer) Work(r *queueing.Run) error {
	t, err := newHostedTask(r)
	if err != nil {
		return err
	}
	baseContext := s.p.baseCtxFn
	ctx, cancel := r.Context(baseContext())
	defer cancel()
	finished := make(chan *base.TaskMessage)
	s.p.broker = t
	s.p.starting = make(chan *workerInfo, 1)
	s.p.finished = finished
	s.p.baseCtxFn = func() context.Context { return ctx }
	activeTask = t
	s.p.exec()
	<-finished
	activeTask = nil
	s.p.baseCtxFn = baseContext
	if t.outcome == nil {
		_, t.outcome = r.Write(t.result)
	}
	return t.outcome
}

// hostedTask takes the place of the processor's Redis broker for one message.
type hostedTask struct {
	base.Broker // stays nil, because the processor calls only the methods below
	hostedOptions
	run     *queueing.Run
	result  []byte
	outcome error
}

func newHostedTask(r *queueing.Run) (*hostedTask, error) {
	t := &hostedTask{run: r, outcome: errors.New("asynq has not settled the task")}
	m := &t.TaskMessage
	m.ID = r.ID()
	m.Timeout = int64(max(defaultTimeout, time.Until(r.Deadline())).Seconds())
	if err := errors.Join(copyHeaders(m, r), r.Options(&t.hostedOptions)); err != nil {
		return nil, err
	}
	m.Type = r.Job()
	m.Payload = r.Payload()
	m.Queue = r.OwnQueue
	m.Retry = r.Attempts(defaultMaxRetry+1) - 1
	m.Retried = r.Failures()
	m.ErrorMsg = r.Past.Error
	m.LastFailedAt = max(0, r.Past.FailedAt.Unix())
	return t, errors.Join(t.hold(t.IDLock, time.Duration(t.Retention)*time.Second), t.hold(t.UniqueKey, 0))
}

// hold lets a lock of the task end some time after its success. As in asynq, an archived task keeps its locks.
func (t *hostedTask) hold(lock string, kept time.Duration) error {
	if lock == "" {
		return nil
	}
	held, err := queueing.Hold(lock, t.Token)
	if err != nil {
		return err
	}
	return held.After(queueing.Success, kept)
}

// copyHeaders copies the message's headers to the task. It goes through JSON, because tasks have no field for headers before
// asynq 0.26.
func copyHeaders(m *base.TaskMessage, r *queueing.Run) error {
	headers := map[string]string{}
	for _, name := range r.Headers() {
		lower := strings.ToLower(name)
		if !strings.HasPrefix(lower, "guesthand-") && lower != "job-options" {
			headers[name] = r.Header(name)
		}
	}
	if len(headers) == 0 {
		return nil
	}
	text, err := json.Marshal(map[string]any{"Headers": headers})
	if err != nil {
		return err
	}
	return json.Unmarshal(text, m)
}

func (t *hostedTask) Dequeue(...string) (*base.TaskMessage, time.Time, error) {
	return &t.TaskMessage, t.run.Deadline().Add(time.Hour), nil
}

func (t *hostedTask) WriteResult(_, _ string, data []byte) (int, error) {
	t.result = slices.Clone(data)
	return len(data), nil
}

func (t *hostedTask) Done(context.Context, *base.TaskMessage) error {
	t.outcome = nil
	return nil
}

func (t *hostedTask) MarkAsComplete(ctx context.Context, m *base.TaskMessage) error {
	return t.Done(ctx, m)
}

func (t *hostedTask) Retry(_ context.Context, _ *base.TaskMessage, at time.Time, text string, isFailure bool) error {
	t.run.NoteError(text)
	mark := guesthand.Delay
	if isFailure {
		mark = guesthand.RetryAfter
	}
	t.outcome = mark(errors.New(text), queueing.Until(at))
	return nil
}

func (t *hostedTask) Archive(_ context.Context, _ *base.TaskMessage, text string) error {
	t.outcome = guesthand.Permanent(errors.New(text))
	return nil
}

func (*Inspector) GetTaskInfo(queue, id string) (*TaskInfo, error) {
	t := activeTask
	if t != nil && t.Queue == queue && t.ID == id {
		return newTaskInfo(&t.TaskMessage, base.TaskStateActive, time.Time{}, t.result), nil
	}
	return nil, queueing.Refuse(fmt.Sprintf("Inspector.GetTaskInfo finds only the running task, not %s in queue %s; "+
		"a producer must send a task's id as the message's id", id, queue))
}

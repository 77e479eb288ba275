package host

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// Service has the operations of a host. A running Host answers itself, the API's client asks one over HTTP, and
// Operations answers while no host runs.
type Service interface {
	// Send publishes messages from outside to a queue, and returns an answer for each. If it returns an error, there are
	// answers for the first messages only, and the others may or may not have been sent.
	Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error)
	// Queues lists the configured queues with their counts.
	Queues(ctx context.Context) ([]QueueStatus, error)
	// Handlers lists the plug-ins; none if no host runs.
	Handlers(ctx context.Context) ([]plugindir.Status, error)
	// Runs reads this host's ledger, newest first, or returns ErrNoLedger.
	Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error)
	// AllRuns is Runs for the ledgers of all hosts, and for the history if one is configured. An ID may also be Celery's.
	AllRuns(ctx context.Context, f ledger.Filter) (Gathered[ledger.Row], error)
	// End waits until a message has ended and returns its last run, on whatever host. If ctx ends first, it returns ctx's
	// error. If queue is not "", End looks only there. A message whose dead letter was replayed has not ended, as far as
	// the broker can tell (Caps.BrowseDead).
	End(ctx context.Context, queue, id string) (*ledger.Row, error)
	// Waiting lists the messages that this host knows and that have not finished, and why each one waits. It uses the
	// filter's Queue, Job, ID and Limit. Running messages come first, then the others by the time of their next run.
	Waiting(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error)
	// AllWaiting is Waiting for all hosts.
	AllWaiting(ctx context.Context, f ledger.Filter) (Gathered[worker.Waiting], error)
	// Pause stops all hosts from taking messages of a queue, or of one job of it, until the pause's time or a Resume. It
	// also holds for hosts that start later, and replaces an earlier pause of the same queue and job. With Here, it only
	// stops this host.
	Pause(ctx context.Context, p worker.Pause) error
	// Resume ends all pauses of p.Queue, or of p.Job in it, including pauses that a handler asked for. With Here, it
	// leaves the pauses of all hosts.
	Resume(ctx context.Context, p worker.Pause) error
	// Cancel ends a message with the outcome cancelled. One that runs is stopped, one that waits is removed. If
	// the broker cannot find the message, it ends later, and the answer says so. Cancel returns ErrNotCancelled if
	// the message ended in another way first.
	Cancel(ctx context.Context, queue, id string) (Cancelled, error)
	// Promote starts a delayed message now. It returns ErrUnsupported if the broker cannot find a message by its id.
	Promote(ctx context.Context, queue, id string) error
	// Signal sends a signal to the durable handlers of a queue. It returns the ids of messages that have waited for it.
	// Messages that ask for it later get it, too.
	Signal(ctx context.Context, queue, name string, payload []byte) ([]string, error)
	// Schedules lists the configured schedules.
	Schedules(ctx context.Context) ([]ScheduleStatus, error)
	// RunSchedule sends the message of a schedule now, and returns its id. The schedule's own times stay as they are.
	RunSchedule(ctx context.Context, name string) (id string, err error)
	// Hosts lists all hosts that share a broker with this one, and itself.
	Hosts(ctx context.Context) (Gathered[HostStatus], error)
	// Problems lists what a person should look at, on all hosts and among the dead letters. The most urgent comes first.
	Problems(ctx context.Context) ([]Problem, error)
	// Causes groups the dead letters of a queue by their cause, or those of all queues for "".
	Causes(ctx context.Context, queue string) ([]causes.Cause, error)
	// StartBatch replays or drops many dead letters, after a wait in which it can be undone. It returns once the letters
	// are selected.
	StartBatch(ctx context.Context, verb Verb, s Selection, wait time.Duration) (Batch, error)
	// Batches lists the latest batches of all hosts, newest first. A host forgets its batches when it stops.
	Batches(ctx context.Context) ([]Batch, error)
	// StopBatch ends a batch early. If it has not begun, nothing happens to its letters.
	StopBatch(ctx context.Context, id string) error
	// Dead gives access to a queue's dead letters.
	Dead(ctx context.Context, queue string) (drivers.DeadLetters, error)
}

// Gathered is what all hosts together answered: the Items, the hosts that were Silent, and what else may be Missing.
type Gathered[T any] = ask.Gathered[T]

var (
	// ErrNoLedger is the answer to questions about runs if none are recorded.
	ErrNoLedger = peers.ErrNoLedger
	// ErrNotCancelled is the answer if a message was found and had ended in another way.
	ErrNotCancelled = operations.ErrNotCancelled
)

type (
	// QueueStatus is one line of `guesthand queues`. Its fields are those of /v1/queues in docs/reference/api.md.
	QueueStatus = operations.QueueStatus
	// Target selects among the messages of a queue that have the same id.
	Target = worker.Target
	// Signalled lists the messages that Waited for a signal. NotWoken has the ones that the signal could not wake, and Why the reason.
	Signalled = operations.Signalled
)

// Cancelled says when a cancelled message ends.
type Cancelled = operations.Cancelled

const (
	// CancelledNow: it has ended.
	CancelledNow = operations.CancelledNow
	// CancelledLater: the broker cannot find the message. A host that runs it stops it within a second or two.
	// Otherwise it ends unrun at its next delivery, if that comes within 30 days. On RabbitMQ, a message without a
	// timestamp can be mistaken for an earlier or a later one with its id; docs/operating/pausing-and-cancelling.md has the rule.
	CancelledLater = operations.CancelledLater
)

// Waker is a Service that can tell which messages a signal has not woken.
type Waker interface {
	// Wake is Service.Signal with a longer answer.
	Wake(ctx context.Context, queue, name string, payload []byte) (Signalled, error)
}

// Wake sends a signal through a service, which need not be a Waker.
func Wake(ctx context.Context, s Service, queue, name string, payload []byte) (Signalled, error) {
	if w, ok := s.(Waker); ok {
		return w.Wake(ctx, queue, name, payload)
	}
	ids, err := s.Signal(ctx, queue, name, payload)
	return Signalled{Waited: append([]string{}, ids...)}, err
}

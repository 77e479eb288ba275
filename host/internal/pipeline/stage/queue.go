package stage

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
)

// Host is what the stages may use of a worker. It does not change while messages run.
type Host struct {
	Name    string                // of this process
	Config  func() *config.Config // returns the configuration in force
	Plugins *plugindir.Directory
	Stages  List
	Queues  map[string]*Queue
	// Customers returns the customer that a job's handler belongs to, or "". It is nil if no handler can have one.
	Customers func(job string) string
	Past      Past
}

// CustomerOf returns the customer that a job's handler belongs to, or "".
func (h *Host) CustomerOf(job string) string {
	if h.Customers == nil {
		return ""
	}
	return h.Customers(job)
}

// Queue is what the stages may use of a queue. It does not change while messages run.
type Queue struct {
	Host *Host
	Name string
	// Config returns the queue's settings in force. A reload may change them.
	Config func() *config.Queue
	// Info is the broker's description of the queue when the queue was opened.
	Info drivers.Info
	// Send sends messages to the queue, as drivers.Queue.Send does.
	Send func(context.Context, []drivers.Message) []drivers.Sent
	// Control is nil unless the broker can carry the commands of producers.
	Control drivers.TaskControl
	Log     *slog.Logger
	// Warn logs a warning, unless a warning with the same key was logged in the last ten minutes.
	Warn func(key, text string, args ...any)
	// Deadline returns when work for a settlement that begins now must be given up. It comes sooner while the queue stops.
	Deadline func() time.Time
}

// Broker returns the settings of the queue's broker.
func (q *Queue) Broker() config.Broker { return q.Host.Config().Brokers[q.Config().Broker] }

// The first and the longest wait between two tries of a call to a broker.
const (
	FirstWait   = 50 * time.Millisecond
	LongestWait = 2 * time.Second
)

// TryUntil repeats a call to a broker until the call succeeds, the error is permanent, the driver is closed, or the deadline
// is near. It returns the last error.
func TryUntil(deadline time.Time, call func(context.Context) error) error {
	return TryWithin(context.Background(), deadline, call)
}

// TryWithin is TryUntil for a call that also ends with ctx.
func TryWithin(ctx context.Context, deadline time.Time, call func(context.Context) error) error {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for wait := FirstWait; ; wait = min(2*wait, LongestWait) {
		err := call(ctx)
		if err == nil || Permanent(err) || errors.Is(err, drivers.ErrClosed) {
			return err
		}
		if !time.Now().Add(wait).Before(deadline) {
			return err
		}
		if !clock.Sleep(ctx, wait) {
			return err
		}
	}
}

// Permanent reports whether a call would fail with the same error at each try.
func Permanent(err error) bool { return drivers.Refused(err) || errors.As(err, new(Refusal)) }

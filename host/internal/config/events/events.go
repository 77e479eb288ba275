// Package events tells an operator's tools what happened to messages and plug-ins: it sends events to the configured
// events queue, and dead letters to the on_dead job.
package events

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// The kinds of events. The kind is also the job of the message on the events queue.
const (
	Dead      = "dead-lettered"
	Rejected  = "rejected"
	Stalled   = "stalled"
	Reloaded  = "reloaded"
	LeaseLost = "lease-lost"
	Cancelled = "cancelled"
)

// Event is what happened to a message or plug-in, as it is sent to the events queue.
type Event struct {
	Kind    string    `json:"kind"`
	Time    time.Time `json:"time"`   // set by Emit
	Worker  string    `json:"worker"` // set by Emit
	Queue   string    `json:"queue,omitempty"`
	Job     string    `json:"job,omitempty"`
	ID      string    `json:"id,omitempty"`
	Attempt int       `json:"attempt,omitempty"`
	Outcome string    `json:"outcome,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	Digest  string    `json:"digest,omitempty"`
	Error   string    `json:"error,omitempty"`

	// About is the finished message. Its bound on follow-up messages is passed on to the event.
	About *drivers.Delivery `json:"-"`
}

// Options configures Events.
type Options struct {
	Worker string // the name of this process
	Config func() *config.Config
	// Queue returns an open queue by its configured name.
	Queue func(ctx context.Context, name string) (drivers.Queue, error)
	// Count counts an event of this kind.
	Count  func(kind string)
	Logger *slog.Logger
	// Customer returns the customer of a message in a queue, or "". It may be nil.
	Customer func(queue string, d *drivers.Delivery) string
	// Hold counts the bytes of dead letters that wait to be sent against the host's memory for messages. A negative number gives them
	// back. It may be nil.
	Hold func(bytes int64)
}

// Events sends events. Its methods may be called concurrently, and never wait for a broker.
type Events struct {
	Options
	// Events and dead letters have separate senders. If the broker of one is away, the other still gets through.
	events, letters *sender
}

// New starts to send. Close must follow.
func New(o Options) *Events {
	e := &Events{Options: o}
	e.events, e.letters = newSender(o.Logger, e.publish), newSender(o.Logger, e.publish)
	if o.Hold != nil {
		e.letters.hold = o.Hold
	}
	return e
}

// Close sends what is left, for a bounded time. It is safe to call twice.
func (e *Events) Close() {
	var closing sync.WaitGroup
	closing.Go(e.events.close)
	e.letters.close()
	closing.Wait()
}

// isEvent reports whether a message of a queue is an event.
func isEvent(c *config.Config, queue string, d *drivers.Delivery) bool {
	return queue == c.Events && slices.Contains([]string{Dead, Rejected, Stalled, Reloaded, LeaseLost, Cancelled}, d.Job)
}

// Emit counts an event, and sends it if the configuration names an events queue. Events about messages of that
// queue are not sent: one failure there would cause the next for ever.
func (e *Events) Emit(ev Event) {
	e.Count(ev.Kind)
	queue := e.Config().Events
	if queue == "" || ev.Queue == queue {
		return
	}
	ev.Time, ev.Worker = time.Now().UTC(), e.Worker
	e.send(e.events, queue, ev.Kind, ev.ID, ev.About, drivers.Header{}, ev)
}

// OnDead hands a dead letter to the job that on_dead names: JOB on the message's own queue, or QUEUE/JOB. Dead
// messages of that job, and events, are not handed to it again.
func (e *Events) OnDead(d *drivers.Delivery, queue, job string, carry drivers.Carry, death *drivers.Death) {
	c := e.Config()
	if c.OnDead == "" || isEvent(c, queue, d) {
		return
	}
	to, toJob, named := strings.Cut(c.OnDead, "/")
	if !named {
		to, toJob = queue, c.OnDead
	}
	if job == toJob || d.Job == toJob { // d.Job differs if the queue sends everything to one handler
		return
	}
	headers := e.customerHeader(c, queue, to, d)
	e.send(e.letters, to, toJob, d.ID, d, headers, drivers.DeadLetter{ID: d.ID, Job: cmp.Or(d.Job, job), Subject: d.Subject, Queue: queue,
		Reason: death.Reason, Outcome: death.Outcome, Cause: death.Cause, Tally: carry.Tally,
		Replays: d.Headers.Count(abi.HeaderReplays), Enqueued: d.EnqueuedAt, Died: death.Time,
		Digest: death.Digest, Worker: death.Worker, Headers: d.Headers, Payload: d.Payload, Errors: carry.Errors})
}

// customerHeader names the customer of a dead letter in a message for the queue to. That message has the letter's payload, so
// an erasure of the customer must find it. A host without plans adds nothing.
func (e *Events) customerHeader(c *config.Config, from, to string, d *drivers.Delivery) drivers.Header {
	headers := drivers.Header{}
	customerOf, queue := e.Customer, c.Queues[to]
	if len(c.Plans) == 0 || customerOf == nil {
		return headers
	}
	// A name from a payload can have characters for which the broker would refuse the message.
	customer := customerOf(from, d)
	if name := config.CustomerHeader(c, &queue); name != "" && customer != "" && !strings.ContainsFunc(customer, unicode.IsControl) {
		headers.Set(name, customer)
	}
	return headers
}

// send sends a value as JSON, and adds to headers. The message that it is about, if any, passes on how many messages may
// still follow: a handler that sends dead messages again could otherwise fill the broker.
func (e *Events) send(s *sender, queue, job, parent string, about *drivers.Delivery, headers drivers.Header, v any) {
	payload, err := json.Marshal(v)
	if err != nil {
		e.Logger.Error("an event could not be encoded and is dropped", logkey.Job, job, logkey.Error, err)
		return
	}
	headers["Content-Type"] = []string{"application/json"}
	if parent != "" {
		headers[abi.HeaderParent] = []string{parent}
	}
	if about != nil {
		for _, name := range []string{abi.HeaderFollowUps, tree.Header} {
			if value, ok := about.Headers.Get(name); ok {
				headers[name] = []string{value}
			}
		}
	}
	s.offer(notice{queue, drivers.Message{
		ID: uuid.Must(uuid.NewV7()).String(), Job: job, Payload: payload, Headers: headers}})
}

// publish sends messages to a queue and returns an answer for each.
func (e *Events) publish(ctx context.Context, queue string, ms []drivers.Message) []drivers.Sent {
	q, err := e.Queue(ctx, queue)
	if err == nil {
		return q.Send(ctx, ms)
	}
	sent := make([]drivers.Sent, len(ms))
	for i := range sent {
		sent[i].Err = err
	}
	return sent
}

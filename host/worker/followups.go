package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/tree"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/tracing"
)

// outbox has the queues that handlers may send follow-up messages to. It does not change while messages run.
type outbox map[string]target

type target struct {
	queue      drivers.Queue
	caps       drivers.Caps
	maxPayload int
	system     string
	cohorts    *cohort.Store // may be nil
}

var _ engine.Outbox = outbox(nil)

func (o outbox) add(name, system string, q drivers.Queue, cohorts *cohort.Store) {
	info := q.Info()
	o[name] = target{q, info.Caps, info.MaxPayload, system, cohorts}
}

// Check implements engine.Outbox.
func (o outbox) Check(queue string, m *drivers.Message) error {
	t, ok := o[queue]
	switch {
	case !ok:
		return fmt.Errorf("no queue %q in the configuration", queue)
	case m.Key != "" && !t.caps.Keys:
		return fmt.Errorf("queue %s: a key is %w", queue, drivers.ErrUnsupported)
	case m.Headers.Level() != drivers.Normal && !t.caps.Priorities:
		return fmt.Errorf("queue %s: a priority is %w", queue, drivers.ErrUnsupported)
	case t.maxPayload > 0 && len(m.Payload) > t.maxPayload:
		return fmt.Errorf("queue %s: %w", queue, drivers.ErrTooLarge)
	}
	return nil
}

// complete commits a successful run and sends what it asked to send. It returns what the run came to: a success counts only
// if every follow-up message was confirmed. seen has the headers as the run saw them.
func (a *attempt) complete(end abi.End, seen drivers.Header) abi.End {
	sends := len(a.result.Sends) > 0 && (succeeded(end) || a.sendsAnyway(end))
	if a.d.lost.Load() && (sends || !succeeded(end) || a.seat != nil && a.journal != nil) {
		return abi.End{Cause: abi.LeaseLost, Text: end.Text}
	}
	if !sends && (a.seat == nil || !succeeded(end)) {
		return end
	}
	var heirs lineage
	if sends {
		var refused *abi.End
		if heirs, refused = a.lineage(); refused != nil {
			return *refused
		}
	}
	parcels := a.pack(time.Now(), seen, heirs)
	failed := a.refusedByCohort(parcels)
	if failed == nil && succeeded(end) {
		failed = a.commit(parcels)
	}
	if failed == nil && sends {
		failed = a.publishAll(parcels)
	}
	if failed != nil {
		return *failed
	}
	return end
}

// sendFailed begins the error text of a run whose follow-up messages were not sent.
const sendFailed = "message_send: "

// publishAll tries until every message is confirmed, or returns how the run ended instead. If the broker refuses a
// message for ever, that is the handler's failure. If the broker is away for longer than a settlement may take, the
// message runs again without a spent attempt. That repeats some follow-up messages, with the same ids.
func (a *attempt) publishAll(parcels []parcel) *abi.End {
	until := a.q.settle.deadline()
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		err := a.carryOrders(ctx, parcels)
		if err == nil {
			parcels = slices.DeleteFunc(parcels, func(p parcel) bool { return p.forCohort })
			err = publish(ctx, parcels, a.trace)
		}
		if err == nil {
			return nil
		}
		text := sendFailed + err.Error()
		switch {
		case drivers.Refused(err), cohort.Refused(err):
			return &abi.End{Cause: abi.Limit, Text: text}
		case errors.Is(err, drivers.ErrClosed), !time.Now().Add(wait).Before(until):
			a.q.log.Error("follow-up messages could not be sent, the message will run again",
				logkey.ID, a.d.ID, logkey.Job, a.job, logkey.Error, err)
			return &abi.End{Cause: abi.Interrupted, Text: text}
		}
		time.Sleep(wait)
	}
}

// parcel is the messages for one queue.
type parcel struct {
	to     string
	system string // the kind of its broker, for traces
	q      drivers.Queue
	ms     []drivers.Message
	// forCohort is true if the messages open or join cohorts. Such parcels come last in a list, and have no q.
	forCohort bool
}

// pack sorts the messages by queue, and gives them their ids, their parent and its trace. Delays count from now, but
// that of a closing message counts from the end of its cohort.
func (a *attempt) pack(now time.Time, seen drivers.Header, heirs lineage) []parcel {
	var parcels []parcel
	parent := printable(a.d.ID)
	for i, s := range a.result.Sends {
		m := s.Message
		suffix := a.idPrefix() + strconv.Itoa(i)
		m.ID = drivers.Shorten(parent + suffix) // each generation makes it longer
		m.Headers = m.Headers.Clone()
		m.Headers.Set(abi.HeaderParent, parent)
		a.inheritCustomer(s.Queue, m.Headers)
		m.Headers.Set(tree.Header, heirs.place.Heir(suffix).String())
		if heirs.share != nil {
			m.Headers.Set(abi.HeaderFollowUps, strconv.Itoa(heirs.share(&s)))
		}
		if trace, ok := seen.Get(abi.HeaderTraceparent); ok {
			if _, own := m.Headers.Get(abi.HeaderTraceparent); !own {
				m.Headers.Set(abi.HeaderTraceparent, printable(trace))
			}
		}
		if s.Delay > 0 {
			m.NotBefore = now.Add(s.Delay)
			cohort.DelayIfClosing(m.Headers, s.Delay)
		}
		parcels = a.addTo(parcels, s.Queue, m)
	}
	return parcels
}

// addTo adds a message to the parcel for its queue.
func (a *attempt) addTo(parcels []parcel, queue string, m drivers.Message) []parcel {
	if cohort.Concerns(m.Headers) {
		return addInOrder(parcels, queue, m)
	}
	k := slices.IndexFunc(parcels, func(p parcel) bool { return p.to == queue || p.forCohort })
	if k < 0 {
		k = len(parcels)
	}
	if k == len(parcels) || parcels[k].forCohort {
		t := a.q.worker.outbox[queue]
		parcels = slices.Insert(parcels, k, parcel{to: queue, system: t.system, q: t.queue})
	}
	parcels[k].ms = append(parcels[k].ms, m)
	return parcels
}

// printable makes text from another producer fit for a header of every broker. A handler is not to blame for a line feed
// in the id of its message.
func printable(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return '_'
		}
		return r
	}, strings.ToValidUTF8(s, "_"))
	return strings.Trim(s, " ")
}

// publish sends the messages that are still in the parcels, and removes the confirmed ones.
func publish(ctx context.Context, parcels []parcel, trace *tracing.Message) (first error) {
	for i := range parcels {
		p := &parcels[i]
		if len(p.ms) == 0 {
			continue
		}
		end := func(error) {}
		if trace != nil {
			end = trace.SendTo(p.system, p.to, len(p.ms))
		}
		left := p.ms[:0:0]
		var refused error
		for k, s := range p.q.Send(ctx, p.ms) {
			if s.Err == nil { // also if it was sent before a crash
				continue
			}
			left = append(left, p.ms[k])
			if refused == nil {
				refused = fmt.Errorf("%s to queue %s: %w", p.ms[k].Job, p.to, s.Err)
			}
		}
		end(refused)
		p.ms = left
		if first == nil {
			first = refused
		}
	}
	return first
}

// Package followup is the stage for the messages that a handler sends, its follow-up messages.
//
// A run only collects its follow-up messages. They are sent after the run has succeeded, and the success counts only when the
// broker has confirmed them all. Their ids are derived from the id of their parent, so a repeated run sends the same ids.
//
// A run can also send messages at once (flush.go). grants.go and plans.go check which messages a handler may send, and shares.go bounds how
// many may follow from one message.
package followup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Stage returns the feature's stage. countersOf returns where hosts count the follow-up messages of a queue together. If
// countersOf is nil, this host counts by itself.
func Stage(countersOf func(queue string) *tree.Counters) stage.Stage {
	if countersOf == nil {
		own := tree.New(nil)
		countersOf = func(string) *tree.Counters { return own }
	}
	return stage.Stage{
		BeforeRun: func(_ context.Context, a *stage.Attempt) *stage.Answer {
			if MaySend(a) {
				a.Input.Outbox = outbox{a, countersOf}
			}
			return nil
		},
		AfterRun: func(a *stage.Attempt) { prepare(a, countersOf) },
		Publish:  publish,
	}
}

// MaySend reports whether a run can have follow-up messages. A durable run repeats those of its journal, also without the grant.
func MaySend(a *stage.Attempt) bool { return len(a.Handler.Send) > 0 || a.Handler.Durable != nil }

// prepare turns what a run asked to send into Attempt.FollowUps, or fails the run if it may not send that.
func prepare(a *stage.Attempt, countersOf func(queue string) *tree.Counters) {
	end := a.End().End
	// Code that was written for another worker expects its messages to leave at once, however the job ends. So its adapter
	// may ask to send the messages of a run that has failed.
	wanted := stage.Succeeded(end) || (a.Result.KeepSends && end.Cause == abi.Returned)
	if len(a.Result.Sends) == 0 || !wanted {
		return
	}
	sends := slices.DeleteFunc(slices.Clone(a.Result.Sends), func(s engine.Send) bool { return !s.Waits() })
	if len(sends) == 0 {
		return
	}
	if err := checkRepeated(a, sends); err != nil {
		a.Fail(stage.SendFailed(abi.Limit, err.Error()))
		return
	}
	// The database rolls back the writes of a failed run, and the run's follow-up messages might refer to those writes.
	if !stage.Succeeded(end) && a.Input.Seat != nil && a.Input.Seat.Pending() {
		a.Queue.Warn("sends "+a.Job, "a run has failed, so its follow-up messages are dropped with its writes; "+
			"to keep both, succeed and send a message for the rest of the work", logkey.Job, a.Job, logkey.ID, a.ID)
		return
	}
	inherited, err := pay(a, countersOf(a.Queue.Name), sends)
	if err != nil {
		a.Fail(stage.SendFailed(abi.Limit, err.Error()))
		return
	}
	trace, _ := a.RunHeaders.Get(abi.HeaderTraceparent)
	a.FollowUps = address(a, sends, lineage{inherited, Infix(a), trace}, time.Now())
}

// Infix returns the text between the parent's id and the number in the id of a follow-up message. Each failed run has its own
// infix, because the next run may send other messages.
func Infix(a *stage.Attempt) string {
	if stage.Succeeded(a.Result.End) {
		return "."
	}
	t := a.Carry.Tally
	return fmt.Sprintf(".r%d.", t.Prior+t.Failures+t.Delays+1)
}

// lineage is what address needs for the messages that leave together.
type lineage struct {
	inheritance
	infix string
	trace string // the trace context of the run, or ""
}

// address gives the messages of a run their ids, and the headers that they inherit from their parent. Delays count from now.
func address(a *stage.Attempt, sends []engine.Send, inherited lineage, now time.Time) []stage.FollowUp {
	parent, numbered, root := printable(a.ID), a.NumberedAt(), tree.Root(a.Queue.Name, a.Delivery)
	followUps := make([]stage.FollowUp, len(sends))
	for i, s := range sends {
		m := s.Message
		suffix := inherited.infix + strconv.Itoa(i)
		m.ID = drivers.Shorten(parent + suffix) // each generation of messages has longer ids
		m.Key = ownKey(a, m.Key)
		m.Headers = m.Headers.Clone()
		m.Headers.Set(abi.HeaderParent, parent)
		m.Headers.Del(abi.HeaderNumberedAt)
		if !numbered.IsZero() {
			m.Headers.Set(abi.HeaderNumberedAt, numbered.UTC().Format(time.RFC3339Nano))
		}
		inheritCustomer(a, s.Queue, m.Headers)
		inheritForErasure(a, s.Queue, &m)
		if renew := a.Queue.Host.Past.RenewKey; renew != nil {
			renew(s.Queue, &m)
		}
		a.Sign(s.Queue, &m)
		m.Headers.Set(tree.Header, inherited.place.Heir(suffix).String())
		m.Headers.Set(tree.RootHeader, root)
		if inherited.share != nil {
			m.Headers.Set(abi.HeaderFollowUps, strconv.Itoa(inherited.share(&s)))
		}
		_, hasOwnTrace := m.Headers.Get(abi.HeaderTraceparent)
		if inherited.trace != "" && !hasOwnTrace {
			m.Headers.Set(abi.HeaderTraceparent, printable(inherited.trace))
		}
		if s.Delay > 0 {
			m.NotBefore = now.Add(s.Delay)
		}
		followUps[i] = stage.FollowUp{Queue: s.Queue, Message: m, Delay: s.Delay}
	}
	return followUps
}

// printable makes text from another producer valid as a header at every broker. A handler must not fail because the id of
// its message contains a line feed.
func printable(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return '_'
		}
		return r
	}, strings.ToValidUTF8(s, "_"))
	return strings.Trim(s, " ")
}

// publish sends the follow-up messages, in one call for each queue, and keeps only the unconfirmed ones in the attempt. It
// returns the first error.
func publish(ctx context.Context, a *stage.Attempt) (first error) {
	var queues []string
	byQueue := map[string][]drivers.Message{}
	for _, m := range a.FollowUps {
		if byQueue[m.Queue] == nil {
			queues = append(queues, m.Queue)
		}
		byQueue[m.Queue] = append(byQueue[m.Queue], m.Message)
	}
	a.FollowUps = slices.Delete(a.FollowUps, 0, len(a.FollowUps))
	for _, queue := range queues {
		err := sendTo(ctx, a, a.Queue.Host.Queues[queue], byQueue[queue])
		if first == nil {
			first = err
		}
	}
	return first
}

// sendTo sends messages to one queue, and adds the unconfirmed ones to Attempt.FollowUps. It returns the first error.
func sendTo(ctx context.Context, a *stage.Attempt, to *stage.Queue, messages []drivers.Message) (first error) {
	if a.Trace != nil {
		endSpan := a.Trace.SendTo(to.Broker().Kind.System, to.Name, len(messages))
		defer func() { endSpan(first) }()
	}
	for i, sent := range to.Send(ctx, messages) {
		if sent.Err == nil { // also if the broker knows the message from a run before a crash
			m := &messages[i]
			a.Sent(ledger.Link{Queue: to.Name, Job: m.Job, ID: cmp.Or(sent.ID, m.ID), Duplicate: sent.Duplicate && sent.ID != m.ID})
			continue
		}
		a.FollowUps = append(a.FollowUps, stage.FollowUp{Queue: to.Name, Message: messages[i]})
		if first == nil {
			first = fmt.Errorf("%s to queue %s: %w", messages[i].Job, to.Name, sent.Err)
		}
	}
	return first
}

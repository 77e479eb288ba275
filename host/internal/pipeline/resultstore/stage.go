package resultstore

import (
	"context"
	"maps"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// keeper is the stage that stores how messages have ended, for the senders that wait for a result.
// The function returns the store of a queue, or nil if the queue keeps no results.
type keeper func(queue string) *Store

// Stage returns the feature's stage. storeOf returns the store of a queue, or nil. If storeOf is nil, no end is kept.
func Stage(storeOf func(queue string) *Store) stage.Stage {
	ticket := []string{abi.HeaderTicket}
	if storeOf == nil {
		return stage.Stage{Headers: ticket, BeforeRun: hideTicket}
	}
	k := keeper(storeOf)
	return stage.Stage{Headers: ticket, BeforeRun: hideTicket, Persist: k.keepAhead, BeforeSettle: k.keep, Settled: k.release}
}

// hideTicket keeps the ticket from the handler. Only the sender and the hosts need it.
func hideTicket(_ context.Context, a *stage.Attempt) *stage.Answer {
	if _, ok := a.Input.Headers[abi.HeaderTicket]; ok {
		a.Input.Headers = maps.Clone(a.Input.Headers)
		delete(a.Input.Headers, abi.HeaderTicket)
	}
	return nil
}

// keepAhead stores the large result of a customer's handler while the message still has its slot. A settlement would make the
// messages of all customers wait for that write.
func (k keeper) keepAhead(a *stage.Attempt) *stage.End {
	if len(a.Result.Output) <= smallResult || a.Handler == nil || a.Handler.Plan == "" || stage.Find[Parts](a.Notes) != nil {
		return nil
	}
	ref, awaited := RefOf(a.Queue.Name, a.Delivery)
	if store := k(a.Queue.Name); store != nil && awaited && a.End().Word() == abi.Success.String() && !a.Queue.Erased(a.Delivery) {
		*stage.Note[Parts](&a.Notes) = store.KeepAhead(endOf(a, ref))
	}
	return nil
}

// isKept is stored in Attempt.Notes when the attempt's end was given to the store.
type isKept struct{}

// keep stores the ends that senders can wait for. All attempts of a batch are from one queue.
func (k keeper) keep(finishing []*stage.Attempt, _ time.Time) []error {
	store := k(finishing[0].Queue.Name)
	if store == nil {
		return nil
	}
	var ends []End
	for _, a := range finishing {
		ref, awaited := RefOf(a.Queue.Name, a.Delivery)
		if !awaited || stage.Find[isKept](a.Notes) != nil || mergedIntoOwnCopy(a.End(), ref) {
			continue
		}
		stage.Note[isKept](&a.Notes)
		ends = append(ends, endOf(a, ref))
	}
	if ends != nil {
		store.Keep(ends)
	}
	return nil
}

// mergedIntoOwnCopy reports whether a message was merged into another copy of the same send. The end of the merged copy must
// not replace the end of the copy that runs.
func mergedIntoOwnCopy(end *stage.End, ref Ref) bool {
	if end.MergedInto == "" {
		return false
	}
	return end.MergedTicket == ref.Ticket || (end.MergedTicket == "" && ref.Unique() && end.MergedInto == ref.ID)
}

func endOf(a *stage.Attempt, ref Ref) End {
	if a.Queue.Erased(a.Delivery) {
		return erasedEnd(ref, false)
	}
	end := End{Ref: ref, Row: a.Row(), Repeated: a.Repeated}
	if end.Row.Outcome != abi.Success.String() { // a failed run may have written half of a result
		end.Row.Result = nil
	} else if ahead := stage.Find[Parts](a.Notes); ahead != nil {
		end.Ahead = *ahead
	}
	if a.End().MergedInto != "" {
		end.Into = &Ref{Job: ref.Job, ID: a.End().MergedInto, Ticket: a.End().MergedTicket}
	}
	return end
}

// release lets this host give the kept end to the message's sender.
func (k keeper) release(a *stage.Attempt) {
	if stage.Find[isKept](a.Notes) != nil {
		ref, _ := RefOf(a.Queue.Name, a.Delivery)
		k(a.Queue.Name).Settled(ref)
	}
}

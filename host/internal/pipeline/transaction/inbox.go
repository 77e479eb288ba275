package transaction

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A message that is already in the inbox does not run, so no other message may be merged into it. For that reason the stage
// that merges messages looks into the inbox long before the run, with a seat that it frees at once.

// Lookup is what LookUp has found in the inbox.
type Lookup struct {
	capability.Entry
	Asked bool // false until LookUp has had a seat
	Err   error
}

// LastLookup returns what LookUp has last found for the attempt's delivery.
func LastLookup(a *stage.Attempt) Lookup {
	last := stage.Find[Lookup](a.DeliveryNotes)
	if last == nil {
		return Lookup{}
	}
	return *last
}

// LookUp looks for the message in its handler's inbox, and notes the result for LastLookup. If no seat is free, it returns a
// wait that does the same when a seat becomes free. The handler must have a resource.
//
// If into is not "", the message is merged into the message with that id and ticket. The inbox then records the merge, unless
// a run of the message has committed anything.
func (t *Transactions) LookUp(ctx context.Context, a *stage.Attempt, into, ticket string) *admit.Wait {
	resource, visit, _ := t.Describe(a) // a handler with a resource has no error
	look := func(s capability.Seat) bool {
		if s == nil {
			return false
		}
		defer s.Leave()
		entry, err := s.Enter(ctx, visit)
		untouched := err == nil && entry.Found == capability.Open && entry.Step == ""
		if untouched && into != "" {
			entry, err = commitMerge(s, outcome{Format: plainFormat, Origin: visit.Origin, MergedInto: into, MergedTicket: ticket})
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", resource, err)
		}
		*stage.Note[Lookup](&a.DeliveryNotes) = Lookup{Entry: entry, Asked: true, Err: err}
		return true
	}
	if look(resource.TrySeat()) {
		return nil
	}
	return &admit.Wait{Why: admit.Reason(resource.Kind.Resources.Key), For: seatWait,
		Hold: func(waiting context.Context) (admit.Place, bool) { return nil, look(resource.AwaitSeat(waiting)) }}
}

func commitMerge(s capability.Seat, merged outcome) (capability.Entry, error) {
	text, err := json.Marshal(merged)
	if err != nil {
		return capability.Entry{}, err
	}
	failure := s.Commit(text)
	if failure != nil {
		return capability.Entry{}, errors.New(failure.Text)
	}
	return capability.Entry{Found: capability.Done, Outcome: text}, nil
}

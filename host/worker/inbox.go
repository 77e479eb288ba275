package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/admit/merge"
	"github.com/guesthand/guesthand/host/internal/capability"
)

// A resource that commits runs keeps an inbox, and skips a message that it finds there. Such a message must not stand for
// others. So merging visits the inbox long before the run, with a seat of its own.

// inboxAnswer is what the last visit has found for a delivery.
type inboxAnswer struct {
	capability.Entry
	asked bool
	err   error
}

// visitInbox sets the delivery's inboxAnswer. If no seat is free, it returns a wait that does so. If the answer merges the
// message into another one, the inbox also notes that, unless a run of the message has left anything.
func (a *attempt) visitInbox(ctx context.Context, answer merge.Answer) *admit.Wait {
	d := a.d
	at, v, _ := a.visit(d.Handler) // without a resource, merging does not ask for a visit
	use := func(s capability.Seat) bool {
		if s == nil {
			return false
		}
		defer s.Leave()
		found, err := s.Enter(ctx, v)
		if err == nil && answer.Into != "" && found.Found == capability.Open && found.Step == "" {
			found, err = commitMerge(s, answer)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", at, err)
		}
		d.inbox = inboxAnswer{Entry: found, asked: true, err: err}
		return true
	}
	if use(at.TrySeat()) {
		return nil
	}
	return &admit.Wait{Why: admit.Reason(at.Kind.Resources.Key), For: seatWait,
		Hold: func(waiting context.Context) (admit.Place, bool) { return nil, use(at.AwaitSeat(waiting)) }}
}

func commitMerge(s capability.Seat, answer merge.Answer) (capability.Entry, error) {
	text, err := json.Marshal(outcome{Format: outcomeFormat, MergedInto: answer.Into, MergedTicket: answer.IntoTicket})
	if err != nil {
		return capability.Entry{}, err
	}
	if failed := s.Commit(text); failed != nil {
		return capability.Entry{}, errors.New(failed.Text)
	}
	return capability.Entry{Found: capability.Done, Outcome: text}, nil
}

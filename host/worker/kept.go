package worker

import (
	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/kept"
)

// keepEnds stores the ends that senders can wait for, before their settlements.
func (q *queue) keepEnds(batch []settlement) {
	var ends []kept.End
	for i := range batch {
		s := &batch[i]
		if s.reported && s.Verdict != drivers.Requeue {
			ends = s.d.attempt.appendEnd(ends)
		}
	}
	if ends != nil {
		q.kept.Keep(ends)
	}
}

// appendEnd adds the end of the attempt's message, unless no sender can wait for it or it was added before.
func (a *attempt) appendEnd(ends []kept.End) []kept.End {
	r, waited := kept.RefOf(a.q.name, a.d.Delivery)
	if !waited || a.q.kept == nil || a.endKept {
		return ends
	}
	end := kept.End{Ref: r, Row: a.row(a.settlementWord())}
	if a.outcome != abi.Success.String() { // a failed run may have written half of a result
		end.Row.Result = nil
	}
	if a.mergedInto != "" {
		end.Into = &kept.Ref{Job: r.Job, ID: a.mergedInto, Ticket: a.mergedTicket}
		isCopy := a.mergedTicket == r.Ticket || (a.mergedTicket == "" && r.Unique() && a.mergedInto == r.ID)
		if isCopy { // it must not replace its original's end
			return ends
		}
	}
	a.endKept = true
	return append(ends, end)
}

// releaseEnd lets this host answer with the kept end of the attempt's message.
func (a *attempt) releaseEnd() {
	if a.endKept {
		r, _ := kept.RefOf(a.q.name, a.d.Delivery)
		a.q.kept.Settled(r)
	}
}

func ticketOf(d *drivers.Delivery) string {
	ticket, _ := d.Headers.Get(abi.HeaderTicket)
	return ticket
}

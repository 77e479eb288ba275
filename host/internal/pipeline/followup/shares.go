package followup

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// A handler that sends messages to itself could fill a broker, starting from one message. So the setting send_total bounds
// the tree of all messages that follow from one message.
//
// Each follow-up message carries its share in the header Guesthand-Follow-Ups: the number of messages that may follow from it
// without asking the store. That number is a part of what remained of its parent's share. The shape of a tree is not known
// beforehand, so a run that needs more than its share draws the rest from the tree's counter in the store.
//
// Messages that are sent at once, or by a run that has not succeeded, stay sent when their parent runs again. The parent cannot
// note that, because its host may die. So run n has only 1/n of the share, and such messages must leave 1/(n+1) for later runs.

// inheritance is what the follow-up messages of one run get from their parent.
type inheritance struct {
	place tree.Place
	share shareFunc // nil if the handler has no bound
}

// shareFunc returns the share of one follow-up message.
type shareFunc func(*engine.Send) int

// Place returns a message's place in its tree. A message that follows from no other message begins a tree.
func Place(a *stage.Attempt) tree.Place {
	if p, ok := tree.PlaceOf(a.Headers); ok {
		return p
	}
	ticket, _ := a.Headers.Get(abi.HeaderTicket)
	cohortID, _ := a.Headers.Get(abi.HeaderCohort)
	member, _ := a.Headers.Get(abi.HeaderCohortMember)
	closes, _ := a.Headers.Get(abi.HeaderCohortEnd)
	arrived := ""
	if cmp.Or(ticket, member, closes) == "" { // these headers identify the send, and stay the same in copies and replays
		arrived = arrival(a.Delivery)
	}
	return tree.Place{Mark: tree.Name(a.Queue.Name, a.Delivery.Job, a.ID, ticket, cohortID, member, closes, arrived)}
}

// arrival returns a message's time and position at the broker, which distinguish it from other messages with the same id.
func arrival(d *drivers.Delivery) string {
	if d.Order.Series == "" {
		return strconv.FormatInt(d.EnqueuedAt.UnixNano(), 10)
	}
	return fmt.Sprint(d.EnqueuedAt.UnixMilli(), d.Order)
}

// account is what a run has left of its message's share.
type account struct {
	share int
	later int // the part of share that the next run of the message begins with
	place tree.Place
	sent  int // how many messages the run has paid for
}

// accountOf returns the account of a run whose handler has a bound.
func accountOf(a *stage.Attempt) *account {
	if known := stage.Find[account](a.Notes); known != nil {
		return known
	}
	total := a.Handler.SendTotal
	acc := stage.Note[account](&a.Notes)
	acc.share = total
	if _, ok := a.Headers.Get(abi.HeaderFollowUps); ok {
		acc.share = min(total, a.Headers.Count(abi.HeaderFollowUps))
	}
	run := a.Carry.Attempt()
	acc.later = acc.share / (run + 1)
	acc.share /= run
	if a.Repeated { // the discarded run of a canary has had this attempt's part
		acc.share = acc.later
	}
	acc.place = Place(a).Within(total)
	return acc
}

// spare returns how much of its share the run may give away.
func (acc *account) spare() int { return acc.share - acc.later }

// spend counts n messages against the bound of their tree. It returns an error if they exceed the bound. infix is that of their ids.
func (acc *account) spend(a *stage.Attempt, counters *tree.Counters, infix string, n int) error {
	paid := min(n, acc.spare())
	place := acc.place.After(paid)
	if paid < n {
		run := tree.Name(place.Mark, a.ID, infix, strconv.Itoa(n))
		room, err := counters.Draw(context.Background(), place, run, n-paid)
		if err != nil {
			a.Queue.Warn("trees", "could not count follow-up messages in the store; this host counts them by itself", logkey.Error, err)
		}
		if room < n-paid {
			remedy := fmt.Sprintf("send_total = 0 in [handlers.%s] lifts the bound", a.Job)
			if a.Handler.Plan != "" {
				remedy = "the bound is send_total, which plan " + a.Handler.Plan + " limits"
			}
			return fmt.Errorf("%d messages, but only %d more may follow from this one; %s", n, paid+room, remedy)
		}
	}
	acc.place = place
	acc.share -= paid
	acc.sent += n
	return nil
}

// unbounded returns the inheritance from a handler that has no bound.
func unbounded(a *stage.Attempt) inheritance {
	return inheritance{place: tree.Place{Mark: Place(a).Mark}}
}

// pay pays for the messages that leave after a run, and divides all that is left among them.
func pay(a *stage.Attempt, counters *tree.Counters, sends []engine.Send) (inheritance, error) {
	if a.Handler.SendTotal == 0 {
		return unbounded(a), nil
	}
	acc := accountOf(a)
	if stage.Succeeded(a.Result.End) {
		acc.later = 0
	}
	if err := acc.spend(a, counters, Infix(a), len(sends)); err != nil {
		return inheritance{}, err
	}
	return inheritance{acc.place, divideWithClosing(a, sends, acc.spare())}, nil
}

// payForBatch pays for n messages that leave during a run. The run may send any number of further messages, so a batch gets at
// most a quarter of what is left, and later batches get ever smaller parts.
func payForBatch(a *stage.Attempt, counters *tree.Counters, infix string, n int) (inheritance, error) {
	if a.Handler.SendTotal == 0 {
		return unbounded(a), nil
	}
	acc := accountOf(a)
	if err := acc.spend(a, counters, infix, n); err != nil {
		return inheritance{}, err
	}
	each := min(acc.share/(4*acc.sent), acc.spare()/n)
	acc.share -= n * each
	return inheritance{acc.place, func(*engine.Send) int { return each }}, nil
}

// divideWithClosing is divide, except that the closing messages of cohorts get half of the remainder if they are for other
// jobs. The next part of a workflow usually starts from a closing message.
func divideWithClosing(a *stage.Attempt, sends []engine.Send, remainder int) shareFunc {
	closes := func(s *engine.Send) bool { return cohort.Opens(s.Message.Headers) && !sameJob(a, s) }
	closing := count(sends, closes)
	if closing == 0 {
		return divide(a, sends, remainder)
	}
	half := remainder / 2
	base := divide(a, sends, remainder-half)
	return func(s *engine.Send) int {
		if closes(s) {
			return base(s) + half/closing
		}
		return base(s)
	}
}

const (
	// otherJobs says how little goes to the messages for other jobs: together they get one part in otherJobs of the remainder.
	otherJobs = 1000
	// largePage is the number of messages above which the share of a message whose handler may send stops shrinking. That
	// share would soon be zero otherwise.
	largePage = 100
)

// divide divides the remainder of a run's share among its follow-up messages. Messages for the run's own job continue its work,
// and get nearly everything. Messages for other jobs get little, and a bit more if their handler may send. If all messages are
// for the own job, or none is, they get equal shares.
func divide(a *stage.Attempt, sends []engine.Send, remainder int) shareFunc {
	n := len(sends)
	own := count(sends, func(s *engine.Send) bool { return sameJob(a, s) })
	if own == 0 || own == n {
		return func(*engine.Send) int { return remainder / n }
	}
	known := map[[2]string]bool{} // by queue and job, so that a reload does not change the answer between two calls
	isSender := func(s *engine.Send) bool {
		to := [2]string{s.Queue, s.Message.Job}
		if _, ok := known[to]; !ok {
			known[to] = !sameJob(a, s) && handlerMaySend(a.Queue.Host, s)
		}
		return known[to]
	}
	senders := count(sends, isSender)
	small := remainder / (otherJobs * n)
	medium := min(remainder/(otherJobs*min(n, largePage)), remainder/(2*n))
	large := (remainder - medium*senders - small*(n-own-senders)) / own
	return func(s *engine.Send) int {
		switch {
		case sameJob(a, s):
			return large
		case isSender(s):
			return medium
		}
		return small
	}
}

func count(sends []engine.Send, is func(*engine.Send) bool) (n int) {
	for i := range sends {
		if is(&sends[i]) {
			n++
		}
	}
	return n
}

// sameJob reports whether a follow-up message is for the job of its parent.
func sameJob(a *stage.Attempt, s *engine.Send) bool {
	return s.Message.Job == a.Job || s.Message.Job == a.Delivery.Job
}

// handlerMaySend reports whether this host has a handler for a follow-up message, and that handler may send further messages.
func handlerMaySend(h *stage.Host, s *engine.Send) bool {
	queue := h.Config().Queues[s.Queue]
	p, _ := h.Plugins.Acquire(queue.Route(s.Message.Job))
	if p == nil {
		return false
	}
	defer p.Release()
	return len(p.Handler().Send) > 0
}

package worker

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/tree"
	"github.com/guesthand/guesthand/host/logkey"
)

// A handler that sends messages to itself could fill a broker from one message. So each follow-up message carries how
// many more may follow from it for free, in Guesthand-Follow-Ups: its share of what its parent had left. The shape of
// a tree is not known beforehand, so a run that needs more than its share draws the rest from its tree's counter.

// lineage is what the messages of a run inherit.
type lineage struct {
	place tree.Place
	share func(*engine.Send) int // nil without a bound
}

// place returns the message's place in its tree. A message that follows from no other begins a tree.
func (a *attempt) place() tree.Place {
	d := a.d
	if p, follows := tree.PlaceOf(d.Headers); follows {
		return p
	}
	ticket, _ := d.Headers.Get(abi.HeaderTicket)
	in, _ := d.Headers.Get(abi.HeaderCohort)
	member, _ := d.Headers.Get(abi.HeaderCohortMember)
	ended, _ := d.Headers.Get(abi.HeaderCohortEnd)
	arrival := ""
	if cmp.Or(ticket, member, ended) == "" { // otherwise the copies and replays of the message have the same mark
		arrival = d.arrival()
	}
	return tree.Place{Mark: tree.Name(a.q.name, d.Job, d.ID, ticket, in, member, ended, arrival)}
}

// arrival returns the message's time and order at the broker, which distinguish it from other messages with its id.
func (d *delivery) arrival() string {
	if d.Order.Series == "" {
		return strconv.FormatInt(d.EnqueuedAt.UnixNano(), 10)
	}
	return fmt.Sprint(d.EnqueuedAt.UnixMilli(), d.Order)
}

// mark returns engine.Input.Mark. Only a handler that sends needs one. A run that repeats one of a released host has none, so
// that its cohorts get the same ids.
func (a *attempt) mark(h *config.Handler) string {
	if len(h.Send) == 0 || a.openedByReleased() {
		return ""
	}
	return a.place().Mark
}

// lineage pays for the messages of a run. If their tree has no room for them, it returns how the run ends.
func (a *attempt) lineage() (lineage, *abi.End) {
	total, n := a.plugin.Handler().SendTotal, len(a.result.Sends)
	p := a.place()
	if total == 0 {
		return lineage{place: tree.Place{Mark: p.Mark}}, nil
	}
	p = p.Within(total)
	share := total
	if _, ok := a.d.Headers.Get(abi.HeaderFollowUps); ok {
		share = min(total, a.d.Headers.Count(abi.HeaderFollowUps))
	}
	p = p.After(min(n, share))
	if n <= share {
		return lineage{p, a.sharesWithClosing(share)}, nil
	}
	run := tree.Name(p.Mark, a.d.ID, a.idPrefix(), strconv.Itoa(n))
	left, err := a.q.counters.Draw(context.Background(), p, run, n-share)
	if err != nil {
		a.q.worker.once.warn(a.q.log, "trees", "could not count follow-up messages in the store; this host counts them by itself",
			logkey.Error, err)
	}
	if left < n-share {
		return lineage{}, &abi.End{Cause: abi.Limit, Text: sendFailed + fmt.Sprintf(
			"%d messages, but only %d more may follow from this one; send_total = 0 in [handlers.%s] lifts the bound", n, share+left, a.job)}
	}
	return lineage{p, func(*engine.Send) int { return 0 }}, nil
}

// otherJobs is the part of the remainder that goes to messages of other jobs: one in so many.
const otherJobs = 1000

// largePage is the number of messages above which a job that may send gets no smaller share. It would soon get none.
const largePage = 100

// shares returns how much of the remainder each message of this run gets. Messages of the run's own job continue its
// work and get nearly all of it; messages of other jobs get little. If there is only one kind, all get the same.
// sends reports whether a message's handler can send others.
func (a *attempt) shares(left int, sends func(*engine.Send) bool) func(s *engine.Send) int {
	n, own := len(a.result.Sends), 0
	for i := range a.result.Sends {
		if a.continues(&a.result.Sends[i]) {
			own++
		}
	}
	left -= n
	if own == 0 || own == n {
		return func(*engine.Send) int { return left / n }
	}
	small := left / (otherJobs * n)
	medium := min(left/(otherJobs*min(n, largePage)), left/(2*n))
	senders := 0
	maySend := map[[2]string]bool{} // by queue and job; a reload must not change the answer
	for i := range a.result.Sends {
		s := &a.result.Sends[i]
		to := [2]string{s.Queue, s.Message.Job}
		if _, known := maySend[to]; !known {
			maySend[to] = !a.continues(s) && sends(s)
		}
		if maySend[to] {
			senders++
		}
	}
	large := (left - medium*senders - small*(n-own-senders)) / own
	return func(s *engine.Send) int {
		switch {
		case a.continues(s):
			return large
		case maySend[[2]string{s.Queue, s.Message.Job}]:
			return medium
		}
		return small
	}
}

// maySend reports whether this host has a handler for a message that can send others.
func (a *attempt) maySend(s *engine.Send) bool {
	w := a.q.worker
	queue := w.Config().Queues[s.Queue]
	p, _ := w.Plugins.Acquire(queue.Route(s.Message.Job))
	if p == nil {
		return false
	}
	defer p.Release()
	return len(p.Handler().Send) > 0
}

func (a *attempt) continues(s *engine.Send) bool {
	return s.Message.Job == a.job || s.Message.Job == a.d.Job
}

// sharesWithClosing is shares, but closing messages of other jobs get half of the remainder. The next stage of the work starts there.
func (a *attempt) sharesWithClosing(left int) func(*engine.Send) int {
	closes := func(s *engine.Send) bool { return cohort.Opens(s.Message.Headers) && !a.continues(s) }
	closing := 0
	for i := range a.result.Sends {
		if closes(&a.result.Sends[i]) {
			closing++
		}
	}
	if closing == 0 {
		return a.shares(left, a.maySend)
	}
	half := (left - len(a.result.Sends)) / 2
	others := a.shares(left-half, a.maySend)
	return func(s *engine.Send) int {
		if closes(s) {
			return others(s) + half/closing
		}
		return others(s)
	}
}

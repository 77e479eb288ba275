package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// maxDescribing is how many waits that are over may ask the other hosts at once where their messages are. Further ones
// answer without that.
const maxDescribing = 8

// keepingHost is a host that keeps results for their senders.
type keepingHost interface{ Lookup() peers.Lookup }

var _ keepingHost = (*host.Host)(nil)

// ownRefs returns the messages that r can name for the caller. So the messages of other jobs with the id do not exist for it.
// A Ref cannot have a prefix, so the caller must check the job of a message that it finds by a Ref without a job.
func (c caller) ownRefs(r resultstore.Ref) (refs []resultstore.Ref) {
	if !c.Limited() {
		return []resultstore.Ref{r}
	}
	for _, place := range c.Places {
		queue, job, _ := strings.Cut(place, "/")
		own := r
		own.Queue = queue
		if r.Job == "" {
			own.Job, _ = jobOrPrefix(job)
		}
		if api.PlaceHas(queue, job, r.Queue, r.Job) && (own.Job == "" || c.Owns(own.Job)) {
			refs = append(refs, own)
		}
	}
	return refs
}

// keptFate answers a question about a message whose result is kept. With a wait, it follows a merged message.
func (s *Server) keptFate(ctx context.Context, l peers.Lookup, q question, m *resultstore.Label) (f Fate, err error) {
	f = Fate{ID: q.ID, Ticket: m.Ticket, State: "unknown", Runs: []ledger.Row{}, Dead: []drivers.DeadLetter{}}
	var end *resultstore.End
	if !q.waits {
		end, err = l.Ended(ctx, m)
	} else {
		asked := m.Ref
		f.TimedOut, err = s.waitFor(ctx, q.wait, func(waiting context.Context) (err error) {
			m, end, err = l.Await(waiting, m, true)
			return err
		})
		if f.TimedOut { // the time may have been too short for one look
			if last, err := l.Ended(ctx, m); err == nil && last != nil && last.Into == nil {
				end, f.TimedOut = last, false
			}
		}
		if m.Ref != asked {
			f.MergedInto = m.ID
		}
	}
	if only := callerIn(ctx).Scope.OnlyCustomer(); only != "" && end != nil && cmp.Or(end.Row.Customer, only) != only {
		return f, nil // the job's name has belonged to another customer
	}
	switch {
	case end != nil:
		return f, s.describeEnd(ctx, l, q, m, end, &f)
	case err != nil && q.waits:
		return f, err
	case err != nil: // the hosts may still know
		f.Silent = []string{"the store: " + err.Error()}
	}
	if !m.Sent.IsZero() {
		f.State = "waiting"
	}
	if q.waits {
		select {
		case s.describing <- struct{}{}:
			defer func() { <-s.describing }()
		default:
			return f, nil
		}
	}
	return f, s.describeUnfinished(ctx, l, q, m, &f)
}

func (s *Server) describeEnd(ctx context.Context, l peers.Lookup, q question, m *resultstore.Label, end *resultstore.End, f *Fate) error {
	if end.Erased {
		if f.State, f.Reason = "unknown", peers.ReasonErased; !end.Late || q.waits { // released clients go on waiting for an unknown message
			f.State, f.Runs = stateOf(end.Row), []ledger.Row{end.Row}
		}
		return nil
	}
	if end.Lost && !q.browses {
		return fmt.Errorf("message %s has succeeded, but %w", q.ID, peers.ErrResultLost)
	}
	last := end.Row
	f.State, f.ResultLost = stateOf(last), end.Lost
	if end.Into != nil {
		f.MergedInto = end.Into.ID
	}
	last = callerIn(ctx).visibleRun(last)
	wantsDetails := q.browses && callerIn(ctx).Has(api.Read)
	if last.Attempt > 1 || end.Repeated || wantsDetails || (q.browses && !m.Unique()) { // otherwise no ledger has more to tell
		if err := s.addRuns(ctx, l, q, m, f); err != nil {
			return err
		}
		isLast := func(r ledger.Row) bool {
			return r.Final() && r.Worker == last.Worker && r.Attempt == last.Attempt && r.Started.Equal(last.Started) && r.Outcome == last.Outcome
		}
		if i := slices.IndexFunc(f.Runs, isLast); i >= 0 && wantsDetails { // a kept result lacks them
			last.Log = cmp.Or(f.Runs[i].Log, last.Log)
			last.Message = f.Runs[i].Message
			last.Links = f.Runs[i].Links
			last.Tree, last.Alias = f.Runs[i].Tree, f.Runs[i].Alias
		}
		f.Runs = slices.DeleteFunc(f.Runs, isLast)
	}
	f.Runs = slices.Insert(f.Runs, 0, last)
	if last.Settlement == ledger.DeadLettered {
		return s.addLetters(ctx, m, f)
	}
	return nil
}

func (s *Server) describeUnfinished(ctx context.Context, l peers.Lookup, q question, m *resultstore.Label, f *Fate) error {
	now, err := l.Unfinished(ctx, m)
	if err != nil {
		return err
	}
	if len(now.Items) == 0 && m.Sent.IsZero() && !q.waits {
		if now.Items, err = l.AtBroker(ctx, m); err != nil {
			return err
		}
	}
	if err := s.addRuns(ctx, l, q, m, f); err != nil {
		return err
	}
	switch {
	case len(now.Items) > 0:
		f.Now = &now.Items[0]
	case m.Unique() && len(f.Runs) > 0 && f.Runs[0].Settlement == ledger.Acked && f.Runs[0].Outcome != ledger.Merged:
		// It has just ended, or its host kept no result.
		f.State, f.TimedOut = stateOf(f.Runs[0]), false
		return nil
	case len(f.Silent) == 0 && isGone(ctx, l, m, f.Runs):
		return s.describeGone(ctx, l, q, m, f)
	case !m.Sent.IsZero():
		asSent, err := l.AsSent(m, f.Runs)
		if err != nil {
			return err
		}
		f.Now = &asSent
	default:
		return nil
	}
	if f.State = "waiting"; f.Now.Why == worker.WhyRunning {
		f.State = "running"
	}
	return nil
}

// isGone reports whether a message that was certainly sent is at no broker and no host.
func isGone(ctx context.Context, l peers.Lookup, m *resultstore.Label, runs []ledger.Row) bool {
	since := m.Sent
	if len(runs) > 0 && l.IsRunOf(m, runs[0]) {
		since = runs[0].Finished
	}
	return !since.IsZero() && len(l.Gone(ctx, peers.Sought{Queue: m.Queue, ID: m.ID, Since: since})) > 0
}

// describeGone first looks again for the end of the message, which may have come just now.
func (s *Server) describeGone(ctx context.Context, l peers.Lookup, q question, m *resultstore.Label, f *Fate) error {
	end, err := l.Ended(ctx, m)
	if err != nil || (end != nil && end.Into != nil && q.waits) { // the next wait follows the merge
		return err
	}
	if f.TimedOut = false; end != nil {
		f.Runs = []ledger.Row{}
		return s.describeEnd(ctx, l, q, m, end, f)
	}
	f.State, f.Reason = "unknown", peers.ReasonGone
	return nil
}

// addRuns sets the runs that the ledgers have. A person who browses also sees those of other messages with the id.
func (s *Server) addRuns(ctx context.Context, l peers.Lookup, q question, m *resultstore.Label, f *Fate) error {
	runs, err := s.view.AllRuns(ctx, ledger.Filter{ID: m.ID, Queue: m.Queue, Limit: api.MaxPage})
	if err != nil && !errors.Is(err, host.ErrNoLedger) {
		return err
	}
	f.Silent, f.Missing = union(f.Silent, runs.Silent), runs.Missing
	f.Runs = keep(runs.Items, func(r ledger.Row) bool { return l.IsRunOf(m, r) })
	if q.browses && q.Job == "" {
		f.Runs = append(f.Runs, keep(runs.Items, func(r ledger.Row) bool { return !l.IsRunOf(m, r) })...)
	}
	return nil
}

func (s *Server) addLetters(ctx context.Context, m *resultstore.Label, f *Fate) error {
	letters, err := s.letters(ctx, m.Queue, m.ID)
	f.Dead = callerIn(ctx).visibleLetters(m.Queue, keep(letters, func(l drivers.DeadLetter) bool {
		ticket, _ := l.Headers.Get(abi.HeaderTicket)
		return ticket == m.Ticket
	}))
	return err
}

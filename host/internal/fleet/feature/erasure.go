package feature

import (
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Erasure selects what a customer had at some time. The stores add what they find, also for the stores after them.
type Erasure struct {
	Customer string
	At       time.Time
	// Limit is that of the token which has asked for it.
	Limit api.Caller
	// Own is true if that is the customer's own token. Any other also erases what the earlier lives of the name have left.
	Own bool
	// DryRun only counts. Again is true if a restore has brought back what the erasure had deleted.
	DryRun, Again bool

	// Learnt is when this host has learnt of the erasure. Until then it may have run erased messages, so its runs count until then.
	Learnt time.Time
	// Missed is true if the host was running, but has learnt of it late.
	Missed bool
	// Workers has the processes of this host whose runs were erased, and Late is true if one of these runs ended after At.
	Workers map[string]bool
	Late    bool
	// Dropped has the jobs and ids of erased messages that have no result.
	Dropped map[[2]string]bool

	Found     Counts
	Schedules int
	// Notes say what stays, or is deleted only later.
	Notes []string
}

// Counts is how much a customer has.
type Counts struct{ Values, Waiting, Dead, Results, Runs, History int }

// Note adds to Notes, unless they have the text.
func (e *Erasure) Note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(e.Notes, text) {
		e.Notes = append(e.Notes, text)
	}
}

// Names returns the customers that the erasure means.
func (e *Erasure) Names() []string {
	if !e.Own {
		return []string{e.Customer, ownership.Former(e.Customer)}
	}
	return []string{e.Customer}
}

// Has reports whether a customer is one of Names.
func (e *Erasure) Has(customer string) bool {
	name, _ := ownership.CutFormer(customer)
	return customer == e.Customer || (!e.Own && name == e.Customer)
}

// Until returns until when the runs of this host are meant.
func (e *Erasure) Until() time.Time {
	return time.UnixMilli(max(e.At.UnixMilli(), e.Learnt.UnixMilli()+1))
}

// reaches reports whether the erasure means something that has the time t. What lies in the future of an erasure that is under way is
// from before the clock was set back.
func (e *Erasure) reaches(t, until time.Time) bool {
	underWay := !e.Again && e.Learnt.Sub(e.At).Abs() <= clock.Tolerance
	return !t.After(until) || (underWay && clock.InFuture(t, time.Now()))
}

// HasRun reports whether the erasure means a run. own is true if the run is on this host's disk.
func (e *Erasure) HasRun(r *ledger.Row, own bool) bool {
	until := e.At
	if own || e.Workers[r.Worker] {
		until = e.Until()
	}
	return e.Has(r.Customer) && e.reaches(r.Finished, until) && e.Limit.Covers(r.Queue, r.Job)
}

// HasMessage reports whether the erasure means a message.
func (e *Erasure) HasMessage(q *stage.Queue, d *drivers.Delivery) bool {
	return e.reaches(tree.FirstSent(d), e.At) && e.Limit.Covers(q.Name, q.Config().Route(d.Job)) && e.Has(q.Customer(d))
}

package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/logkey"
)

// Follow-up messages that open or join a cohort are sent by that cohort. They go before the others, because it may refuse them.

// Cohorts returns the store that has the cohorts of a queue, or nil.
func (o outbox) Cohorts(queue string) *cohort.Store { return o[queue].cohorts }

// addInOrder adds a message for a cohort to the last parcel, or to a new one. Members keep their order over all queues.
func addInOrder(parcels []parcel, queue string, m drivers.Message) []parcel {
	if n := len(parcels); n == 0 || !parcels[n-1].forCohort || parcels[n-1].to != queue {
		parcels = append(parcels, parcel{to: queue, forCohort: true})
	}
	last := &parcels[len(parcels)-1]
	last.ms = append(last.ms, m)
	return parcels
}

// eachOrder calls f for all that the run asks of cohorts, until it fails.
func (a *attempt) eachOrder(ctx context.Context, parcels []parcel, f func(*cohort.Store, context.Context, *cohort.Order) error) error {
	var ms []*cohort.Message
	for _, p := range parcels {
		if !p.forCohort {
			continue
		}
		for _, m := range p.ms {
			ms = append(ms, cohort.To(p.to, m))
		}
	}
	if ms == nil {
		return nil
	}
	from := cohort.Sender{Key: string(a.key()), Queue: a.q.name, Headers: a.d.Headers, MayRepeatReleased: cohort.MayRepeatReleased(a.d.Delivery)}
	if !a.commits { // to an inbox, two members with one id and payload are the same message
		place, _ := a.d.Headers.Get(abi.HeaderCohortMember)
		from.Key += place
		from.Mark = a.place().Mark
	}
	if a.result.KeepSends && !succeeded(a.result.End) {
		from.Key += a.idPrefix()
		from.Failed = true
	}
	orders, err := cohort.Orders(from, ms)
	if err != nil {
		return err
	}
	for _, o := range orders {
		store := a.q.worker.outbox.Cohorts(o.Queue)
		if store == nil {
			return cohort.NoStore(o.Queue)
		}
		if err := f(store, ctx, o); err != nil {
			return err
		}
	}
	return nil
}

// releasedTime is how long a run waits to learn whether it repeats one of a released host. Most handlers open no cohorts, so a
// store that is away must not hold them up.
const releasedTime = 2 * time.Second

// openedByReleased reports whether a released host has opened cohorts in a run that this one repeats.
func (a *attempt) openedByReleased() bool {
	if !cohort.MayRepeatReleased(a.d.Delivery) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), releasedTime)
	defer cancel()
	asked := map[*cohort.Store]bool{nil: true}
	for _, to := range a.q.worker.outbox {
		if asked[to.cohorts] {
			continue
		}
		asked[to.cohorts] = true
		opened, err := to.cohorts.OpenedByReleased(ctx, a.q.name, a.job, a.d.Delivery)
		if err != nil {
			a.q.worker.once.warn(a.q.log, "released cohort", "could not read whether an older host has opened a cohort for a message; "+
				"its run may open a second one", logkey.ID, a.d.ID, logkey.Error, err)
		}
		if opened {
			return true
		}
	}
	return false
}

// carryOrders opens cohorts and adds members.
func (a *attempt) carryOrders(ctx context.Context, parcels []parcel) error {
	var opened []string
	err := a.eachOrder(ctx, parcels, func(s *cohort.Store, ctx context.Context, o *cohort.Order) error {
		opened = append(opened, o.Opens()...)
		return s.Carry(ctx, o)
	})
	if err != nil || opened == nil || a.q.worker.OnCohorts == nil {
		return err
	}
	return a.q.worker.OnCohorts(ctx, a.q.name, a.d.Delivery, opened)
}

// refusedByCohort returns how the run ends if a cohort would not take its messages. That is asked first, so that nothing is
// committed or sent. Any other error is left to the sending, which tries again.
func (a *attempt) refusedByCohort(parcels []parcel) *abi.End {
	if n := len(parcels); n == 0 || !parcels[n-1].forCohort {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), countTime)
	defer cancel()
	if err := a.eachOrder(ctx, parcels, (*cohort.Store).Check); cohort.Refused(err) {
		return &abi.End{Cause: abi.Limit, Text: fmt.Sprintf("%s%v; no message of this run was sent", sendFailed, err)}
	}
	return nil
}

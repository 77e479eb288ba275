package customers

import (
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

func (c *Customers) callerOf(l limit) api.Caller {
	return api.Caller{Places: l.Places, Scope: ownership.Scope{Plans: l.Plans}, OwnerOf: c.shipper().Owners.Of}
}

// reachOf returns the jobs that an erasure covers, also if another customer has their names now.
func (c *Customers) reachOf(m mark) api.Caller {
	by := c.callerOf(m.limit)
	by.OwnerOf = func(job string) ownership.Owner {
		if m.follows(job) {
			return ownership.Owner{Plan: m.Plans[0]}
		}
		return c.site.Owners(job)
	}
	return by
}

// means reports whether a message of the mark's customer is within its limit, and was sent before it.
func (c *Customers) means(m mark, q *stage.Queue, d *drivers.Delivery) bool {
	return m.reaches(tree.FirstSent(d)) && c.reachOf(m).Covers(q.Name, q.Config().Route(d.Job))
}

// Erased implements stage.Past.Erased. For a message that is younger than all erasures, it only compares two times.
func (c *Customers) Erased(q *stage.Queue, d *drivers.Delivery) bool {
	now := c.list.now.Load()
	if len(now.Erased) == 0 || tree.FirstSent(d).UnixMilli() > now.Erased[len(now.Erased)-1].At {
		return false
	}
	customer := q.Customer(d)
	name, former := ownership.CutFormer(customer)
	return slices.ContainsFunc(now.erased[customer], func(m mark) bool { return c.means(m, q, d) }) ||
		(former && slices.ContainsFunc(now.erased[name], func(m mark) bool { return !m.bySelf() && c.means(m, q, d) }))
}

// ErasedAfter implements shipping.Customers.
func (c *Customers) ErasedAfter(job, customer string, t time.Time, inAllQueues bool) bool {
	return slices.ContainsFunc(c.list.now.Load().erased[customer], func(m mark) bool {
		places := api.Caller{Places: m.Places}
		left := func(queue string) bool { return !places.Covers(queue, job) }
		return m.time().After(t) && m.reaches(t) && places.Names(job) && (len(m.Plans) == 0 || m.follows(job)) &&
			!(inAllQueues && slices.ContainsFunc(c.queuesOf(job), left))
	})
}

// LastErasure implements stage.Past.LastErasure.
func (c *Customers) LastErasure() time.Time {
	if erased := c.list.now.Load().Erased; len(erased) > 0 {
		return erased[len(erased)-1].latest()
	}
	return time.Time{}
}

// listChanged stops the erased messages that this host holds.
func (c *Customers) listChanged(now *known, fromDisk bool) {
	if len(now.Erased) > 0 {
		w := c.site.Host.Worker()
		for name, q := range w.StageQueues() {
			w.CancelIf(name, func(d *drivers.Delivery) bool { return c.Erased(q, d) })
		}
	}
	if !fromDisk { // the store may have later erasures, so the host hands nothing over yet
		c.local.learn(now.Erased, c.erasureOf)
		chans.Ring(c.widen)
	}
}

// stage ends erased messages as cancelled ones, whatever their runs have done. So they leave no follow-up message, no retry and no
// dead letter. The worker and the results ask stage.Queue.Erased before they keep anything.
func (c *Customers) stage() stage.Stage {
	return stage.Stage{Place: stage.First, Arrive: c.arrive, EarlyRule: c.pauseRule,
		AfterRun: func(a *stage.Attempt) {
			if c.Erased(a.Queue, a.Delivery) && a.End().Cause != abi.LeaseLost {
				a.Fail(stage.Cancelled(""))
			}
		},
		Persist: func(a *stage.Attempt) *stage.End {
			if !c.Erased(a.Queue, a.Delivery) || a.Decision().Verdict == 0 || a.Decision().Verdict == drivers.Ack {
				return nil
			}
			return new(stage.Cancelled(""))
		},
		Settled: func(a *stage.Attempt) {
			if c.Erased(a.Queue, a.Delivery) && (!a.Result.Started.IsZero() || a.End().Cause != abi.Cancelled) {
				c.local.overtaken.Store(true)
			}
		}}
}

func (c *Customers) arrive(_ context.Context, a *stage.Attempt) *stage.Answer {
	if c.Erased(a.Queue, a.Delivery) {
		return stage.EndAs(stage.Cancelled(""))
	}
	return nil
}

func (c *Customers) pauseRule(_ context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
	if len(c.list.now.Load().Paused) == 0 {
		return nil, nil
	}
	cause := pauseCause{c, a.Customer(), a.Queue.Name, a.Job}
	if cause.Lifted() {
		return nil, nil
	}
	return nil, &admit.Wait{Why: admit.CustomerPaused, Cause: cause, Until: time.Now().Add(admit.PauseCheck), Paced: true}
}

// pauseCause is the admit.Cause of a paused customer's messages.
type pauseCause struct {
	c                    *Customers
	customer, queue, job string
}

func (p pauseCause) Lifted() bool {
	return !p.c.Paused(p.customer, p.c.site.Owners(p.job).Plan, p.queue, p.job)
}

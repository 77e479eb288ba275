package limit

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
)

// A budget allows so much processor time in each period. Periods begin at multiples of their length in Unix time. A run is
// charged after its end, so a group can overdraw its budget. The following periods then have that much less.
//
// All of that is one number, the mark: a time that moves through a period as its budget is used up. A group is over its
// budget while the mark is beyond the current period. The group's entry is the mark plus one period, which is when the entry
// stops to matter, as with a rate.

const (
	// budgetFresh is the longest time for which a host relies on what it has read of a budget.
	budgetFresh = time.Second
	// A host writes its charges when they have reached one part in chargeShare of the budget, and at the latest after chargeDelay.
	chargeShare = 100
	chargeDelay = 5 * time.Second
	// maxDebt is how far beyond the current period an overdrawn budget can make messages wait.
	maxDebt = 31 * 24 * time.Hour
)

// ErrUnknown is for a caller that cannot wait until the bucket answers. See Group.Unknown.
var ErrUnknown = errors.New("the store does not say how much of a budget is spent")

// periodOf returns the beginning of the budget's period that contains a time. Both are in Unix ns.
func (l Limit) periodOf(t int64) int64 { return t - t%int64(l.Per) }

// charge is processor time that was used in the period which begins at the given Unix ns.
type charge struct {
	period int64
	cpu    time.Duration
}

// advance returns a budget's mark after some charges.
func (l Limit) advance(mark int64, charges []charge) int64 {
	for _, c := range charges {
		used := float64(max(0, mark-c.period)) + float64(c.cpu)*float64(l.Per)/float64(l.CPU)
		mark = max(mark, c.period+int64(min(used, float64(l.Per+maxDebt))))
	}
	return mark
}

// account is what this host knows about the budget of one group.
type account struct {
	name  string
	limit Limit

	mark    int64     // as last seen in the bucket
	asked   time.Time // when the last request ended
	failed  bool      // that request got no answer
	unsent  []charge
	since   time.Time     // of the oldest charge in unsent
	sending []charge      // the charges of the request in flight
	asking  chan struct{} // closed when that request has ended; nil if there is none
}

// mustWrite reports whether the other hosts should learn of the account's charges now.
func (a *account) mustWrite(now time.Time) bool {
	if len(a.unsent) == 0 || (a.failed && now.Sub(a.asked) < longestPause) {
		return false
	}
	return len(a.unsent) > 1 || a.unsent[0].cpu >= a.limit.CPU/chargeShare || now.Sub(a.since) >= chargeDelay
}

// account returns the account of a group. The caller holds the lock.
func (l *Limiter) account(name string, budget Limit) *account {
	a := l.accounts[name]
	if a == nil {
		a = &account{name: name, limit: budget}
		l.accounts[name] = a
		chans.Ring(l.charged)
	}
	return a
}

// accountName includes the amount, because a mark only says which part of that amount is used.
func accountName(job string, budget Limit, value string) string {
	return drivers.Shorten(budget.holder(job) + " " + budget.CPU.String() + " " + budget.Name() + "=" + value)
}

// Charge counts processor time against the budgets among a job's limits. It does not wait for the bucket. Time that belongs to
// no message has a nil d, and counts only against the budgets without a key.
func (l *Limiter) Charge(job string, limits []Limit, d *drivers.Delivery, cpu time.Duration) {
	for _, budget := range limits {
		switch {
		case !budget.isBudget():
		case budget.Key == "":
			l.charge(accountName(job, budget, ""), budget, cpu)
		case d != nil:
			l.charge(accountName(job, budget, budget.Key.Of(d.Headers, d.Payload)), budget, cpu)
		}
	}
}

func (l *Limiter) charge(name string, budget Limit, cpu time.Duration) {
	now := time.Now()
	period := budget.periodOf(now.UnixNano())
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(name, budget)
	if len(a.unsent) == 0 {
		a.since = now
	}
	if last := len(a.unsent) - 1; last >= 0 && a.unsent[last].period == period {
		a.unsent[last].cpu += cpu
	} else {
		a.unsent = append(a.unsent, charge{period, cpu})
	}
}

// OverBudget returns until when a message must wait for the budgets among its job's limits, and the group that it must wait for
// longest. The time is zero if the message may run. If the bucket does not answer, the message must wait for a moment.
func (l *Limiter) OverBudget(ctx context.Context, job string, limits []Limit, d *drivers.Delivery) (g Group, until time.Time) {
	for _, budget := range limits {
		if !budget.isBudget() {
			continue
		}
		name := accountName(job, budget, budget.Key.Of(d.Headers, d.Payload))
		if opens, unknown := l.opens(ctx, name, budget); opens.After(until) {
			g = Group{Name: name, Limit: budget, Unknown: unknown}
			until = opens
		}
	}
	return g, until
}

// opens returns when a group has some of its budget again, or the zero time if it has some now.
func (l *Limiter) opens(ctx context.Context, name string, budget Limit) (at time.Time, unknown bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.account(name, budget)
	if time.Since(a.asked) >= min(budgetFresh, budget.Per/10) {
		l.exchange(ctx, a, false)
	}
	now := time.Now()
	period := budget.periodOf(budget.advance(budget.advance(a.mark, a.sending), a.unsent))
	switch {
	case period > now.UnixNano():
		return time.Unix(0, period), false
	case a.failed || a.asked.IsZero():
		return now.Add(longestPause), true
	}
	return time.Time{}, false
}

// exchange reads an account's mark, and if write is true, adds this host's charges to it. If a request is in flight, exchange
// only waits for that. The caller holds the lock, which is released meanwhile.
func (l *Limiter) exchange(ctx context.Context, a *account, write bool) {
	if answered := a.asking; answered != nil {
		l.mu.Unlock()
		defer l.mu.Lock()
		select {
		case <-answered:
		case <-ctx.Done():
		}
		return
	}
	a.asking = make(chan struct{})
	if write {
		a.sending = a.unsent
		a.unsent = nil
	}
	l.mu.Unlock()
	asking, cancel := context.WithTimeout(ctx, askTime)
	began := l.questions.Begin()
	mark, err := l.addCharges(asking, a.name, a.limit, a.sending)
	l.questions.Done(began, err)
	cancel()
	l.mu.Lock()
	if err == nil {
		a.mark = mark
	} else {
		a.unsent = append(a.sending, a.unsent...)
	}
	a.sending = nil
	a.failed = err != nil
	a.asked = time.Now()
	close(a.asking)
	a.asking = nil
	if ctx.Err() == nil {
		l.warn(err)
	}
}

// addCharges adds charges to the entry of a group, and returns the new mark.
func (l *Limiter) addCharges(ctx context.Context, name string, budget Limit, charges []charge) (mark int64, err error) {
	for range maxTries {
		text, err := l.get(ctx, name)
		if err != nil {
			return 0, err
		}
		mark = budget.advance(max(0, dueOf(text)-int64(budget.Per)), charges)
		expires := mark + int64(budget.Per)
		life := time.Until(time.Unix(0, expires))
		if len(charges) == 0 || life <= 0 {
			return mark, nil
		}
		if done, err := l.change(ctx, name, text, strconv.AppendInt(nil, expires, 10), life+time.Second); done || err != nil {
			return mark, err
		}
	}
	return 0, errBusy
}

// runBudgets writes this host's charges until ctx ends, and then the last ones.
func (l *Limiter) runBudgets(ctx context.Context) {
	for ctx.Err() == nil {
		var tick <-chan time.Time
		if l.forgetAccounts() {
			tick = time.After(lookEvery)
		}
		for waiting := true; waiting; {
			select {
			case <-l.charged:
				waiting = tick != nil
			case <-tick:
				waiting = false
			case <-ctx.Done():
				waiting = false
			}
		}
		// A request that is cancelled may have been carried out, and its charges would then be written twice.
		l.writeCharges(ctx, context.WithoutCancel(ctx), (*account).mustWrite)
	}
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTime)
	defer cancel()
	l.writeCharges(ending, ending, func(a *account, _ time.Time) bool { return len(a.unsent) > 0 })
}

// forgetAccounts forgets the accounts in which nothing happens, and reports whether any are left.
func (l *Limiter) forgetAccounts() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.accounts, func(_ string, a *account) bool {
		return a.asking == nil && len(a.unsent) == 0 && time.Since(a.asked) > budgetFresh
	})
	return len(l.accounts) > 0
}

// writeCharges writes the accounts that are due, several at a time. It begins no request after ctx has ended.
func (l *Limiter) writeCharges(ctx, requests context.Context, due func(*account, time.Time) bool) {
	now := time.Now()
	l.mu.Lock()
	accounts := slices.DeleteFunc(slices.Collect(maps.Values(l.accounts)), func(a *account) bool { return !due(a, now) })
	l.mu.Unlock()
	var writing sync.WaitGroup
	defer writing.Wait()
	free := make(chan struct{}, min(max(minReturning, len(accounts)/minReturning), maxReturning))
	for _, a := range accounts {
		free <- struct{}{}
		if ctx.Err() != nil {
			return
		}
		writing.Go(func() {
			l.mu.Lock()
			l.exchange(requests, a, true)
			l.mu.Unlock()
			<-free
		})
	}
}

package deadquota

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// This file bounds the bytes of each customer's dead letters in one queue.

const (
	// timesWaiting is how many times its bound on waiting bytes a customer may have in dead letters, unless its plan has dead.
	timesWaiting = 4
	// listRest is how many times its own length passes after a reading of all letters, before a small doubt causes the next.
	listRest = 20
)

// shares is the part of a room that knows the customers' own bounds. Only look uses the fields above mu.
type shares struct {
	site  *feature.Site
	queue string
	// waiting returns the bound of a plan on waiting bytes.
	waiting func(plan string) int64
	// upgrade is from when on letters count for a default bound. While it is zero, none does. The store was last asked for it at asked.
	upgrade, asked time.Time

	// began is when the current look has begun to read all letters, or zero.
	began time.Time
	// The last such reading has found these accounts at least half full, and has missed some letters that the broker counts.
	near     map[account]bool
	unlisted int64
	rests    time.Time // until when that reading is trusted

	mu   sync.Mutex
	lost map[origin]*loss
}

// account is what has a bound: all handlers that a customer has in one plan.
type account struct{ customer, plan string }

// origin is the handler of a letter, with the owner that it had when the letter was read.
type origin struct {
	job, customer string
	since         int64
}

// charge says whom a letter counts for.
type charge struct {
	origin unique.Handle[origin]
	own    bool  // the letter belongs to the handler's owner
	died   int64 // in Unix milliseconds
}

// loss is the letters that a handler has lost lately to its customer's bound.
type loss struct {
	plan        string
	bound       int64
	letters     int
	first, last time.Time
}

func (sh *shares) originOf(job string) (o origin, plan string) {
	owner := sh.site.Owners(job)
	return origin{job, owner.Customer, owner.Since.UnixMilli()}, owner.Plan
}

func (sh *shares) chargeOf(l drivers.DeadLetter) charge {
	c := sh.site.Config()
	q := c.Queues[sh.queue]
	o, _ := sh.originOf(q.Route(l.Job))
	own := o.customer != "" && sh.site.Owners.Of(o.job, l.Enqueued) != "" && sh.site.Owners.Letter(c, &q, l) == o.customer
	return charge{unique.Make(o), own, l.Died.UnixMilli()}
}

// bound returns the bytes that a plan allows, and whether the plan itself says so.
func (sh *shares) bound(plan string) (bytes int64, explicit bool) {
	p, known := sh.site.Config().Plans[plan]
	switch {
	case !known: // other hosts may have the plan already, with a large bound
		return unbounded, false
	case p.Customer.Dead > 0:
		return p.Customer.Dead, true
	}
	return timesWaiting * sh.waiting(plan), false
}

// roomy reports whether no customer can be near its bound, even if all letters are its own.
func (sh *shares) roomy(s state) bool {
	c := sh.site.Config()
	if s.letters.used == 0 {
		return true
	}
	if !s.sized || c.Brokers[c.Queues[sh.queue].Broker].Kind.Volatile { // the memory broker counts only payloads
		return false
	}
	smallest := int64(unbounded)
	for plan := range c.Plans {
		bound, _ := sh.bound(plan)
		smallest = min(smallest, bound)
	}
	return s.bytes.used+s.letters.used*letterBytes <= smallest/2
}

// holding is what an account has in a list.
type holding struct {
	account
	used, bound int64
	explicit    bool
}

// holdings is what a list says about the accounts.
type holdings struct {
	byAccount map[account]*holding
	byOrigin  map[unique.Handle[origin]]*holding
	upgrade   time.Time
	// outdated is true if a handler has got another owner since its letters were read.
	outdated bool
}

// sum adds up a list. Plans and bounds are those of now, because a customer can move.
func (sh *shares) sum(letters []letter) holdings {
	all := holdings{byAccount: map[account]*holding{}, byOrigin: map[unique.Handle[origin]]*holding{}, upgrade: sh.upgrade}
	for _, l := range letters {
		if all.byOrigin[l.origin] == nil {
			now, plan := sh.originOf(l.origin.Value().job)
			all.outdated = all.outdated || now != l.origin.Value()
			a := account{now.customer, plan}
			if all.byAccount[a] == nil {
				bound, explicit := sh.bound(plan)
				all.byAccount[a] = &holding{account: a, bound: bound, explicit: explicit}
			}
			all.byOrigin[l.origin] = all.byAccount[a]
		}
		if h := all.of(l); h != nil {
			h.used += l.bytes
		}
	}
	return all
}

// of returns the holding for which a letter counts, or nil. A letter from before the upgrade does not even count for a default
// bound, or it would leave no room for new ones.
func (all holdings) of(l letter) *holding {
	h := all.byOrigin[l.origin]
	recent := !all.upgrade.IsZero() && l.died >= all.upgrade.UnixMilli()
	if l.own && (h.explicit || recent) {
		return h
	}
	return nil
}

// over returns the accounts that are beyond their bounds.
func (all holdings) over() (some []account) {
	for a, h := range all.byAccount {
		if h.used > h.bound {
			some = append(some, a)
		}
	}
	return some
}

// take reports whether a letter must go, and counts it if so. The caller offers the oldest letters first.
func (all holdings) take(l letter) bool {
	h := all.of(l)
	if h == nil || h.used <= h.bound {
		return false
	}
	h.used -= l.bytes
	return true
}

// trust notes what a reading of all letters has found.
func (sh *shares) trust(all holdings, unlisted int64) {
	sh.near = map[account]bool{}
	for a, h := range all.byAccount {
		if h.used > h.bound/2 {
			sh.near[a] = true
		}
	}
	sh.unlisted = max(0, unlisted)
	sh.rests = time.Now().Add(listRest * time.Since(sh.began))
	sh.began = time.Time{}
}

// doubts reports whether a list that differs from the broker's count must be read again. Letters that were replayed or dropped would
// make a customer lose others too early, and letters that the broker has shown late would not count.
func (sh *shares) doubts(over []account) bool {
	return !time.Now().Before(sh.rests) || slices.ContainsFunc(over, func(a account) bool { return !sh.near[a] })
}

func (sh *shares) noteLoss(o origin, h *holding) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	l := sh.lost[o]
	if l == nil || l.ended() {
		maps.DeleteFunc(sh.lost, func(_ origin, l *loss) bool { return l.ended() })
		l = &loss{first: time.Now()}
		sh.lost[o] = l
	}
	l.letters++
	l.plan, l.bound, l.last = h.plan, h.bound, time.Now()
}

func (l *loss) ended() bool { return time.Since(l.last) >= fill.Lasts }

// problems has one for each handler, so that its customer's token sees it.
func (sh *shares) problems() (all []problems.Problem) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for o, l := range sh.lost {
		if l.ended() {
			continue
		}
		p := problems.New(problems.Full, sh.queue, o.job, fmt.Sprintf("the customer %s has reached %s of dead letters, so its oldest are "+
			"dropped before their time; replay or drop some; its bound is dead under [plans.%s.customer]",
			o.customer, config.FormatSize(uint64(l.bound)), l.plan), l.first)
		p.Owner, p.Severity = o.customer, problems.Ticket
		p.Count, p.Last, p.Past = l.letters, l.last.UTC(), true
		all = append(all, p)
	}
	return all
}

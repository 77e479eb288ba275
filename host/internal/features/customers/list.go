package customers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// listKind is the list of paused and erased customers. It has room for 4,000.
var listKind = sharedlist.Kind[list]{Name: "paused and erased customers", Key: "customers", Merge: func(l *list, own list, until time.Time) {
	l.Paused = sharedlist.Entries(l.Paused, own.Paused, until, mark.time)
	l.Erased = sharedlist.Entries(l.Erased, own.Erased, until, mark.time)
}}

// A full list forgets its oldest erasures, but none that is younger than minLife.
const minLife = 30 * 24 * time.Hour

// limit is that of the token which has paused or erased a customer. Only the messages within it are meant.
type limit struct {
	Places []string `json:"places,omitempty"`
	Plans  []string `json:"plans,omitempty"`
	// Own is true for the customer's own token, which must not end the pause of a token for all customers.
	Own bool `json:"own,omitempty"`
}

func limitOf(c api.Caller) limit { return limit{c.Places, c.Scope.Plans, c.Scope.OnlyCustomer() != ""} }

// includes reports whether a token with this limit may replace or end a mark with the other one.
func (l limit) includes(other limit) bool {
	within := func(all, some []string) bool {
		return len(all) == 0 || (len(some) > 0 && !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) }))
	}
	return within(l.Places, other.Places) && within(l.Plans, other.Plans) && (!l.Own || other.Own)
}

// narrow is true for a token of one customer or team. It is false for the operator's token, and for that of a backend.
func (l limit) narrow() bool { return l.Own || (len(l.Places) > 0 && len(l.Plans) == 0) }

func (l limit) equals(other limit) bool { return l.includes(other) && other.includes(l) }

// mark is a pause or an erasure.
type mark struct {
	Customer string `json:"customer"`
	At       int64  `json:"at"` // in Unix milliseconds
	limit
	// Token is the name of that token, if it is limited.
	Token string `json:"token,omitempty"`
	// Team is true if that token has no key customer, and so deploys for this customer, which has the token's name.
	Team bool `json:"team,omitempty"`
	// Handlers has a handlerMark for each job that a token with plans has reached. The mark holds for these in any later plan.
	Handlers []string `json:"handlers,omitempty"`
	// Imported is true for an erasure that a single host has carried out. The cluster's hosts have run none of its messages.
	Imported bool `json:"imported,omitempty"`

	// learnt is when this process has first read an erasure. atStart is true if that was in its first reading of the store.
	learnt  time.Time
	atStart bool
}

func (m mark) time() time.Time { return time.UnixMilli(m.At).UTC() }

// latest returns the time of an erasure, or an earlier one if that is from a fast clock. Later erasures inherit such a time.
func (m mark) latest() time.Time { return clock.Latest(m.time(), m.learnt) }

// reaches reports whether an erasure means what has happened at a time. If this process has found an erasure from a fast clock at its
// start, it cannot tell when that was. The erasure has deleted the messages that it could list, so the others run.
func (m mark) reaches(t time.Time) bool {
	if t.After(m.time()) {
		return false
	}
	latest := m.latest()
	return latest.Equal(m.time()) || clock.InFuture(t, time.Now()) || (!m.atStart && !t.After(latest))
}

// maxFollowed bounds mark.Handlers, because a customer must not be able to outgrow the list.
const maxFollowed = 100

// handlerMark is short, because it only tells the jobs of one customer apart.
func handlerMark(job string) string { return record.Key(job)[:8] }

func (m mark) follows(job string) bool {
	return len(m.Handlers) > 0 && slices.Contains(m.Handlers, handlerMark(job))
}

// markOf returns a mark of a caller, for now.
func markOf(customer string, by api.Caller) mark {
	return mark{Customer: customer, At: time.Now().UnixMilli(), limit: limitOf(by), Token: by.Scope.Token,
		Team: by.Scope.Token == customer && by.Scope.Customer == ""}
}

type list struct {
	Paused []mark `json:"paused,omitempty"`
	// Erased is in the order of its times, which all differ. So one time says how far a host has come.
	Erased []mark `json:"erased,omitempty"`
}

// entries counts the marks, and the handlers in them.
func (l *list) entries() int {
	n := len(l.Paused) + len(l.Erased)
	for _, m := range slices.Concat(l.Paused, l.Erased) {
		n += len(m.Handlers)
	}
	return n
}

// fit makes room for a list that has grown. A narrow token may fill only half of it.
func (l *list) fit(by limit) error {
	room := sharedlist.MaxBytes
	if by.narrow() {
		room /= 2
	}
	for {
		text, err := json.Marshal(l)
		switch {
		case err != nil || len(text) <= room:
			return err
		case room < sharedlist.MaxBytes || len(l.Erased) == 0 || time.Since(l.Erased[0].time()) < minLife:
			return fmt.Errorf("too many customers are paused, or were erased within 30 days; resume some, or try again later: %w",
				drivers.ErrQuota)
		}
		for over := len(text) - room; over > 0 && len(l.Erased) > 0 && time.Since(l.Erased[0].time()) >= minLife; l.Erased = l.Erased[1:] {
			over -= len(text) / len(l.Erased) // about the size of one
		}
	}
}

// known is a list as a host has read it. It does not change.
type known struct {
	list
	paused, erased map[string][]mark // by customer
	fromStore      bool              // false until the store has answered
}

// next returns what a host knows after it has read a list.
func (k *known) next(read list, fromDisk bool) *known {
	before := map[int64]mark{}
	for _, m := range k.Erased {
		before[m.At] = m
	}
	read.Erased = slices.Clone(read.Erased)
	for i, m := range read.Erased {
		old, ok := before[m.At]
		if !ok {
			old = mark{learnt: time.Now(), atStart: !k.fromStore}
		}
		read.Erased[i].learnt, read.Erased[i].atStart = old.learnt, old.atStart
	}
	return &known{read, byCustomer(read.Paused), byCustomer(read.Erased), !fromDisk}
}

func byCustomer(marks []mark) map[string][]mark {
	all := map[string][]mark{}
	for _, m := range marks {
		all[m.Customer] = append(all[m.Customer], m)
	}
	return all
}

// sharedList is a host's copy of the list.
type sharedList struct {
	site   *feature.Site
	broker string                 // "" if no broker can keep the list for all queues
	stored *sharedlist.List[list] // nil in that case
	now    atomic.Pointer[known]
}

// newSharedList calls changed after the first reading, and after each change.
func newSharedList(s *feature.Site, changed func(now *known, fromDisk bool)) *sharedList {
	l := &sharedList{site: s, broker: s.CommonBroker()}
	l.now.Store(&known{})
	if l.broker == "" {
		return l
	}
	l.stored = sharedlist.Open(s.Lists, sharedlist.Options[list]{Kind: listKind, Broker: l.broker, Changed: func(read list, fromDisk bool) {
		l.now.Store(l.now.Load().next(read, fromDisk))
		changed(l.now.Load(), fromDisk)
	}})
	l.stored.Gauge = s.Stores.Add(fill.Store{Name: "customers", Place: l.broker, Measure: l.stored.Size})
	return l
}

// refresh reads the list if it has changed.
func (l *sharedList) refresh(ctx context.Context) error {
	if l.stored == nil {
		return nil
	}
	return l.stored.Refresh(ctx)
}

// change edits the list in the store, and applies it here. edit may be called several times.
func (l *sharedList) change(ctx context.Context, by limit, edit func(*list)) error {
	err := l.stored.Change(ctx, func(next *list) error {
		before := next.entries()
		if edit(next); next.entries() <= before { // a resume or a repeated erasure always has room
			return nil
		}
		return next.fit(by)
	})
	if err != nil {
		return fmt.Errorf("change the list of paused and erased customers: %w", err)
	}
	return nil
}

// checkHosts refuses a change that not all hosts would follow.
func (l *sharedList) checkHosts(ctx context.Context, older feature.Older) error {
	if l.broker == "" {
		return fmt.Errorf("no broker keeps the list of paused and erased customers for all queues; name one under [store]: %w",
			drivers.ErrUnsupported)
	}
	err := older.Check(ctx, l.site, l.broker)
	if errors.As(err, new(*feature.OlderError)) {
		return api.WithStatus(http.StatusConflict, err)
	}
	return err
}

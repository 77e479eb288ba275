package ownership

import (
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// Life is the time in which a name stands for one customer. The first deploy after an erasure begins the next one. It is zero for the
// first customer of a name.
type Life struct {
	// After is the time of that erasure. It identifies the life, because hosts that deploy at the same time agree on it.
	After time.Time `json:"after"`
	Began time.Time `json:"began"`

	learnt time.Time // see Learn
}

// Lives returns the present life of a customer's name. If it is nil, every name has its first customer.
type Lives func(customer string) Life

// Of calls lives, unless that is nil.
func (lives Lives) Of(customer string) Life {
	if lives == nil || customer == "" {
		return Life{}
	}
	return lives(customer)
}

// CameAfter reports whether the name has stood for an earlier customer at a time, which is zero if it is not known.
func (l Life) CameAfter(t time.Time) bool { return !t.IsZero() && clock.Precedes(t, l.Began, l.learnt) }

// ID is "" for the first life. The IDs of later lives sort after those of earlier ones.
func (l Life) ID() string {
	if l.After.IsZero() {
		return ""
	}
	return l.After.UTC().Format("2006-01-02T15:04:05.000Z")
}

// Pool names the customer in the groups of its limits, so that each life has its own budgets.
func (o Owner) Pool() string {
	if o.Life.After.IsZero() {
		return o.Customer
	}
	return o.Customer + ":" + strconv.FormatInt(o.Life.After.UnixMilli(), 36)
}

// formerSuffix cannot be part of the name of a customer with handlers.
const formerSuffix = " (erased)"

// Former returns the customer to whom the messages of a name's earlier lives belong. So no filter for the name selects them.
func Former(customer string) string { return customer + formerSuffix }

// CutFormer returns the name from which Former has made a customer, and reports whether it has.
func CutFormer(customer string) (name string, found bool) {
	return strings.CutSuffix(customer, formerSuffix)
}

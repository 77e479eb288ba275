package customers

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// Not every broker can delete an idempotency key. So after an erasure, and after a job's name has gone to another customer, the keys get
// that time as a suffix. It stays, because a key that lost it would no longer meet its repeats.

// RenewKeys is RenewKey for messages that belong to the caller.
func (c *Customers) RenewKeys(queue string, ms []drivers.Message) []drivers.Message {
	if !c.mayRenew() {
		return ms
	}
	ms = slices.Clone(ms)
	for i := range ms {
		c.RenewKey(queue, &ms[i])
	}
	return ms
}

func (c *Customers) mayRenew() bool {
	return len(c.list.now.Load().Erased) > 0 || len(c.site.Config().Plans) > 0
}

// RenewKey implements stage.Past.RenewKey.
func (c *Customers) RenewKey(queue string, m *drivers.Message) {
	if !c.mayRenew() {
		return
	}
	inHeader, _ := m.Headers.Get(abi.HeaderKey)
	key := cmp.Or(m.Key, inHeader)
	if key == "" || len(key) > drivers.MaxName { // the queue refuses a longer one
		return
	}
	settings := c.site.Config()
	q, since := settings.Queues[queue], int64(0)
	job := q.Route(m.Job)
	if taken := c.site.Owners(job).Since; !taken.IsZero() {
		since = taken.UnixMilli()
	}
	if erased := c.list.now.Load().erased; len(erased) > 0 {
		customer := c.site.Finder().Message(settings, &q, &drivers.Delivery{Job: m.Job, Headers: m.Headers, Payload: m.Payload})
		since = max(since, c.site.Lives.Of(customer).Began.UnixMilli())
		for _, e := range erased[customer] {
			// The job's plan must not matter, or a move would change the keys.
			if (api.Caller{Places: e.Places}).Covers(queue, job) && (len(e.Plans) == 0 || e.follows(job) || len(e.Handlers) == maxFollowed) {
				since = max(since, e.At)
			}
		}
	}
	if since > 0 {
		m.Key = drivers.Shorten(key + "@" + strconv.FormatInt(since, 36))
	}
}

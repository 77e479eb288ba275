package quota

import (
	"fmt"
	"maps"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// stopLasts is how long a customer stays a problem after its last refusal. It is longer than the delay of a message that is put back.
const stopLasts = 3 * time.Minute

// stop says when a customer's sends were refused, or its runs had to wait.
type stop struct {
	plan        string
	first, last time.Time
}

// noteStop is called with the lock held.
func (q *Quota) noteStop(customer, plan string) {
	now := time.Now()
	s := q.stopped[customer]
	if s == nil || now.Sub(s.last) > stopLasts {
		s = &stop{first: now}
		q.stopped[customer] = s
	}
	s.plan, s.last = plan, now
}

// problems lists the customers that were stopped lately, and still have no room.
func (q *Quota) problems(map[string]error) (all []problems.Problem) {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.stopped, func(_ string, s *stop) bool { return time.Since(s.last) > stopLasts })
	for customer, s := range q.stopped {
		if bound := q.Bound(s.plan); q.waiting(customer) >= bound {
			p := problems.New(problems.Full, "", "", fmt.Sprintf("the customer %s has over %s of unfinished messages, so its "+
				"sends are refused and its runs that send wait; cancel some, or raise waiting under [plans.%s.customer]",
				customer, config.FormatSize(uint64(bound)), s.plan), s.first)
			p.Owner = customer
			all = append(all, p)
		}
	}
	return all
}

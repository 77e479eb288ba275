package customers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// The pause of a limited token covers what the token reached then, in whichever plan that is now, and what the token has reached since.

// allHandlers takes the place of more than maxFollowed handlers in a pause.
const allHandlers = "*"

// Paused reports whether a pause of a customer covers a job of a queue. The job need not be deployed yet.
func (c *Customers) Paused(customer, plan, queue, job string) bool {
	return slices.ContainsFunc(c.list.now.Load().paused[customer], func(m mark) bool {
		return api.Caller{Places: m.Places}.Covers(queue, job) && (len(m.Plans) == 0 || slices.Contains(m.Plans, plan) ||
			(plan != "" && (m.follows(job) || slices.Contains(m.Handlers, allHandlers))))
	})
}

// PausedAnywhere implements shipping.Customers.
func (c *Customers) PausedAnywhere(customer, plan, job string) bool {
	return slices.ContainsFunc(c.queuesOf(job), func(queue string) bool { return c.Paused(customer, plan, queue, job) })
}

// queuesOf returns the queues in which a handler can run.
func (c *Customers) queuesOf(job string) (queues []string) {
	for name, q := range c.site.Config().Queues {
		if jobs := q.Handlers(); jobs == nil || slices.Contains(jobs, job) {
			queues = append(queues, name)
		}
	}
	return queues
}

// Changed is the answer to a pause or a resume, which is stored in any case.
type Changed struct {
	Customer string `json:"customer"`
	// Silent names the hosts that have not confirmed it. They learn of it from the store.
	Silent []string `json:"silent,omitempty"`
}

// setPause pauses or resumes the customer's messages within the caller's limit, on all hosts.
func (c *Customers) setPause(ctx context.Context, customer string, by api.Caller, pause bool) (Changed, error) {
	if pause || c.list.broker == "" {
		if err := c.list.checkHosts(ctx, older); err != nil {
			return Changed{}, err
		}
	}
	if pause && len(by.Scope.Plans) > 0 { // another host may just have deployed a handler
		if err := c.shipper().Sync(ctx); err != nil {
			return Changed{}, err
		}
	}
	m := markOf(customer, by)
	err := c.list.change(ctx, m.limit, func(l *list) {
		if pause {
			l.Paused = c.withPause(l.Paused, m)
		} else {
			l.Paused = withoutPauses(l.Paused, m)
		}
	})
	if err != nil {
		return Changed{}, err
	}
	others, err := ask.Gather[progress](ctx, c.site.Peers, question{&inquiry{}})
	if err == nil && !pause && c.list.now.Load().paused[customer] != nil {
		err = fmt.Errorf("%w: %s stays paused, because a token with other rights than %s has paused it too", api.ErrForbidden, customer, by.Name)
	}
	return Changed{customer, others.Silent}, err
}

// withPause adds a pause, with the handlers that it reaches. A pause that is repeated keeps its time.
func (c *Customers) withPause(marks []mark, m mark) []mark {
	i := slices.IndexFunc(marks, func(old mark) bool { // older hosts name no token
		return old.Customer == m.Customer && cmp.Or(old.Token, m.Token) == m.Token && old.equals(m.limit)
	})
	if i < 0 {
		i, marks = len(marks), append(marks, m)
	}
	if marks[i].Token = m.Token; len(m.Plans) == 0 {
		return marks
	}
	followed := slices.Clone(marks[i].Handlers)
	for _, j := range c.jobsOf(m.Customer, m.limit) {
		if !j.Removed {
			followed = append(followed, handlerMark(j.Job))
		}
	}
	slices.Sort(followed)
	if followed = slices.Compact(followed); len(followed) > maxFollowed || slices.Contains(followed, allHandlers) {
		followed = []string{allHandlers}
	}
	marks[i].Handlers = followed
	return marks
}

// withoutPauses removes the pauses that the token of m may end: those within its limit, and its own.
func withoutPauses(marks []mark, m mark) []mark {
	return slices.DeleteFunc(marks, func(old mark) bool {
		return (old.Customer == m.Customer && m.includes(old.limit)) || m.ofSameToken(old)
	})
}

// ofSameToken is false if the name of a backend's token has gone to a customer's.
func (m mark) ofSameToken(other mark) bool {
	return m.Customer == other.Customer && m.Token != "" && m.Token == other.Token && (!m.Own || other.Own)
}

// outgrown returns a further pause for each token that reaches more now than its pauses cover.
func outgrown(marks []mark, tokens map[string]config.Token) (more []mark) {
	for _, own := range byCustomer(marks) {
		for _, m := range own {
			t, exists := tokens[m.Token]
			only := ownership.Scope{Customer: t.Customer}.OnlyCustomer()
			m.limit, m.Handlers = limit{t.Queues, t.Plans, m.Own}, nil
			covered := func(other mark) bool { return other.Token == m.Token && other.includes(m.limit) }
			if exists && (only == "" || only == m.Customer) && !slices.ContainsFunc(own, covered) {
				own, more = append(own, m), append(more, m)
			}
		}
	}
	return more
}

// widenPauses stores what outgrown finds, because other hosts may not know the tokens.
func (c *Customers) widenPauses(ctx context.Context) error {
	tokens := c.site.Config().Admin.Tokens
	more := outgrown(c.list.now.Load().Paused, tokens)
	if len(more) == 0 {
		return nil
	}
	err := c.list.change(ctx, limit{}, func(l *list) {
		for _, m := range outgrown(l.Paused, tokens) {
			l.Paused = c.withPause(l.Paused, m)
		}
	})
	if err != nil {
		return fmt.Errorf("extend the pauses of token %s to its new limit: %w", more[0].Token, err)
	}
	c.site.Peers.Ask(ctx, question{&inquiry{}}) // a silent host reads the list by itself
	return nil
}

// followTokens calls widenPauses after each change of the list, and repeats it after a failure.
func (c *Customers) followTokens(ctx context.Context) {
	for {
		select {
		case <-c.widen:
		case <-ctx.Done():
			return
		}
		for failed := false; ; failed = true {
			err := c.widenPauses(ctx)
			if err != nil && !failed && ctx.Err() == nil {
				c.site.Log.Warn("could not extend the pauses of customers, trying again", logkey.Error, err)
			}
			if err == nil || !clock.Sleep(ctx, sharedlist.ReadEvery) {
				break
			}
		}
	}
}

// pausedSince returns the time of a customer's first pause.
func pausedSince(marks []mark) time.Time {
	return slices.MinFunc(marks, func(a, b mark) int { return a.time().Compare(b.time()) }).time()
}

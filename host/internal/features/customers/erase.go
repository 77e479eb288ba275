package customers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

const (
	// hostsTime is how long an erasure waits for hosts that answer, but have not finished their part.
	hostsTime = 10 * time.Minute
	// removalsAtOnce is how many handlers wait for their last runs at the same time.
	removalsAtOnce = 8
	// markLead is how far a mark lies ahead. So it also covers the messages that runs send until their hosts have read it.
	markLead = 250 * time.Millisecond
	// maxLead is how long an erasure waits for the clock of another host, whose mark it must follow.
	maxLead = 2 * time.Minute
	// sweepDelay is the least time between a mark and the deletion of what the hosts share.
	sweepDelay = time.Second
)

// Counts is how much a customer has.
type Counts struct {
	Values  int `json:"values"`
	Waiting int `json:"waiting"` // also delayed messages
	Dead    int `json:"dead"`
	Results int `json:"results"`
	// Runs are those in the ledgers of the hosts, with their logs. History has many of the same runs.
	Runs    int `json:"runs"`
	History int `json:"history"`
}

// Erased is the answer to an erasure.
type Erased struct {
	Customer string   `json:"customer"`
	Handlers []string `json:"handlers"`
	// Notes say what stays, or is deleted only later.
	Notes []string `json:"notes,omitempty"`
	// Silent names the hosts that have not answered. They erase their part when they read the store again.
	Silent []string `json:"silent,omitempty"`
}

// Holdings is what an erasure would delete now.
type Holdings struct {
	Erased
	Secrets   int `json:"secrets"`
	Schedules int `json:"schedules"`
	Counts
}

// jobsOf returns the jobs of a customer that a token with a limit may remove, with the removed ones.
func (c *Customers) jobsOf(customer string, l limit) []shipping.OwnedJob {
	return deploys.JobsOf(c.site, customer, c.callerOf(l))
}

// handlersOf returns all jobs of a customer that have a handler.
func (c *Customers) handlersOf(customer string) []shipping.OwnedJob {
	return slices.DeleteFunc(c.jobsOf(customer, limit{}), func(j shipping.OwnedJob) bool { return j.Removed })
}

// survey begins an answer with the handlers that a customer has now.
func (c *Customers) survey(ctx context.Context, customer string, l limit) (h Holdings, err error) {
	h.Erased = Erased{Customer: customer, Handlers: []string{}}
	if err := errors.Join(c.list.checkHosts(ctx, older), c.shipper().Sync(ctx)); err != nil {
		return h, err
	}
	for _, j := range c.jobsOf(customer, l) {
		if !j.Removed {
			h.Handlers = append(h.Handlers, j.Job)
			h.Secrets += len(j.Secrets)
		}
	}
	if len(l.Places) > 0 {
		h.Notes = []string{"the token is limited, so what the customer has in other jobs stays; a token without a limit erases that too"}
		if n := len(c.handlersOf(customer)) - len(h.Handlers); n > 0 {
			h.Notes = append(h.Notes, fmt.Sprintf("the token does not reach %d of the customer's handlers, which stay", n))
		}
	} else {
		h.Notes = unnamedCopies(c.site.Config())
	}
	return h, nil
}

// unnamedCopies describes the messages that the hosts make of a customer's messages, and that do not name that customer.
func unnamedCopies(c *config.Config) (notes []string) {
	if c.Events != "" {
		notes = append(notes, fmt.Sprintf("the events in queue %s name no customer, so they stay with their ids and errors", c.Events))
	}
	to, _, named := strings.Cut(c.OnDead, "/")
	for name, q := range c.Queues {
		if c.OnDead != "" && (!named || name == to) && (len(c.Plans) == 0 || config.CustomerHeader(c, &q) == "") {
			return append(notes, fmt.Sprintf("the messages for %s name no customer, so they stay with their copies of dead letters", c.OnDead))
		}
	}
	return notes
}

// noteAway names the hosts that are gone, and may have runs on their disks. They are not in Silent, because they may never return, and
// callers repeat an erasure while a host is silent.
func (c *Customers) noteAway(ctx context.Context, e *feature.Erasure, asked []string) {
	away, err := feature.Of[history.History](c.site.Parts).Away(ctx, asked)
	if err != nil {
		c.site.Log.Warn("could not read which hosts are away", logkey.Error, err)
		e.Note("the store does not say now whether hosts are away")
	}
	if slices.Sort(away); len(away) > 0 && e.Limit.Limited() {
		e.Note("some hosts are away, and erase their part only when they return; a token without a limit gets their names")
	} else if len(away) > 0 {
		e.Note("these hosts are away, and erase their part only when they return: %s", strings.Join(away, ", "))
	}
}

// holdings counts what erase would delete.
func (c *Customers) holdings(ctx context.Context, customer string, by api.Caller) (Holdings, error) {
	h, err := c.survey(ctx, customer, limitOf(by))
	if err != nil {
		return h, err
	}
	l := limitOf(by)
	e := c.erasureOf(newErasure(customer, l))
	e.DryRun = true
	others, asked, othersErr := ask.GatherFrom[Counts](ctx, c.site.Peers, question{&inquiry{Count: customer, Places: l.Places, Plans: l.Plans}})
	own, ownErr := c.countHere(ctx, customer, l)
	err = errors.Join(othersErr, ownErr, c.eraseShared(ctx, e), c.eraseFirst(ctx, e))
	c.noteAway(ctx, e, asked)
	h.Counts, h.Schedules, h.Notes, h.Silent = Counts(e.Found), e.Schedules, append(h.Notes, e.Notes...), others.Silent
	for _, n := range append(others.Items, own) {
		h.Runs += n.Runs
		h.Results += n.Results
	}
	return h, err
}

// erase deletes all that a customer has within the caller's limit. Each step finds its work from scratch, so a second call finishes the
// work of a first one.
func (c *Customers) erase(ctx context.Context, customer string, by api.Caller) (Erased, error) {
	h, err := c.survey(ctx, customer, limitOf(by))
	if err != nil {
		return h.Erased, err
	}
	if len(h.Handlers) > 0 && !by.Has(api.Deploy) {
		return h.Erased, fmt.Errorf("%w: erasing %s removes its handlers, which needs the role deploy", api.ErrForbidden, customer)
	}
	firstErr := c.eraseFirst(ctx, c.erasureOf(newErasure(customer, limitOf(by)))) // a message after the mark would stay
	// This mark stops the runs, so that no waiting message becomes a dead letter for lack of a handler.
	m, err := c.markErased(ctx, customer, by)
	if err != nil {
		return h.Erased, err
	}
	c.site.Peers.Ask(ctx, question{&inquiry{}}) // awaitHosts asks again, and names who is silent
	var removalErr error
	if len(h.Handlers) > 0 {
		removalErr = c.removeHandlers(ctx, customer, by)
	}
	if len(h.Handlers) > 0 || time.Now().After(m.latest()) { // handlers, or runs on a slow host, may have left something after the mark
		if m, err = c.markErased(ctx, customer, by); err != nil {
			return h.Erased, err
		}
	}
	e := c.erasureOf(m)
	silent, hostsErr := c.awaitHosts(ctx, e)
	// Messages that were on their way back to a broker arrive there meanwhile. And a message that is sent after the answer must be
	// younger than the mark, although some brokers have only whole seconds.
	marked := e.At
	if time.Until(marked) > maxLead {
		marked = m.latest()
	}
	clock.Sleep(ctx, time.Until(marked.Add(sweepDelay)))
	sharedErr := c.eraseShared(ctx, e)
	c.forget(customer)
	_, forgetErr := ask.Gather[any](ctx, c.site.Peers, question{&inquiry{Forget: customer}})
	h.Notes, h.Silent = append(h.Notes, e.Notes...), silent
	if err := errors.Join(firstErr, removalErr, hostsErr, sharedErr, forgetErr); err != nil {
		if by.Limited() { // the errors name hosts, brokers and files
			c.site.Log.Warn("could not erase all of a customer", "customer", customer, logkey.Error, err)
			err = errors.New(api.HiddenReasons)
		}
		return h.Erased, fmt.Errorf("only a part of %s is erased, so repeat the erasure: %v", customer, err)
	}
	return h.Erased, nil
}

// markErased makes all hosts drop the customer's messages that are sent until the mark's time. It also ends the customer's pause.
func (c *Customers) markErased(ctx context.Context, customer string, by api.Caller) (e mark, err error) {
	err = c.list.change(ctx, limitOf(by), func(l *list) {
		e = markOf(customer, by)
		e.learnt = time.Now()
		e.At += 1 + markLead.Milliseconds()
		if n := len(l.Erased); n > 0 {
			e.At = max(e.At, l.Erased[n-1].At+1)
		}
		for _, j := range c.jobsOf(customer, e.limit) {
			if len(e.Plans) > 0 && len(e.Handlers) < maxFollowed {
				e.Handlers = append(e.Handlers, handlerMark(j.Job))
			}
		}
		l.Erased = append(slices.DeleteFunc(l.Erased, e.repeats), e)
		if !slices.ContainsFunc(c.jobsOf(customer, e.limit), func(j shipping.OwnedJob) bool { return !j.Removed }) {
			l.Paused = withoutPauses(l.Paused, e)
		}
	})
	return e, err
}

// repeats reports whether an erasure covers all of an earlier one. It does not if a job's name has left its reach in between.
func (m mark) repeats(old mark) bool {
	lost := func(handler string) bool { return len(m.Plans) > 0 && !slices.Contains(m.Handlers, handler) }
	return old.Customer == m.Customer && m.includes(old.limit) && !slices.ContainsFunc(old.Handlers, lost)
}

func (c *Customers) removeHandlers(ctx context.Context, customer string, by api.Caller) error {
	var removing errgroup.Group
	removing.SetLimit(removalsAtOnce)
	for _, j := range c.jobsOf(customer, limitOf(by)) {
		if j.Removed {
			continue
		}
		// The scope keeps the removal from a job that has got another customer meanwhile.
		own := shipping.Within(ctx, ownership.Scope{Token: by.Name, Plans: []string{j.Plan}, Customer: customer})
		removing.Go(func() error {
			_, err := c.shipper().Remove(own, j.Job, shipping.Removal{Token: by.Name, ByCustomer: limitOf(by).Own})
			return err
		})
	}
	return removing.Wait()
}

// awaitHosts waits until all hosts that answer have carried out an erasure and the earlier ones, or have failed.
func (c *Customers) awaitHosts(ctx context.Context, e *feature.Erasure) (silent []string, err error) {
	at := e.At.UnixMilli()
	ctx, cancel := context.WithTimeout(ctx, hostsTime)
	defer cancel()
	for wait := pollEvery; ; wait = min(2*wait, time.Second) {
		all, asked, err := ask.GatherFrom[progress](ctx, c.site.Peers, question{&inquiry{}})
		if err != nil {
			return nil, err
		}
		busy := ""
		for _, p := range append(all.Items, c.local.progress(c.site.Name)) {
			if p.Done < at && p.Error != "" {
				err = errors.Join(err, fmt.Errorf("host %s: %s", p.Host, p.Error))
			} else if p.Done < at {
				busy = cmp.Or(busy, p.Host)
			}
		}
		if busy == "" {
			c.noteAway(ctx, e, asked)
			return all.Silent, err
		}
		if !clock.Sleep(ctx, wait) {
			return all.Silent, fmt.Errorf("host %s is still erasing: %w", busy, ctx.Err())
		}
	}
}

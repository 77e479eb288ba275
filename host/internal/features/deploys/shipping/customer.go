package shipping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// No store has a record of a customer. This file finds its life and its plan in the records of its jobs, also of the removed ones, and
// gives both to each new handler.

// LifeOf implements ownership.Lives.
func (o *Owners) LifeOf(customer string) ownership.Life {
	found, _ := o.lives.Load(customer)
	life, _ := found.(ownership.Life)
	return life
}

// Finder returns what finds the customers of messages.
func (o *Owners) Finder() ownership.Finder { return ownership.Finder{Owners: o.Of, Lives: o.LifeOf} }

// noteLife keeps the latest life of a name, and its earliest beginning. The catalog makes one call at a time.
func (o *Owners) noteLife(owner ownership.Owner) {
	known, life := o.LifeOf(owner.Customer), owner.Life
	if life.After.After(known.After) || (life.After.Equal(known.After) && life.Began.Before(known.Began)) {
		o.lives.Store(owner.Customer, life)
	}
}

// jobsOf returns the jobs that a customer has had in one life.
func (o *Owners) jobsOf(customer string, life ownership.Life) (all []owned) {
	for _, found := range o.byJob.Range {
		if j := found.(owned); j.Customer == customer && j.Life.After.Equal(life.After) {
			all = append(all, j)
		}
	}
	return all
}

// namingOf guesses ownership.Owner.Naming for the record of an older host. By default, a customer has the name of the job or the token.
func namingOf(c *config.Config, r record.Record) ownership.Naming {
	customer := r.Owner.Customer
	token, known := c.Admin.Tokens[customer]
	byToken := slices.ContainsFunc(r.Versions, func(v record.Version) bool { return v.Token == customer })
	if token.Customer != customer && (customer == r.Job || byToken || (known && token.Customer == "")) {
		return ownership.ByDefault
	}
	return ownership.Given
}

// nextLife returns the life that a deploy for a customer joins. If the deploy begins that life, Began is zero, and After is not.
func (pk *planKeeper) nextLife(customer string) ownership.Life {
	present, erased := pk.owners.LifeOf(customer), pk.customers.Left(customer)
	outlived := func(j owned) bool { return !j.removed || j.Removed.After(erased) }
	if !erased.After(present.After) || slices.ContainsFunc(pk.owners.jobsOf(customer, present), outlived) {
		return present
	}
	return ownership.Life{After: erased}
}

// NextLife returns the life of a name that pays for drafts, and for the starts that check deploys.
func (s *Shipper) NextLife(customer string) ownership.Life { return s.planKeeper.nextLife(customer) }

// wholeMove returns the last move of a whole customer in one life, or zero.
func (pk *planKeeper) wholeMove(customer string, life ownership.Life) (last ownership.WholeMove) {
	jobs := pk.owners.jobsOf(customer, life)
	for _, j := range jobs {
		move := j.Moved.Whole
		elsewhere := func(other owned) bool { return !other.removed && other.Plan != j.Plan }
		if j.older && move.At.IsZero() && !j.Moved.At.IsZero() && !slices.ContainsFunc(jobs, elsewhere) { // that host did not tell moves apart
			move = ownership.WholeMove{Plan: j.Plan, At: j.Moved.At}
		}
		if move.At.After(last.At) {
			last = move
		}
	}
	if _, exists := pk.config().Plans[last.Plan]; !exists {
		return ownership.WholeMove{}
	}
	return last
}

// aloneKeepsMove reports whether the record of a removed handler is all that knows of its customer's move. If another customer took
// the name, the first one would be free of its plan.
func (pk *planKeeper) aloneKeepsMove(o ownership.Owner) bool {
	if !o.Exists() || pk.nextLife(o.Customer).ID() != o.Life.ID() {
		return false
	}
	move := pk.wholeMove(o.Customer, o.Life)
	knows := func(j owned) bool { return j.ID != o.ID && j.Moved.Whole.At.Equal(move.At) }
	return move.Plan != "" && !slices.ContainsFunc(pk.owners.jobsOf(o.Customer, o.Life), knows)
}

// Moved reports whether a move of the whole customer decides the plan of its next handler.
func (s *Shipper) Moved(customer string) bool {
	return s.planKeeper.wholeMove(customer, s.NextLife(customer)).Plan != ""
}

// LastMove returns the time of the last move of a whole customer, or zero.
func (s *Shipper) LastMove(customer string) time.Time {
	return s.planKeeper.wholeMove(customer, s.NextLife(customer)).At
}

// join gives a new handler what the store now says about its customer. It refuses a limited token another plan than that of a move.
func (pk *planKeeper) join(ctx context.Context, o ownership.Owner, r record.Record, scope ownership.Scope) (ownership.Owner, error) {
	if err := errors.Join(pk.store.catalog.Poll(ctx, false), pk.customers.Refresh(ctx)); err != nil {
		return o, fmt.Errorf("nothing was changed, because the store does not answer: %w", err)
	}
	now := time.Now().UTC()
	o.Life, o.Began = pk.nextLife(o.Customer), now
	if o.Pool() == r.Owner.Pool() { // the customer has had the job before
		o.Began = cmp.Or(r.Owner.Began, now)
	}
	o.Moved.Whole = pk.wholeMove(o.Customer, o.Life)
	if plan := o.Moved.Whole.Plan; scope.Limited() && plan != "" && plan != o.Plan {
		return o, fail(ownership.ErrForbidden, "the customer %s was moved to plan %s, so token %s cannot use plan %s for it; "+
			"name plan %[2]s, or first move the customer with: guesthand customers plan %[1]s %[4]s", o.Customer, plan, scope.Token, o.Plan)
	}
	if !o.Life.After.IsZero() && o.Life.Began.IsZero() {
		o.Life.Began = clock.Later(now, clock.Latest(o.Life.After, time.Now()))
	}
	if o.Life.Began.After(o.Since) { // so the handler gets no earlier message, not even on an older host
		o.Since, o.Earlier = o.Life.Began, cmp.Or(o.Earlier, o.Customer)
	}
	return o, nil
}

// Remains counts the messages that a name has got between an erasure and the next deploy.
type Remains struct {
	Waiting int `json:"waiting"`
	Dead    int `json:"dead"`
	// Incomplete is true if a broker has not listed all messages.
	Incomplete bool `json:"incomplete,omitempty"`
}

// joined follows the first deploy of a plan's handler, and adds to its answer. before is the life that the name had until then.
func (s *Shipper) joined(ctx context.Context, o ownership.Owner, before ownership.Life, scope ownership.Scope, done *Change) {
	if scope.Limited() {
		s.followMove(ctx, o, done)
	}
	// A message that is sent after the answer must be younger than the life, although some brokers have only whole seconds.
	clock.Sleep(ctx, min(time.Second, time.Until(o.Life.Began.Truncate(time.Second).Add(time.Second))))
	if !o.Life.After.After(before.After) {
		return
	}
	left := s.planKeeper.customers.Succeed(ctx, o.Customer)
	if done.Erased = &left; left.Waiting+left.Dead > 0 {
		done.warn("%s is a new customer; %d waiting messages and %d dead letters of before stay with the customer %q",
			o.Customer, left.Waiting, left.Dead, ownership.Former(o.Customer))
	}
}

// followMove moves a new handler if its customer was moved while the handler was stored. A move also reads after it has written, so
// one of the two finds the other.
func (s *Shipper) followMove(ctx context.Context, o ownership.Owner, done *Change) {
	err := s.store.catalog.Poll(ctx, false)
	if move := s.planKeeper.wholeMove(o.Customer, o.Life); err == nil && move.Plan != "" && move.Plan != o.Plan {
		if err = s.Move(ctx, OwnedJob{Job: done.Job, Owner: o}, move.Plan, move.At); err == nil {
			done.warn("the customer %s has just been moved, so the handler has plan %s", o.Customer, move.Plan)
		}
	}
	if err != nil {
		s.log.Warn("could not compare a new handler's plan with its customer's", logkey.Job, done.Job, logkey.Error, err)
		done.warn("if the customer %s was moved during this deploy, repeat the move", o.Customer)
	}
}

package shipping

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file decides who owns a job, and gives the handlers of plans their settings.

// Owners has the owner of each job of a plan that this host has read from the store. Its methods may be called concurrently.
type Owners struct {
	config func() *config.Config
	byJob  sync.Map // of owned
	lives  sync.Map // from a customer to its ownership.Life, unless that is the first
	onEnd  atomic.Pointer[func(End)]
}

type owned struct {
	ownership.Owner
	removed bool
	older   bool // an older host has written the record
}

func (o *Owners) note(r record.Record) {
	o.noteEnd(r)
	if !r.Owner.Exists() {
		o.byJob.Delete(r.Job)
		return
	}
	r.Owner = ownership.Learn(r.Owner, o.Of(r.Job), o.LifeOf(r.Owner.Customer))
	j := owned{r.Owner, r.Serving == 0, r.Owner.Naming == ""}
	if j.older {
		j.Naming = namingOf(o.config(), r)
	}
	if j.removed && j.Removed.IsZero() {
		j.Removed = r.Changed
	}
	o.byJob.Store(r.Job, j)
	o.noteLife(r.Owner)
}

// Of returns the owner of a job, which is zero if the job belongs to no plan. A removed job keeps its owner until the next deploy.
func (o *Owners) Of(job string) ownership.Owner {
	found, _ := o.byJob.Load(job)
	known, _ := found.(owned)
	return known.Owner
}

// Removed reports whether the handler of a plan's job is removed.
func (o *Owners) Removed(job string) bool {
	found, _ := o.byJob.Load(job)
	known, _ := found.(owned)
	return known.removed
}

// CustomerOf returns the customer of a job's owner, or "".
func (o *Owners) CustomerOf(job string) string { return o.Of(job).Customer }

// count returns how many handlers a customer has in a plan.
func (o *Owners) count(plan, customer string) (n int) {
	for _, found := range o.byJob.Range {
		if known := found.(owned); known.Plan == plan && known.Customer == customer && !known.removed {
			n++
		}
	}
	return n
}

// planKeeper decides who owns a job after a deploy, and keeps the job within its plan.
type planKeeper struct {
	config    func() *config.Config
	owners    *Owners
	store     *store
	contents  *contents
	files     *pluginFiles
	customers Customers
	joining   sync.Mutex // see reserve
}

// joins reports whether a deploy adds a handler to a plan that has max_handlers.
func (pk *planKeeper) joins(r record.Record, o ownership.Owner) bool {
	member := r.Serving != 0 && r.Owner.Plan == o.Plan
	return !member && pk.config().Plans[o.Plan].MaxHandlers > 0
}

// checkCount refuses a handler that would join a plan beyond max_handlers.
func (pk *planKeeper) checkCount(r record.Record, o ownership.Owner) error {
	if maximum := pk.config().Plans[o.Plan].MaxHandlers; pk.joins(r, o) && pk.owners.count(o.Plan, o.Customer) >= maximum {
		return fail(ErrRefused, "max_handlers: plan %s allows the customer %s no further handler, because it has %d; remove one first",
			o.Plan, o.Customer, maximum)
	}
	return nil
}

// reserve is checkCount, after which this host adds no other handler to such a plan until release is called. Another host can still
// do so before it has read this change.
func (pk *planKeeper) reserve(r record.Record, o ownership.Owner) (release func(), err error) {
	if !pk.joins(r, o) {
		return func() {}, nil
	}
	pk.joining.Lock()
	if err := pk.checkCount(r, o); err != nil {
		pk.joining.Unlock()
		return nil, err
	}
	return pk.joining.Unlock, nil
}

// ownerAfter returns the owner that a job has after a deploy, with the secrets that it has now.
func (pk *planKeeper) ownerAfter(ctx context.Context, u Upload, r record.Record, scope ownership.Scope) (ownership.Owner, error) {
	owned := r.Owner.Exists() && r.Serving != 0
	switch {
	case u.Plan != "" && len(scope.Plans) > 0 && !slices.Contains(scope.Plans, u.Plan):
		return ownership.Owner{}, fail(ownership.ErrForbidden, "token %s is limited to %s, so it cannot use plan %s", scope.Token, planNames(scope), u.Plan)
	case owned:
		return pk.keepOwner(u, r, scope)
	case u.Plan != "":
		return pk.newOwner(ctx, u, r, scope)
	case len(scope.Plans) > 0:
		return ownership.Owner{}, fail(ownership.ErrForbidden, "token %s is limited to %s; name the plan, as in: guesthand deploy --plan %s",
			scope.Token, planNames(scope), scope.Plans[0])
	case r.Owner.Exists() && scope.Limited():
		return ownership.Owner{}, fail(ownership.ErrForbidden, "%s was a handler of plan %s, so token %s must name a plan for it", r.Job, r.Owner.Plan, scope.Token)
	case u.Customer != "" || len(u.Secrets) > 0:
		return ownership.Owner{}, fail(drivers.ErrInvalid, "only a handler of a plan is deployed with a customer or with secrets; "+
			"name a plan, or set secrets under [handlers.%s] in config.toml", u.Job)
	}
	return ownership.Owner{}, nil
}

// keepOwner is ownerAfter for a job that belongs to a plan already.
func (pk *planKeeper) keepOwner(u Upload, r record.Record, scope ownership.Scope) (ownership.Owner, error) {
	o := InPlan(pk.config(), r.Owner, cmp.Or(u.Plan, r.Owner.Plan), time.Now())
	if o.Naming == "" { // keep what follows from the record of an older host
		o.Naming, o.Moved.Whole = namingOf(pk.config(), r), pk.wholeMove(o.Customer, o.Life)
	}
	if namingBy(u, scope) == ownership.Given {
		o.Naming = ownership.Given
	}
	switch moves := o.Plan != r.Owner.Plan; {
	case u.Customer != "" && u.Customer != o.Customer:
		return o, fail(ErrRefused, "%s belongs to another customer than %s, and so do its secrets and values; "+
			"remove the job first, or use another name", r.Job, u.Customer)
	case moves && scope.Limited():
		return o, fail(ownership.ErrForbidden, "%s belongs to plan %s, and only a token without a limit can move it alone; "+
			"guesthand customers plan moves the whole customer", r.Job, r.Owner.Plan)
	case moves && u.Canary != nil:
		return o, fail(ErrRefused, "a canary cannot move %s to another plan, because the plan holds for all its versions; "+
			"deploy without a canary", r.Job)
	}
	return o, nil
}

// maxPlanJob bounds a name that a customer chooses, because the record with that name shares a value of the store with others.
const maxPlanJob = 128

// newOwner is ownerAfter for the first deploy of a job within a plan.
func (pk *planKeeper) newOwner(ctx context.Context, u Upload, r record.Record, scope ownership.Scope) (ownership.Owner, error) {
	c := pk.config()
	_, configured := c.Handlers[u.Job]
	taken := r.Serving != 0 || configured || pk.files.has(u.Job)
	switch {
	case pk.store == nil:
		return ownership.Owner{}, fail(ErrRefused, "plans need the store, which keeps their handlers and secrets; "+
			"add handlers = true and a key under [store], and [plans.%s]", u.Plan)
	case len(u.Job) > maxPlanJob:
		return ownership.Owner{}, fail(drivers.ErrInvalid, "the name of a plan's job has at most %d bytes", maxPlanJob)
	case scope.Limited() && (taken || awaits(c, u.Job) || (config.FeatureSendsTo(c, u.Job) && scope.Customer != config.AnyCustomer)):
		return ownership.Owner{}, fail(ownership.ErrForbidden, "the job %s belongs to others; use another name", u.Job)
	case taken:
		return ownership.Owner{}, fail(ErrRefused, "%s is a job without a plan; use another name, or first remove the job, "+
			"its file, and [handlers.%[1]s] in config.toml", u.Job)
	}
	customer, err := customerOfNew(scope, u.Job, u.Customer)
	if err != nil {
		return ownership.Owner{}, err
	}
	if scope.Limited() && r.Owner.Customer != customer && pk.aloneKeepsMove(r.Owner) {
		return ownership.Owner{}, fail(ownership.ErrForbidden, "the job %s belongs to others; use another name", u.Job)
	}
	o := ownership.Owner{Plan: u.Plan, Customer: customer}
	if r.Owner.Customer == customer && r.Owner.Life.After.Equal(pk.nextLife(customer).After) { // a removal ends neither a pause nor a move
		o = InPlan(c, r.Owner, u.Plan, time.Now())
	} else if r.Owner.Exists() && r.Owner.Customer != customer {
		o.Since, o.Earlier = time.Now().UTC(), r.Owner.Customer
	}
	o.ID, o.Secrets, o.Removed = strings.ToLower(rand.Text()), nil, time.Time{}
	o.Naming = namingBy(u, scope)
	return pk.join(ctx, o, r, scope)
}

func namingBy(u Upload, scope ownership.Scope) ownership.Naming {
	if u.Customer != "" || scope.OnlyCustomer() != "" {
		return ownership.Given
	}
	return ownership.ByDefault
}

// eventJobs are the jobs that get the events about the messages of all customers.
var eventJobs = []string{events.Dead, events.Rejected, events.Stalled, events.Reloaded, events.LeaseLost, events.Cancelled}

// awaits reports whether the configuration directs messages to a job, or renames it. Its handler may just not be deployed yet.
// It leaves out the webhooks, which the operator also adds for the customers of a backend.
func awaits(c *config.Config, job string) bool {
	names := func(place string) bool { return strings.HasSuffix(place, "/"+job) }
	found := names("/"+c.OnDead) || (c.Events != "" && slices.Contains(eventJobs, job))
	for _, q := range c.Queues {
		found = found || q.Handler == job
		for name, handler := range q.Jobs {
			found = found || name == job || handler == job
		}
	}
	for _, schedule := range c.Schedules {
		found = found || schedule.Job == job
	}
	for _, h := range c.Handlers {
		found = found || slices.ContainsFunc(h.Send, names)
	}
	for _, plan := range c.Plans {
		found = found || slices.ContainsFunc(plan.Handler.Send, names)
	}
	return found
}

// sidecarInPlan returns the sidecar of a new version, and refuses a new one that asks for more than the owner's plan allows.
func (pk *planKeeper) sidecarInPlan(ctx context.Context, u Upload, r record.Record, o ownership.Owner) (sidecar []byte, err error) {
	sidecar = u.Sidecar
	if serving, ok := r.Version(r.Serving); ok && sidecar == nil {
		if sidecar, err = pk.contents.get(ctx, serving.Sidecar); err != nil {
			return nil, err
		}
	}
	if runsWith(r, sidecar) { // it may be older than a bound or a change of the plan, and its customer must still be able to ship a fix
		_, _, err = pk.config().ResolveInPlan(o.Plan, u.Job, sidecar)
	} else {
		err = config.CheckNewInPlan(pk.config(), o.Plan, u.Job, sidecar)
	}
	if err != nil {
		return nil, &refusal{job: u.Job, cause: err}
	}
	return sidecar, nil
}

// runsWith reports whether the serving version of a job, or its running canary, has exactly this sidecar.
func runsWith(r record.Record, sidecar []byte) bool {
	has := func(number int) bool {
		v, ok := r.Version(number)
		return ok && v.Sidecar == sidecarID(sidecar)
	}
	return has(r.Serving) || (r.Running() != nil && has(r.Canary.Version))
}

// ownedBy tells the plug-in directory whose share of the loads an assignment takes, and returns the assignment.
func ownedBy(o ownership.Owner, a *plugindir.Assignment) *plugindir.Assignment {
	a.DigestIsProved = true // see contents.module and uploads.spool
	a.Customer = o.Customer
	return a
}

// resolver is the type of plugindir.Assignment.Resolve.
type resolver = func(*config.Config, []byte) (config.Resolved, error)

// resolverOf returns what gives the versions of a job their settings, or nil if the job belongs to no plan. A plan may have been
// lowered since a version was deployed. That version then gets what the plan still allows.
func resolverOf(job string, o ownership.Owner) resolver {
	if !o.Exists() {
		return nil
	}
	return func(c *config.Config, sidecar []byte) (config.Resolved, error) {
		r, excess, err := c.ResolveInPlan(o.Plan, job, sidecar)
		if err != nil {
			return r, err
		}
		for _, issue := range excess {
			issue.Text += "; the handler gets only what the plan allows"
			r.Warnings = append(r.Warnings, issue)
		}
		h := &r.Handler
		h.Customer = o.Customer
		h.Limits = ownLimits(job, o, h.Limits)
		if shared := config.LimitsOfCustomer(c.Plans[o.Plan], o.Pool()); len(shared) > 0 {
			h.Limits = slices.Concat(h.Limits, shared)
		}
		if h.KV != nil {
			h.KV = new(*h.KV)
			h.KV.Bucket = o.Bucket()
		}
		h.Secrets, err = decrypt(seal.KeysOf(c), job, o)
		return r, err
	}
}

// ownLimits gives the limits of a handler groups of its own. They are named by the job, and an earlier customer may have spent their
// budgets. The owner's ID cannot tell them apart, because a customer gets a new one by removing its handler.
func ownLimits(job string, o ownership.Owner, limits []limit.Limit) []limit.Limit {
	if o.Earlier == "" {
		return limits
	}
	limits = slices.Clone(limits)
	for i := range limits {
		limits[i].Pool = fmt.Sprintf("%d:%s", o.Since.UnixMilli(), job)
	}
	return limits
}

// limitsInPlan returns the limits that a plan sets for a handler, and those for its customer.
func limitsInPlan(c *config.Config, job string, o ownership.Owner) (own, shared []limit.Limit) {
	return ownLimits(job, o, c.Plans[o.Plan].Handler.Limits), config.LimitsOfCustomer(c.Plans[o.Plan], o.Pool())
}

// terms is what the settings of a version depend on, apart from its sidecar. It is zero for a job without a plan.
type terms struct {
	owner ownership.Owner
	// edition counts the reloads that have changed the owner's plan.
	edition int
}

func (t terms) equal(other terms) bool {
	return t.edition == other.edition && t.owner.Equal(other.owner)
}

// termsOf returns the terms of a job. The caller holds mu.
func (f *following) termsOf(j *job) terms {
	return terms{j.record.Owner, f.editions[j.record.Owner.Plan]}
}

// notePlans marks the jobs whose plans a reload has changed, added or removed.
func (f *following) notePlans(now map[string]config.Plan) {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed := map[string]bool{}
	for _, plans := range []map[string]config.Plan{f.plans, now} {
		for name := range plans {
			old, next := f.plans[name], now[name]
			if !changed[name] && (!reflect.DeepEqual(old.Handler, next.Handler) || !slices.Equal(old.Customer.Limits, next.Customer.Limits)) {
				changed[name] = true
				f.editions[name]++
			}
		}
	}
	f.plans = now
	if len(changed) == 0 {
		return
	}
	for name, j := range f.all {
		if changed[j.record.Owner.Plan] {
			f.mark(name)
		}
	}
}

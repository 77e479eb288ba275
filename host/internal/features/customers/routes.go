package customers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

var valueParameters = map[string]api.Parameter{
	"key":    api.Query("string", "The key of the value; its bytes need not be UTF-8"),
	"prefix": api.Query("string", "Only keys that begin with this"),
	"queue":  api.Query("string", "The queue whose broker has the values, if no broker under [store] has all"),
}

var routes = []api.Route{
	{Pattern: "GET /v1/customers", Roles: api.Read, Reach: api.ByJob, Handle: feature.Handle(listCustomers), Operation: api.Operation{
		ID: "listCustomers", Summary: "The customers, with their handlers, waiting messages, dead letters and usage",
		Parameters: "customer job limit", Answer: Listing{}}},
	{Pattern: "GET /v1/customers/{customer}", Roles: api.Operate, Reach: api.ByJob, Handle: about(holdings), Operation: api.Operation{
		ID: "getCustomer", Summary: "What an erasure of the customer would delete", Answer: Holdings{}}},
	{Pattern: "DELETE /v1/customers/{customer}", Roles: api.Operate, Reach: api.ByJob, Handle: about(erase), Operation: api.Operation{
		ID: "eraseCustomer", Summary: "Delete all that a customer has, except its usage; handlers need the role deploy too", Answer: Erased{}}},
	{Pattern: "POST /v1/customers/{customer}/pause", Roles: api.Operate, Reach: api.ByJob, Handle: about(pausing(true)),
		Operation: api.Operation{ID: "pauseCustomer", Summary: "Let no message of a customer start", Answer: Changed{}}},
	{Pattern: "POST /v1/customers/{customer}/resume", Roles: api.Operate, Reach: api.ByJob, Handle: about(pausing(false)),
		Operation: api.Operation{ID: "resumeCustomer", Summary: "End the pause of a customer", Answer: Changed{}}},
	{Pattern: "POST /v1/customers/{customer}/replay", Roles: api.Operate, Reach: api.ByJob, Handle: about(replay), Operation: api.Operation{
		ID: "replayCustomer", Summary: "Replay the dead letters of a customer", Answer: Replayed{}}},
	{Pattern: "GET /v1/customers/{customer}/plans/{plan}", Roles: api.Deploy, Reach: api.ByJob, Handle: about(previewMove),
		Operation: api.Operation{ID: "previewPlan", Summary: "What a move of the customer to a plan would change", Answer: Moved{}, Schema: "Moved"}},
	{Pattern: "PUT /v1/customers/{customer}/plans/{plan}", Roles: api.Deploy, Reach: api.ByJob, Handle: about(move),
		Operation: api.Operation{ID: "changePlan", Summary: "Move all handlers of a customer to a plan", Answer: Moved{}, Schema: "Moved"}},

	{Pattern: "GET /v1/handlers/{job}/values", Roles: api.Details, Reach: api.ByJob, Handle: feature.Handle(listValues),
		Operation: api.Operation{ID: "listValues", Summary: "The keys of a handler's stored values", Answer: Keys{},
			Parameters: "prefix after limit queue", Own: valueParameters}},
	{Pattern: "GET /v1/handlers/{job}/value", Roles: api.Details, Reach: api.ByJob, Handle: feature.Handle(showValue),
		Operation: api.Operation{ID: "getValue", Summary: "A stored value", Answer: Value{}, Parameters: "key! queue", Own: valueParameters}},
	{Pattern: "DELETE /v1/handlers/{job}/value", Roles: api.Operate, Reach: api.ByJob, Handle: feature.Handle(deleteValue),
		Operation: api.Operation{ID: "deleteValue", Summary: "Delete a stored value", Answer: Key{}, Parameters: "key! queue",
			Own: valueParameters}},
}

// strictQuery refuses other names than the known ones. An ignored job= or dry_run= would delete more than the caller wants.
func strictQuery(r *api.Request, known ...string) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("the query cannot be read (%v): %w", err, drivers.ErrInvalid)
	}
	for _, name := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("the query has %.100q, but this route takes %s: %w", name,
				cmp.Or(strings.Join(known, ", "), "no query"), drivers.ErrInvalid)
		}
	}
	return q, nil
}

func listCustomers(c *Customers, r *api.Request) (any, error) {
	q, err := strictQuery(r, "customer", "job", "limit")
	if err != nil {
		return nil, err
	}
	maximum, err := api.Limit(q)
	if err != nil {
		return nil, api.WithStatus(http.StatusBadRequest, err)
	}
	only := cmp.Or(q.Get("customer"), r.Caller.Scope.OnlyCustomer())
	if err := allowCustomer(r.Caller, only); err != nil {
		return nil, err
	}
	all, err := c.listing(r.Context(), only, q.Get("job"), r.Caller)
	if q.Get("limit") != "" && len(all.Items) > maximum {
		all.Items, all.More = all.Items[:maximum], len(all.Items)-maximum
	}
	all.Silent = silentFor(r.Caller, all.Silent)
	return all, err
}

func allowCustomer(by api.Caller, customer string) error {
	if only := by.Scope.OnlyCustomer(); only != "" && only != customer {
		return by.Outside(fmt.Sprintf("the customer %.100q", customer))
	}
	return nil
}

// silentFor hides the names of hosts and brokers from a limited caller.
func silentFor(by api.Caller, silent []string) []string {
	if by.Limited() {
		return api.WithoutReasons(silent)
	}
	return silent
}

// changeTime is how long the answer about one customer may take.
const changeTime = time.Hour

type customerHandler func(c *Customers, r *api.Request, customer string) (any, error)

// about returns the handler of a route for one customer.
func about(handle customerHandler) func(*api.Request) (any, error) {
	return feature.Handle(func(c *Customers, r *api.Request) (any, error) {
		customer, by := r.PathValue("customer"), r.Caller
		_, err := strictQuery(r)
		if err := cmp.Or(allowCustomer(by, customer), err); err != nil {
			return nil, err
		}
		if len(customer) > drivers.MaxName || !utf8.ValidString(customer) {
			return nil, fmt.Errorf("the name of a customer is UTF-8 with at most %d bytes: %w", drivers.MaxName, drivers.ErrInvalid)
		}
		// This fails only if the connection is closed or has no deadlines.
		_ = http.NewResponseController(r.Writer).SetWriteDeadline(time.Now().Add(changeTime))
		if limitOf(by).narrow() {
			select {
			case c.narrowTurn <- struct{}{}:
				defer func() { <-c.narrowTurn }()
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
		}
		if len(by.Scope.Plans) > 0 {
			if r.Caller = c.withGonePlans(customer, by); !c.knows(r.Context(), customer, r.Caller) {
				return nil, fmt.Errorf("token %s reaches no handler of a customer %.100q: %w", by.Name, customer, drivers.ErrNotFound)
			}
		}
		return handle(c, r, customer)
	})
}

// marksOf returns the pauses and the erasures of a customer that are a caller's own.
func (c *Customers) marksOf(customer string, by api.Caller) []mark {
	now, own := c.list.now.Load(), markOf(customer, by)
	return slices.DeleteFunc(slices.Concat(now.paused[customer], now.erased[customer]), func(m mark) bool { return !own.ofSameToken(m) })
}

// withGonePlans lets a token with plans reach a customer whose plan the configuration no longer has. Another backend may have had that
// plan, so the token must have deployed, paused or erased in it.
func (c *Customers) withGonePlans(customer string, by api.Caller) api.Caller {
	var had []string
	for _, m := range c.marksOf(customer, by) {
		had = append(had, m.Plans...)
	}
	for _, j := range c.jobsOf(customer, limit{}) {
		if c.shipper().DeployedBy(j.Job, by.Name) {
			had = append(had, j.Plan)
		}
	}
	by.Scope.Plans = slices.Clone(by.Scope.Plans)
	for _, plan := range had {
		if _, exists := c.site.Config().Plans[plan]; !exists && !slices.Contains(by.Scope.Plans, plan) {
			by.Scope.Plans = append(by.Scope.Plans, plan)
		}
	}
	return by
}

// knows reports whether a token with plans has had to do with a customer: by a handler, a mark, or a draft in this month.
func (c *Customers) knows(ctx context.Context, customer string, by api.Caller) bool {
	had := func() bool {
		return slices.ContainsFunc(c.shipper().Owners.All(), func(j shipping.OwnedJob) bool {
			return (j.Customer == customer || j.Earlier == customer) && by.Names(j.Job) && slices.Contains(by.Scope.Plans, j.Plan)
		})
	}
	if had() || len(c.marksOf(customer, by)) > 0 || (c.shipper().Sync(ctx) == nil && had()) { // another host may just have deployed it
		return true
	}
	if len(c.handlersOf(customer)) > 0 { // a draft can name the customer of another backend
		return false
	}
	used, err := c.usageOf(ctx, customer, by)
	return err == nil && len(used.Items) > 0
}

func previewMove(c *Customers, r *api.Request, customer string) (any, error) {
	m, _, err := c.planMove(r.Context(), customer, r.PathValue("plan"), r.Caller, time.Now())
	return m, err
}

func move(c *Customers, r *api.Request, customer string) (any, error) {
	done, err := c.move(r.Context(), customer, r.PathValue("plan"), r.Caller)
	r.Audit = []any{"handlers", len(done.Handlers)}
	return done, err
}

func holdings(c *Customers, r *api.Request, customer string) (any, error) {
	h, err := c.holdings(r.Context(), customer, r.Caller)
	h.Silent = silentFor(r.Caller, h.Silent)
	return h, err
}

func erase(c *Customers, r *api.Request, customer string) (any, error) {
	done, err := c.erase(r.Context(), customer, r.Caller)
	r.Audit = []any{"handlers", len(done.Handlers)}
	done.Silent = silentFor(r.Caller, done.Silent)
	return done, err
}

func pausing(pause bool) customerHandler {
	return func(c *Customers, r *api.Request, customer string) (any, error) {
		done, err := c.setPause(r.Context(), customer, r.Caller, pause)
		done.Silent = silentFor(r.Caller, done.Silent)
		return done, err
	}
}

func replay(c *Customers, r *api.Request, customer string) (any, error) {
	done, err := c.replay(r.Context(), customer, r.Caller)
	r.Audit = []any{"total", done.Replayed}
	return done, err
}

// Remote calls the routes of a host. Do sends a request, and decodes the answer into out.
type Remote struct {
	Do func(ctx context.Context, method, path string, in, out any) error
}

// List calls GET /v1/customers.
func (r Remote) List(ctx context.Context, customer, job string) (all Listing, err error) {
	err = r.Do(ctx, http.MethodGet, "/v1/customers?"+url.Values{"customer": {customer}, "job": {job}}.Encode(), nil, &all)
	return all, err
}

// Customer calls a route of one customer. verb is "", or the end of the path with its slash.
func (r Remote) Customer(ctx context.Context, method, customer, verb string, out any) error {
	return r.Do(ctx, method, "/v1/customers/"+segment(customer)+verb, nil, out)
}

// PlanPath returns the verb of Customer for a move to a plan.
func PlanPath(plan string) string { return "/plans/" + segment(plan) }

// Handler calls a route for the values of a job. part is the end of its path.
func (r Remote) Handler(ctx context.Context, method, job, part string, query url.Values, out any) error {
	return r.Do(ctx, method, "/v1/handlers/"+segment(job)+part+"?"+query.Encode(), nil, out)
}

// segment also escapes dots, because "." and ".." would lead to another route.
func segment(name string) string { return strings.ReplaceAll(url.PathEscape(name), ".", "%2E") }

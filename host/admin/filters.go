package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

// This file has the filters customer and job. A backend may show a filtered answer to that customer, so no route ignores them.

// checkFilters refuses a request that reads with a filter which its route does not have.
func (rt route) checkFilters(r *http.Request) error {
	if !strings.HasPrefix(rt.Pattern, "GET /v1/") || r.URL.RawQuery == "" {
		return nil
	}
	query, known := r.URL.Query(), strings.Fields(strings.ReplaceAll(rt.Parameters, "!", ""))
	for _, name := range []string{"customer", "job"} {
		if query.Get(name) != "" && !slices.Contains(known, name) {
			return fmt.Errorf("%s cannot select by %s; leave out that parameter, or use a list that has it, such as /v1/runs: %w",
				rt.Pattern, name, drivers.ErrInvalid)
		}
	}
	return nil
}

// letterFilter returns the dead letters that a query asks for. A token for one customer gets no others, because a job's name may
// have belonged to another customer.
func (c caller) letterFilter(q url.Values) (dead.Filter, error) {
	f := dead.Filter{Job: q.Get("job"), Customer: q.Get("customer")}
	if only := c.Scope.OnlyCustomer(); only != "" {
		if f.Customer != "" && f.Customer != only {
			return f, c.Outside(fmt.Sprintf("the customer %.100q", f.Customer))
		}
		f.Customer = only
	}
	return f, nil
}

// selectsJob reports whether a job is the one of a selection, and has a handler of its customer.
func (s *Server) selectsJob(sel selection, job string) bool {
	return (sel.job == "" || sel.job == job) && (sel.customer == "" || sel.customer == s.ownerOf(job).Customer)
}

// checkOwner is for lists that know jobs, but no messages. They cannot select a customer whom only messages name.
func (s *Server) checkOwner(ctx context.Context, list, customer string) error {
	if customer == "" {
		return nil
	}
	all, err := s.view.Handlers(ctx)
	if err != nil || slices.ContainsFunc(all, func(h plugindir.Status) bool { return s.ownerOf(h.Job).Customer == customer }) {
		return err
	}
	return fmt.Errorf("%s can select only a customer with handlers, and %.100q has none; select by job, or use /v1/runs: %w",
		list, customer, drivers.ErrUnsupported)
}

// letterQuery returns the parameters for a filter.
func letterQuery(f dead.Filter) url.Values {
	q := url.Values{}
	for name, value := range map[string]string{"job": f.Job, "customer": f.Customer} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return q
}

// lettersAtOnce is how many dead letters a client asks for in one request. They may be large.
const lettersAtOnce = 25

// EachDead is the client's side of the host's method of that name.
func (c *Client) EachDead(ctx context.Context, queue string, f dead.Filter, after string, visit func(drivers.DeadLetter) bool) error {
	q := letterQuery(f)
	q.Set("limit", strconv.Itoa(lettersAtOnce))
	for {
		if after != "" {
			q.Set("after", after)
		}
		page, err := get[drivers.DeadLetter](ctx, c, "/v1/queues/"+segment(queue)+"/dead?"+q.Encode())
		if err != nil || len(page) == 0 {
			return err
		}
		for _, l := range page {
			if !visit(l) {
				return nil
			}
			after = l.Entry
		}
	}
}

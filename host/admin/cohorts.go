package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"strconv"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

var _ host.CohortService = (*Client)(nil)

// Each request has a key or changes nothing the second time. So the client repeats it if the host restarts meanwhile.

func cohortPath(id string) string { return "/v1/cohorts/" + segment(id) }

// OpenCohort implements host.CohortService.
func (c *Client) OpenCohort(ctx context.Context, n host.NewCohort) (opened host.Cohort, err error) {
	req := cohorts.OpenRequest{Queue: n.Queue, Name: n.Name, Key: cmp.Or(n.Key, rand.Text()), Hold: n.Hold}
	if n.Timeout != 0 {
		req.Timeout = n.Timeout.String()
	}
	if n.Then.Job != "" {
		req.Then = new(api.MessageOf(n.Then))
	}
	err = c.repeat(ctx, http.MethodPost, "/v1/cohorts", req, &opened, true)
	return opened, err
}

// AddMembers implements host.CohortService. It takes up to 1,000 messages.
func (c *Client) AddMembers(ctx context.Context, id string, n host.NewMembers) (added host.Added, err error) {
	req := cohorts.AddRequest{Queue: n.Queue, Key: cmp.Or(n.Key, rand.Text()), Seal: n.Seal, Messages: api.Messages{}}
	for _, m := range n.Messages {
		req.Messages = append(req.Messages, api.MessageOf(m))
	}
	err = c.repeat(ctx, http.MethodPost, cohortPath(id)+"/messages", req, &added, true)
	return added, err
}

// SealCohort implements host.CohortService.
func (c *Client) SealCohort(ctx context.Context, id string) (sealed host.Cohort, err error) {
	err = c.repeat(ctx, http.MethodPost, cohortPath(id)+"/seal", nil, &sealed, true)
	return sealed, err
}

// CancelCohort implements host.CohortService.
func (c *Client) CancelCohort(ctx context.Context, id string) (cancelled host.Cohort, err error) {
	err = c.repeat(ctx, http.MethodPost, cohortPath(id)+"/cancel", nil, &cancelled, true)
	return cancelled, err
}

// DeleteCohort is the client's side of the host's method of that name. It is not repeated, because the second answer would be that there is no such cohort.
func (c *Client) DeleteCohort(ctx context.Context, id string) (deleted host.Cohort, err error) {
	err = c.do(ctx, http.MethodDelete, cohortPath(id), nil, &deleted)
	return deleted, err
}

// Cohort implements host.CohortService.
func (c *Client) Cohort(ctx context.Context, id string) (found host.Cohort, err error) {
	err = c.do(ctx, http.MethodGet, cohortPath(id), nil, &found)
	return found, err
}

// Cohorts implements host.CohortService.
func (c *Client) Cohorts(ctx context.Context) ([]host.Cohort, error) {
	return get[host.Cohort](ctx, c, "/v1/cohorts")
}

// Members implements host.CohortService.
func (c *Client) Members(ctx context.Context, id string, f host.MemberFilter) (list host.Members, err error) {
	query := url.Values{"state": {f.State}, "from": {strconv.Itoa(f.From)}, "limit": {strconv.Itoa(cmp.Or(f.Limit, api.MaxPage))}}
	err = c.do(ctx, http.MethodGet, cohortPath(id)+"/members?"+query.Encode(), nil, &list)
	return list, err
}

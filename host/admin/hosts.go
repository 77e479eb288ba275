package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// hosts handles GET /v1/hosts.
func (s *Server) hosts(w http.ResponseWriter, r *http.Request) {
	all, err := s.host.Hosts(r.Context())
	respond(s, w, whole(all), err)
}

// Hosts implements Service.
func (c *Client) Hosts(ctx context.Context) (all host.Gathered[host.HostStatus], err error) {
	err = c.do(ctx, http.MethodGet, "/v1/hosts", nil, &all)
	return all, err
}

// whole returns an answer whose list is [] in JSON, even if it is nil.
func whole[T any](g host.Gathered[T]) host.Gathered[T] {
	g.Items = api.ListOf(g.Items).Items
	return g
}

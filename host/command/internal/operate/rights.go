package operate

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// allRights are those of a command on the host's own machine.
var allRights = api.Caller{Roles: api.AnyRole}

// rightsAt returns what the command's token may do, so that it proposes only that.
func rightsAt(ctx context.Context, s host.Service, about []host.Problem) api.Caller {
	var token config.Token
	client, running := s.(*admin.Client)
	if !running || len(about) == 0 || about[0].Kind == host.NoHost || client.Customers().Do(ctx, http.MethodGet, "/v1/token", nil, &token) != nil { // only the advice suffers
		return allRights
	}
	return api.Caller{Roles: api.RolesOf(token), Places: token.Queues}
}

package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
)

// Usage adds up the processor time of handlers on all hosts, for the commands. Its types are internal, and may change.
func (c *Client) Usage(ctx context.Context, q meter.Query) (report meter.Report, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/usage?"+q.Values().Encode(), nil, &report)
	return report, err
}

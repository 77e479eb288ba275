package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/features/trees"
)

// Tree describes everything that follows from a message, for the commands. Its types are internal, and may change.
func (c *Client) Tree(ctx context.Context, q trees.Query) (t trees.Tree, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/tree?"+q.Values().Encode(), nil, &t)
	return t, err
}

// CancelTree cancels everything that follows from a message, for the commands. Its types are internal, and may change.
func (c *Client) CancelTree(ctx context.Context, q trees.Query) (done trees.Cancelled, err error) {
	err = c.repeat(ctx, http.MethodPost, "/v1/tree/cancel?"+q.Values().Encode(), nil, &done, true)
	return done, err
}

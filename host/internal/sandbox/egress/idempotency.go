package egress

import (
	"context"
	"net/http"
	"slices"
	"strings"
)

// keyHeaders make net/http repeat any request whose connection has broken. Most servers ignore them, so that is only right
// if the handler has set the key, and thereby says that its server knows the header.
var keyHeaders = [...]string{"Idempotency-Key", "X-Idempotency-Key"}

type hostsKey struct{}

// WithHostsKey returns the context for a request whose header Idempotency-Key the host has set. That key reaches the
// server, but does not let the client repeat the request.
func WithHostsKey(ctx context.Context) context.Context {
	return context.WithValue(ctx, hostsKey{}, true)
}

// hideForeignKeys hides the host's key, and empty ones. h has canonical names.
func hideForeignKeys(ctx context.Context, h http.Header) {
	for i, name := range keyHeaders {
		values, ok := h[name]
		if !ok {
			continue
		}
		ofHost := i == 0 && ctx.Value(hostsKey{}) != nil
		if ofHost || strings.TrimSpace(strings.Join(values, "")) == "" {
			delete(h, name)
			h[hiddenName(name)] = values
		}
	}
}

// hiddenName returns the name under which a header is sent without allowing a repeat. net/http looks only for the canonical
// spelling of keyHeaders, and to a server all spellings are the same.
func hiddenName(name string) string {
	if name = http.CanonicalHeaderKey(name); slices.Contains(keyHeaders[:], name) {
		return strings.ToLower(name)
	}
	return name
}

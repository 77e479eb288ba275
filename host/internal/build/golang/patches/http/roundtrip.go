//go:build ignore

package http

// GuesthandRoundTrip is set by the package guesthttp. Without this hook, guesthttp could intercept only the requests that go
// through the interface RoundTripper, and not direct calls on a Transport.
var GuesthandRoundTrip func(*Transport, *Request) (*Response, error)

func (t *Transport) RoundTrip(r *Request) (*Response, error) {
	ordinary := r.URL != nil && r.Header != nil && (r.URL.Scheme == "http" || r.URL.Scheme == "https")
	if ordinary && GuesthandRoundTrip != nil {
		return GuesthandRoundTrip(t, r)
	}
	return t.originalRoundTrip(r)
}

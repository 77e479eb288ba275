//go:build ignore

package http

// GuesthandRoundTrip is set by guesthttp, which by itself reaches only the calls through an interface.
var GuesthandRoundTrip func(*Transport, *Request) (*Response, error)

func (t *Transport) RoundTrip(r *Request) (*Response, error) {
	ordinary := r.URL != nil && r.Header != nil && (r.URL.Scheme == "http" || r.URL.Scheme == "https")
	if ordinary && GuesthandRoundTrip != nil {
		return GuesthandRoundTrip(t, r)
	}
	return t.originalRoundTrip(r)
}

//go:build ignore

package guesthttp

import "net/http"

func init() {
	http.GuesthandRoundTrip = func(t *http.Transport, r *http.Request) (*http.Response, error) {
		return (*diverted)(t).RoundTrip(r)
	}
}

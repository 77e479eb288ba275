// Package guesthttp lets net/http, and client libraries that are built on it, send requests through
// the host:
//
//	http.DefaultTransport = guesthttp.Transport{}
//
// After that, http.DefaultTransport.(*http.Transport) panics. If a library does this, or has its own transport,
// pass it &http.Client{Transport: guesthttp.Transport{}}.
//
// It is a package of its own because net/http makes a module some megabytes larger.
package guesthttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Transport is an [http.RoundTripper]. The host follows redirects, so clients only see the last response.
type Transport struct{}

// RoundTrip implements [http.RoundTripper]. Its errors are a [guesthand.HostError] or the context's.
func (Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	return fetcher(guesthand.FetchContext).RoundTrip(r)
}

// fetcher is a transport that gets its responses from a function.
type fetcher func(context.Context, guesthand.Request) (*guesthand.Response, error)

func (fetch fetcher) RoundTrip(r *http.Request) (*http.Response, error) {
	url := *r.URL
	url.User = nil // the client has put it into the Authorization header
	out := guesthand.Request{Method: r.Method, URL: url.String(), Header: map[string]string{}}
	if r.Body != nil {
		defer r.Body.Close()
		var err error
		if out.Body, err = io.ReadAll(r.Body); err != nil {
			return nil, fmt.Errorf("read the request's body: %w", err)
		}
	}
	for name, values := range r.Header {
		between := ", "
		if strings.EqualFold(name, "Cookie") {
			between = "; "
		}
		out.Header[name] = strings.Join(values, between)
	}
	in, err := fetch(r.Context(), out)
	if err != nil {
		return nil, errors.Unwrap(err) // the client adds method and URL itself
	}
	return &http.Response{
		Status: strconv.Itoa(in.Status) + " " + http.StatusText(in.Status), StatusCode: in.Status,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: in.Headers, Body: io.NopCloser(bytes.NewReader(in.Body)), ContentLength: length(r, in), Request: r,
	}, nil
}

// length returns the size of the body. For HEAD it is the size that the server states, or -1.
func length(r *http.Request, in *guesthand.Response) int64 {
	if r.Method != http.MethodHead {
		return int64(len(in.Body))
	}
	n, err := strconv.ParseUint(http.Header(in.Headers).Get("Content-Length"), 10, 63)
	if err != nil {
		return -1
	}
	return int64(n)
}

package guesthand

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
)

// FetchStream is like [FetchContext] for bodies of any size. If upload is not nil, it takes the place of r.Body; state
// its size as the header Content-Length if you know it. FetchStream returns when the response begins. Read its body
// from the second result, and close that.
func FetchStream(ctx context.Context, r Request, upload io.Reader) (*Response, io.ReadCloser, error) {
	what := cmp.Or(r.Method, "GET") + " " + r.URL
	options := stream
	if r.NoRedirects {
		options = streamManually
	}
	if r.Peer {
		options += withPeer
	}
	head, err := heads(what, r.Header, options)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", what, err)
	}
	var response *Response
	if upload == nil {
		response, err = exchange(ctx, what, head, r.Body)
	} else {
		response, err = exchangeFrom(ctx, what, head, upload)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", what, err)
	}
	body := bodyOf(ctx, response)
	response.Body = nil
	// With r.URL itself, the compiler would put all that r points to on the heap.
	response.URL = cmp.Or(response.URL, what[len(what)-len(r.URL):])
	return response, body, nil
}

// wholeBody is the body of a response that has come at once.
type wholeBody struct{ bytes.Reader }

func (*wholeBody) Close() error { return nil }

//go:build !wasip1

package guesthand

import (
	"bytes"
	"context"
	"fmt"
	"io"
)

// A [Host] takes no options. It follows no redirects, and its bodies are whole.
const manually, stream, streamManually, withPeer = "", "", "", ""

func exchangeFrom(ctx context.Context, what, head string, from io.Reader) (*Response, error) {
	body, err := io.ReadAll(from)
	if err != nil {
		return nil, fmt.Errorf("read the request's body: %w", err)
	}
	return exchange(ctx, what, head, body)
}

func bodyOf(_ context.Context, r *Response) io.ReadCloser {
	return &wholeBody{*bytes.NewReader(r.Body)}
}

package egress

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
)

// Limits returns the size of the largest whole body of a request and of a response.
func (c *Client) Limits() (request, response int) { return c.o.MaxRequest, c.o.MaxResponse }

// requestBody gives req its body.
func (c *Client) requestBody(req *http.Request, r *Request) error {
	switch {
	case r.Upload != nil:
		over := fmt.Errorf("%w: the body is over %d bytes (%s)", ErrTooLarge, c.o.MaxUpload,
			keyOf(c.o.MaxUpload, c.o.MaxRequest, "http.request"))
		if r.Length > c.o.MaxUpload {
			return over
		}
		req.Body, req.ContentLength = &bounded{r.Upload, c.o.MaxUpload, over}, r.Length
	case len(r.Body) > smallBody && !r.reserve(len(r.Body)):
		return errNoMemory
	case len(r.Body) > 0:
		body := bytes.Clone(r.Body) // the transport may still read it after the request was given up
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	return nil
}

// keyOf returns the key that has set the limit of a stream.
func keyOf(stream int64, whole int, key string) string {
	if stream == int64(whole) {
		return key
	}
	return "http.stream"
}

// responseBody reads a body, or the part of it that comes before the rest.
func (c *Client) responseBody(res *http.Response, r *Request) (body []byte, rest io.ReadCloser, err error) {
	if bodiless(res) {
		return []byte{}, nil, nil
	}
	whole, maximum := c.o.MaxResponse, int64(c.o.MaxResponse)
	if r.Stream {
		maximum = c.o.MaxDownload
		whole = int(min(int64(min(whole, max(r.Ahead, smallBody))), maximum))
	}
	streamsAtOnce := r.Stream && (r.Ahead < 0 || (r.Ahead == 0 && res.ContentLength < 0))
	if res.ContentLength <= int64(whole) && !streamsAtOnce {
		if body, err = read(res, r, whole); err != nil || len(body) <= whole {
			return body, nil, err
		}
	}
	over := fmt.Errorf("%w: the response of %s is over %d bytes (%s)", ErrTooLarge, res.Request.URL.Host, maximum,
		keyOf(maximum, c.o.MaxResponse, "http.response"))
	if max(res.ContentLength, int64(len(body))) > maximum {
		return nil, nil, over
	}
	return body, &bounded{res.Body, maximum - int64(len(body)), over}, nil
}

func bodiless(res *http.Response) bool {
	return res.Body == http.NoBody || res.Request.Method == http.MethodHead || res.StatusCode == http.StatusNotModified
}

// earnest is how much a server must have sent before it gets the memory for its stated length.
const earnest = 512 << 10

// read reads until the body ends or is longer than maximum.
func read(res *http.Response, r *Request, maximum int) ([]byte, error) {
	body := make([]byte, 0, min(max(res.ContentLength, 0), smallBody)+bytes.MinRead)
	for {
		n, err := res.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case err != nil && err != io.EOF: //nolint:errorlint // a reader does not wrap its end
			return nil, err
		case err != nil || len(body) > maximum:
			return body, nil
		case len(body) < cap(body):
			continue
		}
		size := 2 * len(body)
		if len(body) >= earnest {
			size = max(size, int(res.ContentLength))
		}
		size = min(size, maximum) + 1 // one more, to find the end
		// The old buffer stays reserved too: it takes memory until the next garbage collection.
		if size > smallBody && !r.reserve(size) {
			return nil, errNoMemory
		}
		body = append(make([]byte, 0, size), body...)
	}
}

var errNoMemory = fmt.Errorf("%w: the host has no memory for the body", ErrUnavailable)

func (r *Request) reserve(size int) bool { return r.Reserve == nil || r.Reserve(size) }

// bounded fails if a stream has more bytes than are left.
type bounded struct {
	io.ReadCloser
	left int64
	over error
}

func (b *bounded) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.left -= int64(n)
	if b.left < 0 {
		return 0, b.over
	}
	return n, err
}

// restOfBody is a Response.Rest.
type restOfBody struct {
	c      *Client
	body   io.ReadCloser
	ended  func() error // the Err of the request's context
	cancel context.CancelFunc
}

func (r *restOfBody) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	if err != nil { // a server that sees the connection close may still end its body, which then looks complete
		err = cmp.Or(r.ended(), err)
	}
	if err != nil && err != io.EOF { //nolint:errorlint // a reader does not wrap its end
		err = r.c.failure(err)
	}
	return n, err
}

func (r *restOfBody) Close() error {
	defer r.cancel()
	return r.body.Close()
}

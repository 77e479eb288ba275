// Package client lets an application send messages to guesthand hosts, get their results, and manage schedules and its
// customers' handlers. It uses the HTTP API and only Go's standard library.
// Handlers do not need it: they send through their SDK.
//
//	jobs, err := client.New(client.Options{})
//	sent, err := jobs.Send(ctx, "default", client.Message{Job: "resize", Payload: image})
//	result, err := jobs.Wait(ctx, sent, nil)
//
// All errors are of type *Error.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxRequest = 32 << 20 // the host's limit for a body
	maxAnswer  = 256 << 20
	firstPause = 20 * time.Millisecond // between two tries; it doubles up to about a second
)

// Options configure a Client. The zero value works.
type Options struct {
	// URLs name hosts that share a broker. The client stays with one until it fails. The default is GUESTHAND_URL,
	// separated by commas, or else http://127.0.0.1:7070.
	URLs []string
	// Token needs the role send for messages and schedules. The default is GUESTHAND_TOKEN.
	Token string
	// Timeout bounds one request. The default is 10 seconds.
	Timeout time.Duration
	// RetryFor is how long a request without an answer is repeated. The default is 30 seconds. Negative means never.
	RetryFor time.Duration
	// NoAutoKeys sends messages without a Key as they are. The broker stores less, but a repeat can double them.
	NoAutoKeys bool
	// Trace adds the trace context to the headers of a message. With OpenTelemetry, call
	// otel.GetTextMapPropagator().Inject(ctx, propagation.MapCarrier(headers)).
	Trace func(ctx context.Context, headers map[string]string)
	// Schema is that of the postgres broker, for SendTx. The default is guesthand.
	Schema string
	// Transport makes the requests. The default is http.DefaultTransport.
	Transport http.RoundTripper
}

func (o Options) withDefaults() Options {
	if len(o.URLs) == 0 {
		o.URLs = strings.Split(or(os.Getenv("GUESTHAND_URL"), "http://127.0.0.1:7070"), ",")
	}
	o.Token = or(o.Token, os.Getenv("GUESTHAND_TOKEN"))
	o.Timeout = or(o.Timeout, 10*time.Second)
	o.RetryFor = or(o.RetryFor, 30*time.Second)
	o.Schema = or(o.Schema, "guesthand")
	return o
}

// or is cmp.Or, which projects with an older Go lack.
func or[T comparable](value, otherwise T) T {
	var zero T
	if value == zero {
		return otherwise
	}
	return value
}

// Client is safe for concurrent use.
type Client struct {
	options Options
	urls    []string
	http    http.Client
	current atomic.Int64 // the index of the URL to try first
	keyless sync.Map     // the queues whose broker has no keys
}

// New checks the options. It does not connect.
func New(o Options) (*Client, error) {
	c := &Client{options: o.withDefaults()}
	c.http.Transport = o.Transport
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for _, address := range c.options.URLs {
		address = strings.TrimRight(strings.TrimSpace(address), "/")
		u, err := url.Parse(address)
		if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
			return nil, fail(ErrInvalid, "%q is not the URL of a host; write http://127.0.0.1:7070", address)
		}
		c.urls = append(c.urls, address)
	}
	if strings.IndexFunc(c.options.Token, func(r rune) bool { return r < ' ' || r > '~' }) >= 0 {
		return nil, fail(ErrInvalid, "the token has a line break or another character that is not printable ASCII")
	}
	return c, nil
}

// request is a call of the API. Its body is bytes, or a value for JSON.
type request struct {
	method, path string
	body         any
	wait         time.Duration // how long the host may hold the answer back
	form         string        // the Content-Type of a body with a module
}

// answer is the JSON of a success. It is complete if it has the fields that every host sends.
type answer interface{ complete() bool }

func (c *Client) call(ctx context.Context, r request, out answer) error {
	return c.repeat(ctx, r.wait, func(host string) error { return c.once(ctx, host, r, out) })
}

// callOnce is call for a request that must not be carried out twice. It first finds a host that answers.
func (c *Client) callOnce(ctx context.Context, r request, out answer) error {
	if err := c.call(ctx, request{method: http.MethodGet, path: "/v1/token"}, &token{}); err != nil {
		return err
	}
	return c.once(ctx, c.urls[c.current.Load()], r, out)
}

// repeat calls try with one host after the other, for as long as it returns ErrUnavailable. The first try may be held
// back for the time wait, which does not count as a time without an answer.
func (c *Client) repeat(ctx context.Context, wait time.Duration, try func(host string) error) error {
	var end time.Time
	began := time.Now()
	for pause := firstPause; ; {
		at := c.current.Load()
		err := try(c.urls[at])
		if !errors.Is(err, ErrUnavailable) || lacksRoom(err) {
			return err
		}
		if errors.Is(err, ctx.Err()) { // the host is not to blame
			return fail(ErrTimeout, "no answer from %s yet: %w", c.urls[at], ctx.Err())
		}
		c.current.CompareAndSwap(at, (at+1)%int64(len(c.urls)))
		if end.IsZero() {
			if held := time.Since(began); held < wait {
				wait = held
			}
			end = began.Add(wait + c.options.RetryFor)
		}
		if time.Until(end) < pause {
			return err
		}
		if sleep(ctx, pause) != nil {
			return fail(ErrTimeout, "%w after this error: %v", ctx.Err(), err)
		}
		if pause < time.Second {
			pause *= 2
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return fail(ErrTimeout, "stopped waiting: %w", ctx.Err())
	}
}

func (c *Client) once(ctx context.Context, host string, r request, out answer) error {
	body, err := encode(r.body)
	if err != nil {
		return err
	}
	if len(body) > maxRequest && r.form == "" {
		return fail(ErrTooLarge, "the request has %d bytes, but a host takes at most %d", len(body), maxRequest)
	}
	status, text, err := c.exchange(ctx, host, r, body)
	switch {
	case err != nil:
		return fail(ErrUnavailable, "no answer from %s: %w", host, err)
	case status >= 300:
		return refusal(host, status, text)
	case json.Unmarshal(text, out) != nil || !out.complete():
		return foreignAnswer(ErrBadAnswer, host, status, text)
	}
	return nil
}

func (c *Client) exchange(ctx context.Context, host string, r request, body []byte) (status int, text []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.Timeout+r.wait)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.method, host+r.path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	if r.form != "" {
		req.Header.Set("Content-Type", r.form)
	}
	if c.options.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.options.Token)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	text, err = io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	return res.StatusCode, text, err
}

// encode returns bytes and text as they are, and other values as JSON.
func encode(value any) ([]byte, error) {
	switch v := value.(type) {
	case nil:
		return nil, nil
	case []byte:
		return v, nil
	case string:
		return []byte(v), nil
	}
	b, err := json.Marshal(value)
	if err != nil {
		return nil, fail(ErrInvalid, "encode as JSON: %w", err)
	}
	return b, nil
}

// segment escapes a name for a path. An empty one becomes a name that the host reports as unknown.
func segment(name string) string { return url.PathEscape(or(name, " ")) }

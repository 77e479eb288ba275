package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/perms"
	"github.com/guesthand/guesthand/host/internal/base/syserr"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// reconnectBudget is how long a command waits for a host that has gone away.
const reconnectBudget = 30 * time.Second

// continueBudget is how long a client waits for the host to ask for a module, before it sends the module anyway.
const continueBudget = 10 * time.Second

// Client calls a running host. It implements host.Service.
type Client struct {
	http  *http.Client
	base  string
	token string
	met   atomic.Bool // the host has answered before, so it is worth waiting for
}

var _ host.Service = (*Client)(nil)

// UnreachableError means that the host did not answer. Unless NotSent is true, it may have carried out the
// request.
type UnreachableError struct {
	Where   string
	NotSent bool
	Err     error
}

func (e *UnreachableError) Error() string { return fmt.Sprintf("host at %s: %v", e.Where, e.Err) }
func (e *UnreachableError) Unwrap() error { return e.Err }

// DialSocket returns a client for the host that serves a socket. The error is fs.ErrPermission if the socket
// belongs to another user.
func DialSocket(ctx context.Context, path string) (*Client, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", path)
	}
	if err := perms.CheckSocket(path); err != nil {
		return nil, err
	}
	conn, err := dial(ctx, "", "")
	if err != nil {
		return nil, err
	}
	conn.Close()
	c := &Client{base: "http://localhost", http: &http.Client{Transport: &http.Transport{DialContext: dial, ExpectContinueTimeout: continueBudget}}}
	c.met.Store(true)
	return c, nil
}

// NewClient returns a client for the host at a URL such as http://127.0.0.1:7070. token may be empty.
func NewClient(base, token string) (*Client, error) {
	u, err := url.Parse(base)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("%q is not the URL of a host; write http://127.0.0.1:7070", base)
	}
	return &Client{base: u.Scheme + "://" + u.Host, token: token, http: &http.Client{}}, nil
}

// do sends a request and decodes the answer into out. If a host that has answered before is away, do waits for
// it and sends the request again, but only if the request did not reach the host or is harmless to repeat.
func (c *Client) do(ctx context.Context, method, path string, in, out any) error {
	return c.repeat(ctx, method, path, in, out, method == http.MethodGet)
}

func (c *Client) repeat(ctx context.Context, method, path string, in, out any, harmless bool) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(reconnectBudget)
	for wait := 100 * time.Millisecond; ; wait = min(2*wait, 2*time.Second) {
		err := c.once(ctx, method, path, body, out)
		var away *UnreachableError
		if !errors.As(err, &away) || !(away.NotSent || harmless) || !c.met.Load() || ctx.Err() != nil || time.Now().Add(wait).After(deadline) {
			return err
		}
		if !clock.Sleep(ctx, wait) {
			return err
		}
	}
}

func (c *Client) once(ctx context.Context, method, path string, body []byte, out any) error {
	return c.stream(ctx, method, path, nil, bytes.NewReader(body), out)
}

func (c *Client) stream(ctx context.Context, method, path string, header http.Header, body io.Reader, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	if err != nil {
		return err
	}
	maps.Copy(req.Header, header)
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	res, err := c.http.Do(req)
	if err != nil {
		return &UnreachableError{Where: c.base, NotSent: notSent(err), Err: err}
	}
	defer res.Body.Close()
	c.met.Store(true)
	answer, err := io.ReadAll(io.LimitReader(res.Body, 256<<20))
	if err != nil {
		return &UnreachableError{Where: c.base, Err: err}
	}
	if res.StatusCode >= 300 {
		var e errorResponse
		if json.Unmarshal(answer, &e) != nil || e.Error == nil {
			return &RemoteError{Status: res.StatusCode, Text: fmt.Sprintf("host answered %s", res.Status)}
		}
		return e.Error.toError(res.StatusCode)
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *api.File:
		out.Content = answer
		return nil
	}
	return json.Unmarshal(answer, out)
}

// notSent reports whether the request certainly did not reach the host.
func notSent(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" ||
		errors.Is(syserr.Portable(err), syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist)
}

// Send implements Service.
func (c *Client) Send(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
	var all []drivers.Sent
	for len(ms) > 0 {
		req, n := batch(ms)
		ms = ms[n:]
		var res sendResponse
		if err := c.do(ctx, http.MethodPost, "/v1/queues/"+segment(queue)+"/messages", req, &res); err != nil {
			return all, err
		}
		for _, m := range res.Messages {
			all = append(all, drivers.Sent{ID: m.ID, Ticket: m.Ticket, Duplicate: m.Duplicate, Err: m.Error.toError(http.StatusBadGateway)})
		}
	}
	return all, nil
}

// batch returns a request with the first n messages, as many as fit.
func batch(ms []drivers.Message) (req sendRequest, n int) {
	size := 0
	for _, m := range ms {
		// base64 needs four bytes for three. The rest is for the headers.
		size += len(m.Payload)*4/3 + 4096
		if n > 0 && (n == api.MaxMessages || size > api.MaxBody/2) {
			break
		}
		req.Messages = append(req.Messages, api.MessageOf(m))
		n++
	}
	return req, n
}

// segment escapes a name for a path. Unescaped, "." and ".." would lead to another route.
func segment(name string) string {
	if name == "." || name == ".." {
		return strings.Repeat("%2E", len(name))
	}
	return url.PathEscape(name)
}

func get[T any](ctx context.Context, c *Client, path string) ([]T, error) {
	var l api.List[T]
	err := c.do(ctx, http.MethodGet, path, nil, &l)
	return l.Items, err
}

// Queues implements Service.
func (c *Client) Queues(ctx context.Context) ([]host.QueueStatus, error) {
	return get[host.QueueStatus](ctx, c, "/v1/queues")
}

// Handlers implements Service.
func (c *Client) Handlers(ctx context.Context) ([]plugindir.Status, error) {
	return get[plugindir.Status](ctx, c, "/v1/handlers")
}

// Runs implements Service.
func (c *Client) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	return get[ledger.Row](ctx, c, "/v1/runs?here=true&"+filterQuery(f))
}

// AllRuns implements Service.
func (c *Client) AllRuns(ctx context.Context, f ledger.Filter) (all host.Gathered[ledger.Row], err error) {
	err = c.do(ctx, http.MethodGet, "/v1/runs?"+filterQuery(f), nil, &all)
	return all, err
}

func filterQuery(f ledger.Filter) string {
	q := url.Values{}
	for name, v := range map[string]string{"queue": f.Queue, "job": f.Job, "outcome": f.Outcome, "id": f.ID,
		"customer": f.Customer, "text": f.Text} {
		if v != "" {
			q.Set(name, v)
		}
	}
	if f.Deep {
		q.Set("deep", "true")
	}
	if !f.Since.IsZero() {
		q.Set("since", f.Since.Format(time.RFC3339Nano))
	}
	if !f.Before.IsZero() {
		q.Set("before", f.Before.Format(time.RFC3339Nano))
	}
	if f.Limit > 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	return q.Encode()
}

// Dead implements Service.
func (c *Client) Dead(_ context.Context, queue string) (drivers.DeadLetters, error) {
	return remoteDead{c, "/v1/queues/" + segment(queue) + "/dead"}, nil
}

type remoteDead struct {
	c    *Client
	path string
}

func (d remoteDead) ListDead(ctx context.Context, after string, limit int) ([]drivers.DeadLetter, error) {
	q := url.Values{"limit": {strconv.Itoa(limit)}}
	if after != "" {
		q.Set("after", after)
	}
	return get[drivers.DeadLetter](ctx, d.c, d.path+"?"+q.Encode())
}

func (d remoteDead) GetDead(ctx context.Context, id string) ([]drivers.DeadLetter, error) {
	return get[drivers.DeadLetter](ctx, d.c, d.path+"/"+segment(id))
}

func (d remoteDead) ReplayDead(ctx context.Context, entry string) error {
	return d.c.do(ctx, http.MethodPost, d.path+"/"+segment(entry)+"/replay", nil, nil)
}

func (d remoteDead) DropDead(ctx context.Context, entry string) error {
	return d.c.do(ctx, http.MethodDelete, d.path+"/"+segment(entry), nil, nil)
}

package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/logkey"
)

// HTTP makes one handler's requests. Do may be called concurrently.
type HTTP interface {
	// Do returns the whole response, whatever its status. Errors wrap those of package egress. Do returns when
	// ctx ends. The request's body is guest memory, which the next message will use, so it must not be read
	// after Do returns.
	Do(ctx context.Context, r egress.Request) (*egress.Response, error)
}

// httpSend makes a request and keeps the response for the functions below.
func httpSend(c *Call, mod api.Module, stack []uint64) {
	c.dropResponse()
	r, ok := c.readRequest(mod, "http_send", stack)
	if !ok {
		return
	}
	response, err := c.doHTTP(r)
	if err != nil {
		result(stack, httpError(err))
		return
	}
	c.run.response = response
	result(stack, int32(response.Status))
}

// readRequest reads the parameters of http_send and http_start. If they are not valid, it returns false, and
// the guest gets the error.
func (c *Call) readRequest(mod api.Module, what string, stack []uint64) (r egress.Request, ok bool) {
	head := c.slice(mod, what, stack[0], stack[1])
	body := c.slice(mod, what, stack[2], stack[3])
	if refusedWhileStarting(c, stack) {
		return r, false
	}
	c.check() // reading a head takes much longer than copying it
	c.run.toldToStop = false
	r, ok = parseRequest(string(head[:min(len(head), maxHead)]))
	valid := ok && len(head) <= maxHead
	if !valid && c.run.m.cfg.HTTP != nil { // without HTTP, admit refuses every request
		result(stack, abi.ErrMalformed)
		return r, false
	}
	r.Body = body
	return r, true
}

// doHTTP makes a request for the run, within its limits, and waits for the response. If the run ends during the
// request, doHTTP does not return.
func (c *Call) doHTTP(r egress.Request) (*egress.Response, error) {
	if err := c.admit(r); err != nil {
		return nil, err
	}
	c.nextRequest() // journals contain ids, and another version of the guest may use http_start for this request
	x := exchange{request: r}
	if t := c.run.tape; t == nil || !t.request(c, &x) {
		x.do(c.context(), c)
		c.resume()
	}
	return x.response, c.accept(&x)
}

// admit counts a request against the run's limit. If the request is not allowed, it returns the reason.
func (c *Call) admit(r egress.Request) error {
	cfg := &c.run.m.cfg
	c.check()
	switch {
	case cfg.HTTP == nil:
		return c.httpFailed(r, fmt.Errorf("%w: the handler has no http.allow", egress.ErrNotGranted))
	case c.run.httpCalls >= cfg.HTTPCalls:
		return c.httpFailed(r, fmt.Errorf("%w: a run may make only %d requests (http.calls)", egress.ErrTooLarge, cfg.HTTPCalls))
	}
	c.run.httpCalls++
	c.passTrace(r.Header)
	return nil
}

// exchange is a request and its response.
type exchange struct {
	request  egress.Request
	response *egress.Response // nil if there is an error
	err      error
	took     time.Duration
	held     uint64 // reserved for its bodies, bytes
	starved  bool   // the host had no memory for one of them

	// These are only used by a tape. at and unanswered are set in a replay: when the response came, or that it never did.
	mark
	at         int64
	unanswered bool
}

// do makes the request. It may run in its own goroutine.
func (x *exchange) do(ctx context.Context, c *Call) {
	start := time.Now()
	x.request.Reserve = func(size int) bool {
		x.starved = !c.run.instance.memory.holdBody(uint64(size))
		if !x.starved {
			x.held += uint64(size)
		}
		return !x.starved
	}
	x.response, x.err = c.run.m.cfg.HTTP.Do(ctx, x.request)
	x.took = time.Since(start)
	status := 0
	if x.err == nil {
		status = x.response.Status
		retryAfterInSeconds(x.response.Header, time.Now())
	}
	if c.OnHTTP != nil {
		c.OnHTTP(x.request.Method, x.request.URL, status, start, x.err)
	}
}

// dropResponse forgets the latest response.
func (c *Call) dropResponse() {
	c.run.response = nil
	if c.run.held > 0 {
		c.run.instance.memory.dropBody(c.run.held)
		c.run.held = 0
	}
}

// accept makes an exchange the run's latest. It logs the response or the error, and returns the error.
func (c *Call) accept(x *exchange) error {
	if x.starved { // the guest would blame the server, and a journal would repeat that
		c.starve()
	}
	c.run.held += x.held
	if c.run.tape != nil {
		c.run.tape.answered(c, x)
	}
	if x.err != nil {
		return c.httpFailed(x.request, x.err)
	}
	// If the run fails, its log shows which server refused.
	if x.response.Status >= http.StatusBadRequest || c.logger().Enabled(context.Background(), slog.LevelDebug) {
		c.log(slog.LevelDebug, []byte("HTTP response"),
			slog.String("method", x.request.Method), slog.String("host", hostOf(x.request.URL)),
			slog.Int("status", x.response.Status), slog.Duration(logkey.Duration, x.took))
	}
	return nil
}

// httpFailed logs why a request has failed, and returns err. Only a run's first failure is a warning, because a
// guest may try again many times. Of the URL, the log line contains only the host.
func (c *Call) httpFailed(r egress.Request, err error) error {
	answer, why, _ := strings.Cut(err.Error(), ": ")
	c.run.refusal = refusal{answer, why}
	level := slog.LevelDebug
	if !c.run.httpWarned {
		c.run.httpWarned = true
		level = slog.LevelWarn
	}
	c.log(level, []byte("HTTP request failed"),
		slog.String("method", r.Method), slog.String("host", hostOf(r.URL)), slog.Any(logkey.Error, err))
	return err
}

// passTrace adds the message's trace to the request, unless the guest has set one.
func (c *Call) passTrace(h http.Header) {
	trace, ok := c.Headers.Get(abi.HeaderTraceparent)
	if !ok || h.Get(abi.HeaderTraceparent) != "" {
		return
	}
	h.Set(abi.HeaderTraceparent, trace)
	if state, ok := c.Headers.Get(traceState); ok && h.Get(traceState) == "" {
		h.Set(traceState, state)
	}
}

// traceState is the header that accompanies traceparent.
const traceState = "tracestate"

// httpError returns the number that the guest gets for an error.
func httpError(err error) int32 {
	switch {
	case errors.Is(err, egress.ErrNotGranted):
		return abi.ErrNotGranted
	case errors.Is(err, egress.ErrTooLarge):
		return abi.ErrTooLarge
	case errors.Is(err, egress.ErrMalformed):
		return abi.ErrMalformed
	case errors.Is(err, egress.ErrTimedOut):
		return abi.ErrTimedOut
	}
	return abi.ErrUnavailable
}

// parseRequest reads `METHOD URL` and the `Name: value` lines after it. The HTTP client checks whether they are
// valid.
func parseRequest(head string) (r egress.Request, ok bool) {
	first, rest, _ := strings.Cut(head, "\n")
	r.Method, r.URL, ok = strings.Cut(strings.TrimSuffix(first, "\r"), " ")
	r.Header = http.Header{}
	if !ok || r.Method == "" || len(r.Method) > maxMethod {
		return r, false
	}
	for line := range strings.Lines(rest) {
		line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
		if line == "" {
			continue
		}
		name, value, found := strings.Cut(line, ":")
		if !found {
			return r, false
		}
		r.Header.Add(name, strings.Trim(value, " \t"))
	}
	return r, true
}

const (
	maxMethod  = 32
	maxLogHost = 260 // a name of at most 253 letters, and a port
)

// hostOf returns the host of a URL, for the log. The path and the query may be confidential.
func hostOf(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return ""
	}
	return strings.ToValidUTF8(u.Host[:min(len(u.Host), maxLogHost)], "")
}

func httpHeaderRead(c *Call, mod api.Module, stack []uint64) {
	name := c.slice(mod, "http_header_read", stack[0], stack[1])
	dst := c.slice(mod, "http_header_read", stack[2], stack[3])
	if c.withoutHTTP(stack) {
		return
	}
	value, ok := "", false
	switch {
	case c.run.response == nil || len(name) > maxHead:
	case len(name) == 0:
		value, ok = headerLines(c.run.response.Header), true
	default:
		value, ok = headerValue(c.run.response.Header, string(name))
	}
	c.charge(len(name) + len(dst) + len(value)) // the whole value is built, even if dst is empty
	answer(stack, dst, value, ok)
}

// headerLines returns all headers as `Name: value` lines, ordered by name.
func headerLines(h http.Header) string {
	names := slices.AppendSeq(make([]string, 0, 32), maps.Keys(h))
	slices.Sort(names)
	b := make([]byte, 0, 512)
	for _, name := range names {
		for _, value := range h[name] {
			b = append(append(b, name...), ": "...)
			b = append(append(b, value...), '\n')
		}
	}
	return string(b)
}

// headerValue returns a header's value. Several values are joined by commas, as HTTP allows, except for
// cookies: they may contain commas, so they are joined by line breaks.
func headerValue(h http.Header, name string) (string, bool) {
	values := h.Values(name)
	between := ", "
	if strings.EqualFold(name, "Set-Cookie") {
		between = "\n"
	}
	return strings.Join(values, between), len(values) > 0
}

func httpBodySize(c *Call, _ api.Module, stack []uint64) {
	if c.withoutHTTP(stack) {
		return
	}
	n := 0
	if c.run.response != nil {
		n = len(c.run.response.Body)
	}
	result(stack, int32(n))
}

func httpBodyRead(c *Call, mod api.Module, stack []uint64) {
	dst := c.slice(mod, "http_body_read", stack[0], stack[1])
	if c.withoutHTTP(stack) {
		return
	}
	n := 0
	if r := c.run.response; r != nil {
		n = copy(dst, r.Body[min(uint64(len(r.Body)), uint64(uint32(stack[2]))):])
	}
	c.charge(n)
	result(stack, int32(n))
}

// withoutHTTP reports whether requests are refused, and then tells the guest: the handler has no HTTP, or is
// still starting.
func (c *Call) withoutHTTP(stack []uint64) bool {
	refused := c.run.starting || c.run.m.cfg.HTTP == nil
	if refused {
		result(stack, abi.ErrNotGranted)
	}
	return refused
}

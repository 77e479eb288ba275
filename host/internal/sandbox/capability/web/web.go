// Package web is the capability to make HTTP requests. Package egress guards and sends them.
package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// Kind describes the capability.
var Kind = &capability.Kind{
	Name: "http", Key: "http", Imports: imports, Begin: begin, ListsAddresses: true,
	Ops:       []*capability.Op{request, readPiece, readRest, beginUpload, writePiece, closeBody},
	Passwords: []string{"access_token", "refresh_token", "id_token"}, // as OAuth servers return them
	Words:     `\bfetch(_async)?\b|(?m)^\s*(import|from) +(urllib\.request|http\.client|requests|httpx)\b`,
}

// request is the Op that tapes have. The name of a call is its method.
var request = &capability.Op{Effect: capability.Writes, OnlyReads: onlyReads, Concurrent: true, Span: span,
	Received: func(a *capability.Answer) { retryAfterInSeconds(a.Header, time.Now()) }}

// Client makes one handler's requests. Do may be called concurrently.
type Client interface {
	// Do returns the whole response, whatever its status. Errors wrap those of package egress. Do returns when
	// ctx ends. The request's body is guest memory, which the next message will use, so it must not be read
	// after Do returns.
	Do(ctx context.Context, r egress.Request) (*egress.Response, error)
}

// Grant is what a handler with the key http has.
type Grant struct {
	Client Client
	Calls  int // in one run
}

type session struct {
	kind     *capability.Kind
	run      capability.Run
	grant    *Grant           // nil: not granted
	account  *cputime.Account // for decompression; may be nil
	durable  bool
	taped    bool
	streamed atomic.Bool // a response has, so the run has no record
	bodies   bodies
	calls    atomic.Int64
	leads    leads
	warned   bool
	latest   *capability.Exchange // the one whose response the guest can read, or nil

	warnedOfStream bool
}

func begin(k *capability.Kind, r capability.Run, grant any) capability.Session {
	g, _ := grant.(*Grant)
	s := &session{kind: k, run: r, grant: g, durable: r.Durable(), taped: r.Taped()}
	if billed, ok := r.(capability.Billed); ok {
		s.account = billed.Account()
	}
	return s
}

// ask passes a request to the handler's client.
func (s *session) ask(ctx context.Context, r egress.Request) (*egress.Response, error) {
	return s.grant.Client.Do(cputime.WithAccount(ctx, s.account), r)
}

func onlyReads(c *capability.Call) bool {
	return c.Name == http.MethodGet || c.Name == http.MethodHead || c.Name == http.MethodOptions
}

// Admit implements capability.Session.
func (s *session) Admit(x *capability.Exchange) error {
	switch {
	case s.run.Starting():
		return fmt.Errorf("%w while an instance starts", capability.ErrNotGranted)
	case s.grant == nil:
		return fmt.Errorf("%w: the handler has no http.allow", capability.ErrNotGranted)
	case x.Op != request:
		return s.admitPiece(x)
	}
	s.restoreName(&x.Call)
	s.passTrace(x.Header)
	if x.Header[optionsName] != nil {
		o, err := s.takeOptions(&x.Call)
		if err != nil {
			return err
		}
		x.Own = o
		if o.upload != nil {
			if err := o.upload.end(x); err != nil || o.upload.stream != nil { // which was counted when it began
				return err
			}
		}
	}
	if s.durable { // answers from the journal do not count, so Do does it
		return nil
	}
	return s.count()
}

func (s *session) count() error {
	if s.calls.Add(1) > int64(s.grant.Calls) {
		return s.tooMany()
	}
	return nil
}

func (s *session) tooMany() error {
	return fmt.Errorf("%w: a run may make only %d requests (http.calls)", capability.ErrTooLarge, s.grant.Calls)
}

// keyHeader tells a server that requests are the same. See draft-ietf-httpapi-idempotency-key-header.
const keyHeader = "Idempotency-Key"

// Do implements capability.Session.
func (s *session) Do(ctx context.Context, x *capability.Exchange) (capability.Answer, error) {
	if x.Op != request {
		piece, err := s.doPiece(ctx, x)
		return capability.Answer{Body: piece}, err
	}
	var credentials []string
	if s.durable {
		if err := s.count(); err != nil {
			return capability.Answer{}, err
		}
		credentials = credentialsOf(&x.Call) // the client will own the header
	}
	if x.Key != "" && x.Header.Get(keyHeader) == "" {
		x.Header.Set(keyHeader, x.Key)
		ctx = egress.WithHostsKey(ctx)
	}
	r, cancel, err := s.send(ctx, x)
	if err != nil {
		cancel()
		return capability.Answer{}, err
	}
	if r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden {
		x.Expired = credentials
	}
	a := answerOf(r)
	if r.Rest == nil {
		cancel()
		return a, nil
	}
	err = s.receive(ctx, x, &a, r.Rest, cancel)
	return a, err
}

// send makes a request. The rest of its response goes on after ctx has ended, until cancel or the end of the run.
func (s *session) send(ctx context.Context, x *capability.Exchange) (*egress.Response, context.CancelFunc, error) {
	o, ok := x.Own.(*options)
	if !ok {
		o = new(options)
	}
	if o.upload != nil && o.upload.stream != nil {
		if x.Copied != nil {
			x.Copied()
		}
		return o.upload.finish(ctx)
	}
	s.bodies.press()
	defer s.bodies.pressing.Add(-1)
	r := o.request(&x.Call)
	r.Copied, r.Reserve = x.Copied, x.Reserve
	if !o.stream || o.run == nil {
		response, err := s.ask(ctx, r)
		if o.stream && errors.Is(err, capability.ErrTooLarge) {
			err = s.whyWhole(err)
		}
		return response, func() {}, err
	}
	r.Stream = true
	lasting, cancel := context.WithCancel(o.run)
	if ctx != o.run {
		defer context.AfterFunc(ctx, cancel)()
	}
	response, err := s.ask(lasting, r)
	return response, cancel, err
}

// whyWhole explains the error for a body that would have streamed in another run.
func (s *session) whyWhole(err error) error {
	if s.durable {
		return fmt.Errorf("%w; a durable handler does not stream, so leave large files to another job", err)
	}
	return err
}

var credentialName = lazy.Regexp(`(?i)auth|token|session|cookie|api.?key`)

// credentialsOf returns the values in a request's headers and query whose names say that they are tokens.
func credentialsOf(c *capability.Call) (found []string) {
	_, query, _ := strings.Cut(c.Target, "?")
	values, _ := url.ParseQuery(query) // the pairs that can be read are enough
	for _, all := range []map[string][]string{c.Header, values} {
		for name, list := range all {
			if !credentialName.MatchString(name) {
				continue
			}
			for _, value := range list {
				if token := value[strings.LastIndexByte(value, ' ')+1:]; token != "" { // after "Bearer"
					found = append(found, token)
				}
			}
		}
	}
	return found
}

// Answered implements capability.Session. Only a run's first failure is a warning, because a guest may try again many
// times. Of the URL, a log line contains only the host.
func (s *session) Answered(x *capability.Exchange) {
	s.noteLeads(x)
	x.Body = nil // it may be a collected upload, whose memory no longer counts
	if s.taped && x.Answer != nil && x.Answer.Header[bodyName] != nil {
		s.run.GiveUpRecord(notRecorded)
	}
	if s.durable && x.Op == request && x.Answer != nil && isStream(x.Answer.Header) && !s.warnedOfStream {
		s.warnedOfStream = true
		s.run.Log(slog.LevelWarn, "a durable run gets a streamed response only as a whole, at its end; "+
			"to pass on its pieces, make the request in a job that is not durable", slog.String("host", hostOf(x.Target)))
	}
	switch {
	case x.Op != request:
		if x.Err != nil && !errors.Is(x.Err, capability.ErrLeft) {
			s.run.Log(s.failureLevel(), "transfer of an HTTP body failed", slog.Any(logkey.Error, x.Err))
		}
	case x.Err != nil:
		s.run.Log(s.failureLevel(), "HTTP request failed",
			slog.String("method", x.Name), slog.String("host", hostOf(x.Target)), slog.Any(logkey.Error, x.Err))
	case x.Answer.Status >= http.StatusBadRequest || s.run.Debugs(): // if the run fails, its log shows which server refused
		s.run.Log(slog.LevelDebug, "HTTP response", slog.String("method", x.Name), slog.String("host", hostOf(x.Target)),
			slog.Int("status", x.Answer.Status), slog.Duration(logkey.Duration, x.Took))
	}
}

// streamTypes are the types of responses whose pieces mean something before their end.
var streamTypes = []string{"text/event-stream", "application/x-ndjson", "application/jsonl", "application/vnd.amazon.eventstream"}

func isStream(h http.Header) bool {
	kind, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	return slices.Contains(streamTypes, strings.ToLower(strings.TrimSpace(kind)))
}

func (s *session) failureLevel() slog.Level {
	if s.warned {
		return slog.LevelDebug
	}
	s.warned = true
	return slog.LevelWarn
}

// passTrace adds the message's trace to the request, unless the guest has set one.
func (s *session) passTrace(h http.Header) {
	trace, ok := s.run.Header(abi.HeaderTraceparent)
	if !ok || h.Get(abi.HeaderTraceparent) != "" {
		return
	}
	h.Set(abi.HeaderTraceparent, trace)
	if state, ok := s.run.Header(traceState); ok && h.Get(traceState) == "" {
		h.Set(traceState, state)
	}
}

// traceState is the header that accompanies traceparent.
const traceState = "tracestate"

const maxLogHost = 260 // a name of at most 253 letters, and a port

// hostOf returns the host of a URL, for the log. The path and the query may be confidential.
func hostOf(raw string) string {
	u, err := serverOf(raw)
	if err != nil {
		return ""
	}
	return strings.ToValidUTF8(u.Host[:min(len(u.Host), maxLogHost)], "")
}

// serverOf parses a URL without its path, which net/url may refuse although it can be sent.
func serverOf(raw string) (*url.URL, error) {
	scheme, rest, _ := strings.Cut(raw, "://")
	server, _, _ := strings.Cut(rest, "/")
	return url.Parse(scheme + "://" + server)
}

// span leaves out the path and the query, which may hold secrets.
func span(c *capability.Call) []slog.Attr {
	attrs := []slog.Attr{slog.String("http.request.method", c.Name)}
	if c.Answer != nil {
		attrs = append(attrs, slog.Int("http.response.status_code", c.Answer.Status))
	}
	u, err := serverOf(c.Target)
	if err != nil {
		return append(attrs, slog.String("server.address", ""))
	}
	attrs = append(attrs, slog.String("server.address", u.Hostname()))
	port, err := strconv.Atoi(u.Port())
	switch {
	case err == nil:
	case u.Scheme == "https":
		port = 443
	default:
		port = 80
	}
	return append(attrs, slog.Int("server.port", port))
}

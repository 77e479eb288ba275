package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations/service"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

const (
	pingBudget = 2 * time.Second
	// The limits of one address: open connections, and bytes in the head of a request.
	maxConnections = 256
	maxHeader      = 64 << 10
	// refusalsEvery is the shortest interval between log lines about refused requests.
	refusalsEvery = time.Minute
	// readyFresh is how long an answer to /readyz is reused, because strangers may ask often.
	readyFresh = 500 * time.Millisecond
	// The server closes the connections of clients that take longer than this.
	readBudget  = time.Minute
	writeBudget = 5 * time.Minute
	stopBudget  = 3 * time.Second
	// scrapeBudget is the longest that a scrape may take.
	scrapeBudget = time.Minute
)

// Server serves the API.
type Server struct {
	host   Host
	view   view // the host within the rights of a request
	log    *slog.Logger
	config config.Admin
	mux    *http.ServeMux

	credentials atomic.Pointer[[]credential]

	reloader func(context.Context) (Reloaded, error) // nil if the program cannot reload

	uploads    atomic.Int32    // the modules that are arriving
	bodies     bodies          // the request bodies from the network
	hooks      bodies          // those of webhooks, which strangers can send
	local      bodies          // those from the socket
	hookPlaces int             // the most connections to the listener for webhooks
	refusals   *rate.Sometimes // limits the log lines about refused requests

	pageBytes   int // where a page of dead letters ends
	letterTurns dead.Turns

	unready    recent[[]string]
	noWebhooks recent[[]string] // the same for the listener for webhooks
	latest     recent[[]byte]   // the current overview, which streams share
	notable    recent[[]byte]   // the same with the limit of dashboards
	lives      chan struct{}    // one token for each open dashboard
	waiters    chan struct{}    // one token for each request that waits for the end of a message
	describing chan struct{}    // one token for each wait that is over, and asks where its message is
	stopping   chan struct{}    // closed when the server stops
	stopWithin time.Duration    // how long open requests may take after that
}

// NewServer returns a server for a host. If there are tokens, network clients need one. The socket does not need
// one, because its file mode protects it.
func NewServer(h Host, c config.Admin, log *slog.Logger) *Server {
	s := &Server{host: h, log: log, config: c, mux: http.NewServeMux(), refusals: newRefusals(),
		lives: make(chan struct{}, maxLive), waiters: make(chan struct{}, maxWaiters), stopping: make(chan struct{}),
		describing: make(chan struct{}, maxDescribing), stopWithin: stopBudget}
	s.view = view{h}
	s.fitBodies()
	s.SetTokens(c)
	for _, rt := range s.routes() {
		s.mux.HandleFunc(rt.Pattern, s.protect(rt))
	}
	return s
}

// Serve answers requests on the listeners until ctx ends. Then it gives open requests a moment to finish.
func (s *Server) Serve(ctx context.Context, listeners ...net.Listener) error {
	failed := make(chan error, len(listeners))
	servers := make([]*http.Server, len(listeners))
	for i, l := range listeners {
		_, local := l.Addr().(*net.UnixAddr)
		handler := http.Handler(http.HandlerFunc(s.route))
		servers[i] = &http.Server{ReadHeaderTimeout: 10 * time.Second, ReadTimeout: readBudget,
			WriteTimeout: writeBudget, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: maxHeader,
			MaxHeaderValueCount: maxHeader, // only their bytes bound a message's headers
			ErrorLog:            slog.NewLogLogger(s.log.Handler(), slog.LevelDebug)}
		servers[i].ConnContext = withConn
		if _, onlyWebhooks := l.(api.WebhookListener); onlyWebhooks {
			handler = s.withWebhooks(http.HandlerFunc(s.onlyProbes))
			servers[i].ConnContext = withRoomFor(s.hookPlaces)
		} else if !local {
			handler = s.withWebhooks(s.guard(l.Addr(), handler))
		} else {
			handler = s.local.around(handler)
		}
		servers[i].Handler = s.withCaller(handler)
		go func() { failed <- servers[i].Serve(l) }()
	}
	var err error
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	close(s.stopping)
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.stopWithin)
	defer cancel()
	for _, server := range servers {
		shut := server.Shutdown(stop)
		if errors.Is(shut, context.DeadlineExceeded) { // a client has not finished its request
			shut = server.Close()
		}
		err = errors.Join(err, shut)
	}
	return err
}

// route calls the mux, and turns its errors into JSON.
func (s *Server) route(w http.ResponseWriter, r *http.Request) {
	refuse, pattern := s.mux.Handler(r)
	if pattern != "" {
		s.mux.ServeHTTP(w, r)
		return
	}
	refused := statusOnly{ResponseWriter: w, status: http.StatusNotFound}
	refuse.ServeHTTP(&refused, r)
	s.fail(w, refused.status, fmt.Errorf("the API has no %s %s; see docs/reference/api.md", r.Method, r.URL.Path))
}

// pathName returns a name in the path. A browser cannot send "." or ".." there, not even escaped. So it sends "-", and
// the name in the query.
func pathName(r *http.Request, key string) string {
	if name := r.URL.Query().Get(key); name != "" && r.PathValue(key) == "-" {
		return name
	}
	return r.PathValue(key)
}

// statusOnly records the status of an answer, and discards the body.
type statusOnly struct {
	http.ResponseWriter
	status int
}

func (w *statusOnly) WriteHeader(status int)      { w.status = status }
func (w *statusOnly) Write(b []byte) (int, error) { return len(b), nil }

// maxSocketPath is the longest path that works on all systems, in bytes. Linux allows four more.
const maxSocketPath = 103

// ListenSocket listens on the socket in the data directory, with mode 0600. It replaces the socket of a dead
// host, and fails if another host is running.
func ListenSocket(ctx context.Context, path string) (net.Listener, error) {
	var d net.Dialer
	if conn, err := d.DialContext(ctx, "unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("another host is running on %s; start only one for each data directory", path)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("remove the socket of an earlier host: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	switch {
	case err != nil && len(path) > maxSocketPath:
		return nil, fmt.Errorf("%w: the path has %d bytes, but only %d are allowed; choose a shorter data directory", err, len(path), maxSocketPath)
	case err != nil:
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func (s *Server) healthz(w http.ResponseWriter, _ *http.Request) {
	if err := s.host.Alive(); err != nil {
		s.answer(w, http.StatusServiceUnavailable, map[string]string{"status": err.Error()})
		return
	}
	s.answer(w, http.StatusOK, map[string]string{"status": "ok"})
}

// readyz needs no token. But the reasons need the role read without a limit, because they contain the names of queues
// and handlers, and the addresses of brokers.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	s.answerReady(w, r, &s.unready, s.host.Unready)
}

// webhookHost is a Host that can take webhooks while it is not ready for other work.
type webhookHost interface {
	UnreadyForWebhooks(context.Context) []string
}

// readyForWebhooks is readyz on the listener for webhooks.
func (s *Server) readyForWebhooks(w http.ResponseWriter, r *http.Request) {
	if h, ok := s.host.(webhookHost); ok {
		s.answerReady(w, r, &s.noWebhooks, h.UnreadyForWebhooks)
		return
	}
	s.readyz(w, r)
}

func (s *Server) answerReady(w http.ResponseWriter, r *http.Request, last *recent[[]string], unready func(context.Context) []string) {
	why := last.get(readyFresh, func() []string {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), pingBudget)
		defer cancel()
		return unready(ctx)
	})
	status, word := http.StatusOK, "ready"
	if len(why) > 0 {
		status, word = http.StatusServiceUnavailable, "not ready"
	}
	if c := callerOf(r); !c.Has(api.Read) || c.Limited() {
		why = nil
	}
	s.answer(w, status, map[string]any{"status": word, "reasons": api.ListOf(why).Items})
}

// isLocal reports whether a request came through the socket.
func isLocal(r *http.Request) bool {
	_, local := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
	return local
}

// recent reuses an answer for a short time, however many clients ask.
type recent[T any] struct {
	mu sync.Mutex
	at time.Time
	v  T
}

func (r *recent[T]) get(fresh time.Duration, ask func() T) T {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.at) >= fresh {
		r.v, r.at = ask(), time.Now()
	}
	return r.v
}

func (s *Server) queues(w http.ResponseWriter, r *http.Request) {
	qs, err := s.view.Queues(r.Context())
	respond(s, w, api.ListOf(qs), err)
}

func (s *Server) runs(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	f := ledger.Filter{Queue: q.Get("queue"), Job: q.Get("job"), Outcome: q.Get("outcome"), ID: q.Get("id"), Text: q.Get("text"),
		Customer: q.Get("customer")}
	if deep := q.Get("deep"); deep != "" && deep != "true" && deep != "false" {
		s.fail(w, http.StatusBadRequest, fmt.Errorf("deep: %.100q is neither true nor false", deep))
		return
	}
	f.Deep = q.Get("deep") == "true"
	switch q.Get("end") {
	case "failed":
		f.Failed = true
	case "dead":
		f.Dead = true
	case "":
	default:
		s.fail(w, http.StatusBadRequest, fmt.Errorf("end: %q is neither failed nor dead", q.Get("end")))
		return
	}
	err := f.Validate()
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	for name, t := range map[string]*time.Time{"since": &f.Since, "before": &f.Before} {
		if v := q.Get(name); v != "" {
			if *t, err = time.Parse(time.RFC3339Nano, v); err != nil {
				s.fail(w, http.StatusBadRequest, fmt.Errorf("%s: %w", name, err))
				return
			}
		}
	}
	if f.Limit, err = api.Limit(q); err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	answerAll(s, w, r, f, s.view.Runs, s.view.AllRuns)
}

// enqueue sends the body as the payload of a message, whatever its content type is, so that curl works. The
// message gets the headers Guesthand-*, ce-*, x-*, traceparent, tracestate and Content-Type, the headers that sign a webhook,
// and any that names its customer.
func (s *Server) enqueue(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, api.MaxBody))
	if err != nil {
		s.badBody(w, err)
		return
	}
	m := drivers.Message{Job: r.PathValue("job"), Payload: body, Headers: drivers.Header{},
		ID: r.Header.Get(abi.HeaderID), Key: r.Header.Get("Idempotency-Key"), Priority: r.URL.Query().Get("priority")}
	if m.Key == "" {
		m.Key = r.Header.Get(abi.HeaderKey)
	}
	for name, values := range r.Header {
		secret := name == "Authorization" || name == "Cookie"
		if carried(name) || !secret && s.host.GroupsBy(r.PathValue("queue"), m.Job, name) {
			m.Headers[name] = values
		}
	}
	if v := r.URL.Query().Get("delay"); v != "" {
		d, err := config.ParseDuration(v)
		if err == nil && d < 0 {
			err = fmt.Errorf("%q is negative; write 500ms, 10s, 5m, 2h or 1d", v)
		}
		if err != nil {
			s.fail(w, http.StatusBadRequest, fmt.Errorf("delay: %w", err))
			return
		}
		if d > 0 {
			m.NotBefore = time.Now().Add(d)
		}
	}
	results, err := s.sendFitting(r.Context(), r.PathValue("queue"), []drivers.Message{m})
	if err == nil {
		err = results[0].Err
	}
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	s.answer(w, http.StatusAccepted, sentOf(results[0]))
}

func carried(name string) bool {
	lower := strings.ToLower(name)
	switch lower {
	case strings.ToLower(abi.HeaderID), strings.ToLower(abi.HeaderKey), strings.ToLower(abi.HeaderJob):
		return false
	}
	first, _, several := strings.Cut(lower, "-")
	return several && slices.Contains([]string{"guesthand", "ce", "x", "webhook", "svix"}, first) ||
		strings.HasSuffix(lower, "-signature") || lower == abi.HeaderTraceparent || lower == "tracestate" || lower == "content-type"
}

func (s *Server) send(w http.ResponseWriter, r *http.Request) {
	var req sendRequest
	if err := api.ReadJSON(w, r, &req); err != nil {
		s.badBody(w, err)
		return
	}
	if len(req.Messages) == 0 {
		s.fail(w, http.StatusBadRequest, fmt.Errorf("the request has 0 messages; send 1 to %d", api.MaxMessages))
		return
	}
	ms := make([]drivers.Message, len(req.Messages))
	for i, m := range req.Messages {
		ms[i] = m.Plain()
	}
	results, err := s.sendFitting(r.Context(), r.PathValue("queue"), ms)
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	var res sendResponse
	for _, one := range results {
		res.Messages = append(res.Messages, sentOf(one))
	}
	s.answer(w, http.StatusOK, res)
}

func (s *Server) badBody(w http.ResponseWriter, err error) {
	var large *http.MaxBytesError
	if errors.As(err, &large) {
		s.fail(w, http.StatusRequestEntityTooLarge, fmt.Errorf("body is over the limit of %d bytes", large.Limit))
		return
	}
	if errors.Is(err, errBodies) {
		s.fail(w, http.StatusServiceUnavailable, err)
		return
	}
	s.fail(w, http.StatusBadRequest, fmt.Errorf("body: %w", err))
}

func (s *Server) deadList(w http.ResponseWriter, r *http.Request) {
	limit, err := api.Limit(r.URL.Query())
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	c, queue, q := callerOf(r), r.PathValue("queue"), r.URL.Query()
	f, err := c.letterFilter(q)
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	// A page has fewer letters if they are large. Only an empty page means the end.
	var page letterPage
	cause, size := q.Get("cause"), 0
	err = service.DeadFiltererOf(s.host).EachDead(r.Context(), queue, f, q.Get("after"), func(l drivers.DeadLetter) bool {
		if c.seesLetter(queue, l) && (cause == "" || causes.Selects(cause, l)) {
			page.Items = append(page.Items, l)
			size += l.Size()
		}
		page.More = len(page.Items) == limit || size >= s.pageBytes
		return !page.More
	})
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	visible := c.visibleLetters(queue, page.Items)
	page.Summaries = summariesOf(visible)
	s.answerLetters(w, visible, func(letters []drivers.DeadLetter) any {
		page.Items = letters
		return page
	})
}

// letterPage is a part of a list of dead letters.
type letterPage struct {
	api.List[drivers.DeadLetter]
	More bool `json:"more,omitempty"` // the page is full, so more may follow
	// Summaries has each reason of several lines in one line, by the entry of its letter.
	Summaries map[string]string `json:"summaries,omitempty"`
}

func summariesOf(letters []drivers.DeadLetter) map[string]string {
	all := map[string]string{}
	for _, l := range letters {
		if summary := causes.Summary(l.Reason); summary != "" {
			all[l.Entry] = summary
		}
	}
	return all
}

func (s *Server) deadGet(w http.ResponseWriter, r *http.Request) {
	c, queue, id := callerOf(r), r.PathValue("queue"), pathName(r, "id")
	d, err := s.host.Dead(r.Context(), queue)
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	ls, err := d.GetDead(r.Context(), id)
	ls = c.visibleLetters(queue, ls)
	if !c.Covers(queue, "") && len(ls) == 0 && (err == nil || errors.Is(err, drivers.ErrNotFound)) {
		err = noLetter(id) // the same answer, whether another job has the id or not
	}
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	s.answerLetters(w, ls, func(ls []drivers.DeadLetter) any { return api.ListOf(ls) })
}

func (s *Server) deadReplay(w http.ResponseWriter, r *http.Request) {
	s.changeDead(w, r, drivers.DeadLetters.ReplayDead)
}

func (s *Server) deadDrop(w http.ResponseWriter, r *http.Request) {
	s.changeDead(w, r, drivers.DeadLetters.DropDead)
}

func (s *Server) changeDead(w http.ResponseWriter, r *http.Request, change func(drivers.DeadLetters, context.Context, string) error) {
	entry := pathName(r, "id")
	s.withDead(w, r, func(d drivers.DeadLetters) (any, error) {
		if err := callerOf(r).allowLetter(r.Context(), d, r.PathValue("queue"), entry); err != nil {
			return nil, err
		}
		return map[string]string{"entry": entry}, change(d, r.Context(), entry)
	})
}

func (s *Server) withDead(w http.ResponseWriter, r *http.Request, f func(drivers.DeadLetters) (any, error)) {
	d, err := s.host.Dead(r.Context(), r.PathValue("queue"))
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	v, err := f(d)
	respond(s, w, v, err)
}

func respond[T any](s *Server, w http.ResponseWriter, v T, err error) {
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	s.answer(w, http.StatusOK, v)
}

// statusOf returns the HTTP status for an error. With a 5xx, the request may or may not have been carried out.
func statusOf(err error) int {
	if given, ok := errors.AsType[*api.StatusError](err); ok {
		return given.Status
	}
	for _, known := range knownErrors() {
		if known.Status != 0 && errors.Is(err, known.Err) {
			return known.Status
		}
	}
	switch {
	case errors.Is(err, api.ErrForbidden):
		return http.StatusForbidden
	case errors.Is(err, drivers.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, drivers.ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, drivers.ErrUnsupported):
		return http.StatusUnprocessableEntity
	case errors.Is(err, host.ErrNoLedger), errors.Is(err, host.ErrNotCancelled):
		return http.StatusConflict
	case errors.Is(err, drivers.ErrTooLarge):
		return http.StatusRequestEntityTooLarge
	}
	var unknown interface{ NotFound() bool }
	if errors.As(err, &unknown) && unknown.NotFound() {
		return http.StatusNotFound
	}
	return http.StatusBadGateway
}

func (s *Server) fail(w http.ResponseWriter, status int, err error) {
	s.answer(w, status, errorResponse{toWire(err)})
}

func (s *Server) answer(w http.ResponseWriter, status int, v any) {
	var b bytes.Buffer
	if err := json.NewEncoder(&b).Encode(v); err != nil { // for example, a time in the year 10000
		s.log.Error("could not write an answer as JSON", "error", err)
		status = http.StatusInternalServerError
		b.WriteString(`{"error":{"text":"the host could not write the answer as JSON; see its log"}}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	if _, err := w.Write(b.Bytes()); err != nil {
		s.log.Debug("could not send an answer", "error", err)
	}
}

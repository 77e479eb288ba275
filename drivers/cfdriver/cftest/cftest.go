// Package cftest is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package has a server for tests of the Cloudflare driver. It was written from Cloudflare's API reference and
// documentation. It enforces the limits described there, keeps its messages when it restarts, and can be made to
// fail. If the documentation is ambiguous, it behaves in the less convenient way.
package cftest

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// Account and Token are the credentials that the server accepts.
const (
	Account = "023e105f4ecef8ad9ca31a8372d0c353"
	Token   = "a-token"
)

// Names of actions, for Fault and Calls.
const (
	ActionPull        = "pull"
	ActionAck         = "ack"
	ActionPush        = "push"
	ActionBatch       = "batch"
	ActionMetrics     = "metrics"
	ActionList        = "list"
	ActionGet         = "get"
	ActionCreate      = "create"
	ActionEdit        = "edit"
	ActionDelete      = "delete"
	ActionConsumers   = "consumers"
	ActionNewConsumer = "new consumer"
)

// Fault says what goes wrong with one request.
type Fault struct {
	// Status: the server answers with this error status, and RetryAfter, and does nothing.
	Status     int
	RetryAfter string
	// Lose: the server does what was asked, and breaks the connection.
	Lose bool
	// Hang: the server does nothing and never answers.
	Hang bool
	// Warn: these entries of an acknowledgement are not carried out, by index, acks first. The answer reports success
	// with a warning for each.
	Warn []int
	// Forget: the server reports an acknowledgement as successful, but does nothing.
	Forget bool
	// Unsuccessful: the server answers with status 200 and success false, and does nothing.
	Unsuccessful bool
}

// Server is a server with one account.
type Server struct {
	// URL is the base URL of the API.
	URL string

	addr  string
	state *state

	mu      sync.Mutex
	http    *http.Server
	conns   map[net.Conn]struct{}
	served  chan struct{}
	fault   func(action string, n int) *Fault
	calls   map[string]int
	silence bool
}

// Start runs a server on a free port until the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	l, err := net.Listen("tcp", servertest.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{addr: l.Addr().String(), state: newState(), calls: map[string]int{}, conns: map[net.Conn]struct{}{}}
	s.URL = "http://" + s.addr + "/client/v4"
	s.serve(l)
	t.Cleanup(s.stop)
	return s
}

func (s *Server) serve(l net.Listener) {
	srv := &http.Server{Handler: s, ReadHeaderTimeout: time.Minute, ConnState: s.track}
	served := make(chan struct{})
	s.mu.Lock()
	s.http, s.served = srv, served
	s.mu.Unlock()
	go func() {
		defer close(served)
		if err := srv.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) {
			panic(err) // the test's own listener
		}
	}()
}

// stop closes all connections.
func (s *Server) stop() {
	s.mu.Lock()
	srv, served := s.http, s.served
	s.mu.Unlock()
	_ = srv.Close() // the listener is closed even if this fails
	<-served
}

// Restart closes all connections and starts the server again, with its messages.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.stop()
	var l net.Listener
	for end := time.Now().Add(10 * time.Second); ; {
		var err error
		if l, err = net.Listen("tcp", s.addr); err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	s.serve(l)
}

func (s *Server) track(c net.Conn, now http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now == http.StateClosed || now == http.StateHijacked {
		delete(s.conns, c)
	} else {
		s.conns[c] = struct{}{}
	}
}

// Cut closes all connections. New ones work.
func (s *Server) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.Close() // it may be closed already
	}
}

// Fault sets a function that returns the fault for the n-th request of an action, from 1, or nil.
func (s *Server) Fault(f func(action string, n int) *Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault, s.calls = f, map[string]int{}
}

// Silence stops all answers, as on a half-open connection, until it is called with false.
func (s *Server) Silence(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silence = on
}

// Calls returns how many requests of an action came since the last call of Fault.
func (s *Server) Calls(action string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[action]
}

func (s *Server) next(action string) *Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls[action]++
	if s.silence {
		return &Fault{Hang: true}
	}
	if s.fault == nil {
		return nil
	}
	return s.fault(action, s.calls[action])
}

// hang waits until the client gives up or the server stops.
func hang(ctx context.Context) { <-ctx.Done() }

// Queue describes a queue for Add.
type Queue struct {
	Name      string
	Retention time.Duration // 4 days
	Delay     time.Duration
	// Consumer is "http_pull", "worker", or "" for no consumer.
	Consumer   string
	MaxRetries int // of the consumer; 3
	Dead       string
	Paused     bool
}

// Add creates a queue and returns its id.
func (s *Server) Add(o Queue) string {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	q := s.state.add(o.Name)
	if o.Retention > 0 {
		q.retention = o.Retention
	}
	q.delay, q.paused = o.Delay, o.Paused
	if o.Consumer != "" {
		c := newConsumer(o.Consumer)
		c.dead = o.Dead
		if o.MaxRetries > 0 {
			c.maxRetries = o.MaxRetries
		}
		q.consumer = c
	}
	return q.id
}

// Inject adds a message with any content type, like a Worker. Type v8 can only be read inside Workers.
func (s *Server) Inject(queue, contentType string, body []byte) {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	q := s.state.find(queue)
	q.put(&message{kind: contentType, body: body})
}

// Message is a message in a queue, as tests see it.
type Message struct {
	Type     string
	Body     string
	Attempts int
}

// Messages returns all messages of a queue, oldest first.
func (s *Server) Messages(queue string) (ms []Message) {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	q := s.state.find(queue)
	s.state.sweep(q)
	for e := q.messages.Front(); e != nil; e = e.Next() {
		m := e.Value.(*message)
		ms = append(ms, Message{Type: m.kind, Body: string(m.body), Attempts: m.attempts})
	}
	return ms
}

// Restrict sets the longest delay that the server accepts.
func (s *Server) Restrict(longestDelay time.Duration) {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	s.state.maxDelay = longestDelay
}

// EncodeJSON makes pulls return bodies of type json in base64, as the documentation's text says. By default they
// are plain, as in its sample answer and in reports of users.
func (s *Server) EncodeJSON() {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	s.state.encodeJSON = true
}

// CountFromZero makes a message's first pull show 0 attempts instead of 1.
func (s *Server) CountFromZero() {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	s.state.uncounted = 1
}

// RetryDelay sets the consumer's retry_delay, for retries that name no delay.
func (s *Server) RetryDelay(queue string, d time.Duration) {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	s.state.find(queue).consumer.retryDelay = d
}

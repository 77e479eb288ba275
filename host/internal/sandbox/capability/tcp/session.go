package tcp

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// maxConnects is how often a run may connect. Each closed connection blocks a local port for a minute.
const maxConnects = 1000

// connectionCost is the most memory of a connection: its buffer, a piece in each direction, and TLS.
const connectionCost = 4 * maxPiece

// session is the capability's part in a run.
type session struct {
	kind      *capability.Kind
	run       capability.Run
	grant     *grant // nil: not granted
	afterwork *capability.Afterwork

	// Only the run's goroutine uses these. They follow from calls and answers, so a replay has the same.
	connects int
	logins   map[string]login // by target, from its connect to its close
	failures map[string]error // by target, for errorOp
	failure  error            // the latest
	awaited  string           // the target of the latest call that has no answer yet

	moved atomic.Uint64 // bytes

	mu       sync.Mutex
	open     map[string]*connection // by target
	closed   []*connection          // those that the guest has closed before their bytes had arrived
	reserved int                    // for how many connections at once the run has memory
	refused  bool                   // a connection was over tcp.connections since the last AppendHoldings
}

var _ capability.Holder = (*session)(nil)

func begin(k *capability.Kind, r capability.Run, g any) capability.Session {
	s := &session{kind: k, run: r,
		logins: map[string]login{}, failures: map[string]error{}, open: map[string]*connection{}}
	if settings, granted := g.(drivers.Settings); granted {
		shared, ok := r.Started(k).Load(k.Key)
		if !ok && r.Starting() { // what a start leaves there is stored with its image, and a grant cannot be
			shared = grantOf(settings)
		} else if !ok {
			shared, _ = r.Started(k).LoadOrStore(k.Key, grantOf(settings))
		}
		s.grant = shared.(*grant)
		s.afterwork = r.Afterwork()
	}
	return s
}

// Admit implements capability.Session.
func (s *session) Admit(x *capability.Exchange) error {
	switch {
	case x.Op == allowedOp && s.grant == nil:
		return capability.ErrNotGranted // without a cause, because every socket asks
	case !x.Op.Taped():
		return nil
	case len(x.Body) > maxPiece:
		return fmt.Errorf("%w: one call can carry %s", capability.ErrTooLarge, bytesize.Text(maxPiece))
	}
	state, known := s.logins[x.Target]
	if !known || x.Op == connectOp {
		if err := s.admitServer(x); err != nil {
			return err
		}
	}
	switch {
	case x.Op == connectOp:
		s.logins[x.Target] = state
	case x.Op == closeOp:
		delete(s.logins, x.Target)
	case x.Op == writeOp && known && s.run.Taped():
		s.logins[x.Target] = state.follow(&x.Call)
	}
	s.awaited = x.Target
	return nil
}

func (s *session) admitServer(x *capability.Exchange) error {
	to, err := parseTarget(x.Target)
	to = s.byName(to)
	x.Own = to
	switch {
	case err != nil:
		return err
	case s.run.Durable():
		return fmt.Errorf("%w: a durable handler cannot use tcp, because %s", capability.ErrNotGranted, s.kind.NotDurable)
	case s.grant == nil || !to.in(s.grant.allow):
		return fmt.Errorf("%w: %s is not in tcp.allow", capability.ErrNotGranted, to)
	case x.Op != connectOp:
		return nil
	case s.connects == maxConnects:
		return fmt.Errorf("%w: a run may connect %d times; keep a connection open", capability.ErrTooLarge, maxConnects)
	}
	s.connects++
	return nil
}

// Do implements capability.Session.
func (s *session) Do(ctx context.Context, x *capability.Exchange) (a capability.Answer, err error) {
	switch x.Op {
	case allowedOp:
		a.Body = s.allowed(x.Target)
	case errorOp:
		a.Body = []byte(s.explain(x.Target))
	case unseenOp:
		if c := s.find(x.Target); c != nil {
			c.note(func(d *delivery) { d.missed(len(x.Body) > 0) })
		}
	case closeOp:
		if c := s.find(x.Target); c != nil {
			s.remove(x.Target, c)
		}
	case connectOp:
		err = s.connect(ctx, x)
	default:
		a.Body, err = s.transfer(ctx, x)
	}
	if err != nil && ctx.Err() != nil {
		err = capability.ErrLeft
	}
	return a, err
}

func (s *session) connect(ctx context.Context, x *capability.Exchange) error {
	c, err := s.add(x)
	if err != nil {
		return err
	}
	x.Copied()
	s.awaitRoom(ctx)
	if err = c.connect(ctx); err != nil {
		s.remove(x.Target, c)
	}
	return err
}

// transfer makes a call on an open connection.
func (s *session) transfer(ctx context.Context, x *capability.Exchange) ([]byte, error) {
	c, body := s.find(x.Target), bytes.Clone(x.Body)
	if c == nil {
		return nil, fmt.Errorf("%w: the connection %s is not open", capability.ErrUnavailable, x.Target)
	}
	if x.Op == writeOp {
		if err := s.count(c, body); err != nil {
			return nil, err
		}
		return nil, c.write(ctx, body, x.Copied)
	}
	x.Copied()
	switch x.Op {
	case tlsOp:
		return nil, c.startTLS(ctx, cmp.Or(string(body), c.to.host))
	case shutdownOp:
		return nil, c.shutdown(ctx)
	}
	piece, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	return piece, s.count(c, piece)
}

func (s *session) count(c *connection, piece []byte) error {
	if s.moved.Add(uint64(len(piece))) <= s.grant.bytes {
		return nil
	}
	err := fmt.Errorf("%w: connection to %s: a run may read and write only %s (tcp.bytes)",
		capability.ErrTooLarge, c.to, bytesize.Text(s.grant.bytes))
	c.breakWith(err)
	return err
}

func (s *session) add(x *capability.Exchange) (*connection, error) {
	target, to := x.Target, x.Own.(server)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.open[target] != nil:
		return nil, fmt.Errorf("%w: the connection %s is open already", capability.ErrMalformed, target)
	case len(s.open) >= s.grant.connections:
		s.refused = true
		return nil, fmt.Errorf("%w: connect to %s: a run may have only %d connections at once (tcp.connections)",
			capability.ErrTooLarge, to, s.grant.connections)
	}
	if len(s.open) == s.reserved {
		if err := x.Keep(connectionCost); err != nil {
			return nil, err
		}
		s.reserved++
	}
	s.open[target] = &connection{to: to, grant: s.grant, afterwork: s.afterwork}
	return s.open[target], nil
}

func (s *session) find(target string) *connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[target]
}

func (s *session) remove(target string, c *connection) {
	c.close(c.closed())
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.delivered() {
		s.closed = append(s.closed, c)
	}
	if s.open[target] == c { // the guest may have used the number again
		delete(s.open, target)
	}
}

// Answered implements capability.Session. Only a run's first failure is a warning, because libraries try again.
func (s *session) Answered(x *capability.Exchange) {
	if !x.Op.Taped() || errors.Is(x.Err, capability.ErrLeft) {
		return
	}
	s.noteAnswer(x)
	if x.Target == s.awaited && (x.Op != writeOp || x.Err != nil) { // after a write, a read may still wait
		s.awaited = ""
	}
	if x.Err == nil || x.Op == closeOp {
		return
	}
	if x.Op == connectOp && !s.run.Taped() { // a worker may try for days
		delete(s.logins, x.Target)
	}
	level := slog.LevelDebug
	if s.failure == nil {
		level = slog.LevelWarn
	}
	s.run.Log(level, "TCP connection failed", slog.Any(logkey.Error, x.Err))
	if len(s.failures) >= maxConnections { // guests ask at once, so the old ones are not needed
		clear(s.failures)
	}
	s.failure = x.Err
	s.failures[x.Target] = x.Err
}

// explain answers errorOp.
func (s *session) explain(target string) string {
	if s.run.Starting() {
		return "EACCES connections end with each message, so a module cannot connect while it starts; " +
			`connect in the handler, or set instances = "worker"`
	}
	err := s.failures[target]
	if err == nil {
		return "ECONNRESET the connection has ended with an earlier message"
	}
	return cmp.Or(names[s.kind.Known(err).Err], "ECONNRESET") + " " + causeOf(s.kind, err)
}

// Waits implements capability.Holder.
func (*session) Waits() {}

// Ends implements capability.Holder. All calls are over by then. An instance with open or failed connections is not
// used again, because its libraries would wait for sockets and timers that are gone.
func (s *session) Ends(end *abi.End) (reusable bool) {
	for _, c := range s.connections() {
		if end.Cause == abi.Returned {
			c.close(c.closed())
		} else {
			c.breakWith(c.closed())
		}
	}
	s.forgetDeliveries()
	s.explainEnd(end)
	return len(s.open) == 0 && s.failure == nil && s.awaited == ""
}

// explainEnd adds what has gone wrong with connections to the end of a run that has failed.
func (s *session) explainEnd(end *abi.End) {
	failed := end.Cause == abi.Timeout || end.Cause == abi.Returned && end.Outcome.Kind != abi.Success
	if failed && s.failure != nil { // many libraries report only that they have given up
		if cause := causeOf(s.kind, s.failure); !strings.Contains(end.Text, cause) {
			end.Text = strings.TrimSpace(end.Text + " (a connection had failed: " + cause + ")")
		}
	} else if end.Cause == abi.Timeout && s.awaited != "" {
		address, _, _ := strings.Cut(s.awaited, "/")
		end.Text += "; nothing more came from " + address + " (tcp.timeout ends such a wait earlier)"
	}
}

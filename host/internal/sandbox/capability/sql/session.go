package sql

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

const (
	// maxClients is how many connections a guest may have at once.
	maxClients = 100
	// maxStarted is the highest number that a connection with handshake settings may have while the module starts.
	maxStarted = 1000
	// shortAnswer is the initial capacity of a response, in bytes. It is enough for one short row.
	shortAnswer = 192
)

var errStarting = failure(codeNoConnection,
	`a module may connect while it starts, but statements need a message; move this one into the handler, or set instances = "worker"`)

// session is the state of the sql capability for one run. It implements capability.Session.
type session struct {
	kind    *capability.Kind
	run     capability.Run
	granted bool
	grant   grant
	clients map[uint64]*client
	worker  *worker // nil unless the session belongs to a worker instance

	holdings holdings

	portals     []*portal // the named portals that exist at the server
	portalCount int       // how many named portals were created so far
	noted       int       // how many bytes of results were encoded for the tape
	unrecorded  bool      // true once the run's record was abandoned as too large
	account

	phases map[*client]phase // nil unless this is a warm-up run

	client  *client
	command *command // the command for which the current call is made

	fault     error  // the database error that ends the run, or nil
	faultedAt string // the shape of the statement that caused fault
}

var (
	_ capability.Holder  = (*session)(nil)
	_ capability.Stepper = (*session)(nil)
)

func begin(k *capability.Kind, r capability.Run, g any) capability.Session {
	settings, granted := g.(drivers.Settings)
	s := &session{kind: k, run: r, granted: granted, grant: grantOf(settings)}
	if w, ok := r.(capability.Worker); ok {
		return newWorker(w, s)
	}
	return s
}

// seat returns the run's access to its database. It returns nil in a replay, which uses no database.
func (s *session) seat() *seat {
	own, _ := s.run.Seat().(*seat)
	return own
}

// taped reports whether a tape records the run's results, or replays them.
func (s *session) taped() bool { return s.run.Taped() && !s.unrecorded }

// notes reports whether the values and results of the run's statements must be encoded as JSON, for a tape or an
// observer.
func (s *session) notes() bool { return s.taped() || s.seat() != nil && s.seat().visit.Watched }

// Admit implements capability.Session.
func (s *session) Admit(x *capability.Exchange) error {
	switch host, _, _ := strings.Cut(x.Target, "/"); {
	case !s.granted:
		return fmt.Errorf(`%w: the handler has no database; in config.toml, add sql = "NAME" to its [handlers.JOB]`, capability.ErrNotGranted)
	case x.Op.Taped() && s.command == nil:
		return fmt.Errorf("%w: a guest sends its statements with %s", capability.ErrMalformed, sendOp.Name)
	case x.Op == sendOp && host != "" && s.grant.database != "" && !strings.EqualFold(host, s.grant.database):
		return fmt.Errorf("%[1]w: the handler may only connect to its database, and not to %.100[3]q; use the host %[2]s, as in postgres://%[2]s",
			capability.ErrNotGranted, s.grant.database, host)
	}
	return nil
}

// Answered implements capability.Session.
func (*session) Answered(*capability.Exchange) {}

// Do implements capability.Session.
func (s *session) Do(ctx context.Context, x *capability.Exchange) (capability.Answer, error) {
	if x.Op == sendOp || x.Op == turnOp {
		return s.relay(x)
	}
	cmd := s.command
	if cmd.result == nil {
		if s.seat() == nil {
			s.run.End(abi.End{Cause: abi.Load, Text: "sql: this run has no connection to database " + s.grant.database})
		}
		if s.blocked(s.client) {
			s.run.End(abi.End{Cause: abi.Limit, Text: "sql: " + errCopyBlocks.Error()})
		}
		var err error
		if commands := s.client.ahead(cmd); s.worker != nil {
			err = s.worker.execute(ctx, s, s.client, commands)
		} else {
			err = s.execute(ctx, s.client, commands)
		}
		if err != nil {
			s.fault = err
			s.faultedAt = x.Target
			return capability.Answer{}, fmt.Errorf("%w: %w", capability.ErrUnavailable, err)
		}
	}
	var a capability.Answer
	if s.client.flow != nil || (s.noted > capability.MaxRecord && s.mayStream()) {
		s.giveUpRecord()
	}
	if cmd.result == nil { // The result is being streamed, and is not complete yet.
		return a, nil
	}
	if cmd.result.err != nil {
		a.Status = http.StatusBadRequest
		a.Code = cmd.result.err.Code
	}
	if s.notes() && (!s.unrecorded || len(cmd.result.rows) == 0) {
		a.Body = cmd.result.note(cmd)
		s.noted += len(a.Body)
	}
	return a, nil
}

// numberOf returns the connection number in a call's target, which has the form HOST/NUMBER.
func numberOf(target string) (uint64, error) {
	_, digits, _ := strings.Cut(target, "/")
	return strconv.ParseUint(digits, 10, 64)
}

// relay passes bytes from the guest to the client of their connection, and returns the client's response.
func (s *session) relay(x *capability.Exchange) (a capability.Answer, err error) {
	n, err := numberOf(x.Target)
	if err != nil {
		return a, fmt.Errorf("%w: the target of %s is HOST/NUMBER", capability.ErrMalformed, sendOp.Name)
	}
	s.run.Charge(len(x.Body))
	c := s.clientOf(n)
	if x.Op == turnOp {
		turn := s.turn(c, x.Body)
		c.waiting = turn == turnWait
		return capability.Answer{Body: []byte(turn)}, nil
	}
	s.takesTurn(c)
	c.parts = x.TTL == takesParts && !s.run.Durable() && !s.run.Starting()
	a.Body, err = s.exchange(c, x.Body)
	if err == nil && s.run.Starting() && (len(c.in) > 0 || len(c.plan) > 0) {
		err = errors.New("while the module starts, each call must end where the driver waits for an answer")
	}
	switch {
	case errors.Is(err, errTooLarge):
		s.run.End(abi.End{Cause: abi.Limit, Text: fmt.Sprintf("sql: %v; %s", err, s.limitText())})
	case errors.Is(err, errSpool):
		s.run.End(abi.End{Cause: abi.Limit, Text: "sql: " + err.Error()})
	case errors.Is(err, errNoMemory):
		s.run.End(abi.End{Cause: abi.Interrupted, Text: "sql: " + err.Error()})
	case err != nil:
		s.run.End(abi.End{Cause: abi.Trap, Text: "sql: the handler does not follow PostgreSQL's protocol: " + err.Error()})
	case s.run.Starting():
		if delete(s.clients, n); len(c.initial) > 0 && n <= maxStarted {
			s.run.Started(s.kind).Store(n, packSettings(c.initial))
		} else if len(c.initial) > 0 {
			s.run.End(abi.End{Cause: abi.Limit, Text: fmt.Sprintf("sql: the module makes over %d connections while it starts", maxStarted)})
		}
	case c.closed:
		s.drop(c)
		delete(s.clients, n)
	}
	return a, nil
}

// clientOf returns the client for the guest's connection number n, and creates it if necessary. An unknown connection
// may have made its handshake while the module started, and then gets the settings of that handshake.
func (s *session) clientOf(n uint64) *client {
	if kept := s.run.Kept(s.kind); kept != nil {
		if *kept == nil {
			*kept = clients{}
		}
		s.clients = (*kept).(clients)
	} else if s.clients == nil {
		s.clients = map[uint64]*client{}
	}
	if s.clients[n] == nil {
		if len(s.clients) >= maxClients {
			s.instanceHoldings().refusedClients = true
			s.run.End(abi.End{Cause: abi.Limit, Text: fmt.Sprintf("sql: the handler has %d connections; close some, or use a pool", maxClients)})
		}
		s.clients[n] = newClient()
		if initial, ok := s.run.Started(s.kind).Load(n); ok {
			s.clients[n].begin(unpackSettings(initial.([]string)))
		}
	}
	return s.clients[n]
}

// drop ends a client's session, and rolls back its open transaction.
func (s *session) drop(c *client) {
	c.dropStreams()
	if s.seat() != nil && s.seat().transaction == nil {
		// The client's portals end with its server transaction, so they need no Close.
		s.portals = slices.DeleteFunc(s.portals, func(p *portal) bool { return p.client == c })
	}
	if c.open() && c.wrote && c.status != failed {
		s.run.Log(slog.LevelWarn, "sql: a transaction has written, but was not committed; it is rolled back")
	}
	if seat := s.seat(); seat != nil {
		seat.mode.drop(c)
	}
}

// limitText describes the limit sql.answer for an error message.
func (s *session) limitText() string {
	text := "the limit is " + bytesize.Text(uint64(s.grant.answer)) + " (sql.answer)"
	if s.run.Durable() {
		return "a durable run cannot stream, so " + text
	}
	return text
}

// ask returns the result of a command, from the server or from a tape. It returns nil while the command's streamed
// result is paused. If no result can be had, ask ends the run, because a guest that got an error could catch it, and
// succeed without its writes.
func (s *session) ask(c *client, cmd *command) *result {
	if s.run.Starting() {
		cmd.result = c.whileStarting(cmd)
		return cmd.result
	}
	if c.flow != nil && cmd.result == nil && c.flow.partial == nil {
		s.resume(c, cmd)
	}
	if !cmd.reported && (c.flow == nil || cmd.result != nil) {
		s.report(c, cmd)
	}
	if cmd.result == nil {
		return nil
	}
	s.checkDemotion(c, cmd)
	cmd.asked = true
	cmd.copy.data.clear()
	cmd.copy.tail = nil
	c.note(cmd)
	return cmd.result
}

// report makes the capability call for a command, so that tapes and traces see the statement. The tape answers the call
// in a replay, and the method Do otherwise.
func (s *session) report(c *client, cmd *command) {
	op := executeOp
	call := capability.Call{}
	if cmd.describe {
		op = describeOp
	}
	call.Name = op.Name
	if s.notes() && !cmd.describe {
		call.Target, call.Body = cmd.note()
	} else {
		call.Target = cmd.Shape(nil)
	}
	if cmd.Kind == statement.Empty {
		call.Target = "COMMIT" // the empty statement stands for the implicit commit; see client.sync
	}
	s.client = c
	s.command = cmd
	x := s.run.Do(s.kind, op, call)
	s.command = nil
	if s.fault != nil {
		s.fail()
	}
	cmd.reported = true
	if c.flow == nil && (cmd.result == nil || s.taped()) {
		// Decode the result from its JSON form, so that a recorded run gets exactly the bytes that its replay will get.
		cmd.result = noted(cmd, x)
	}
}

// fail ends the run because of the error in s.fault.
func (s *session) fail() { s.run.End(s.faultEnd()) }

func (s *session) faultEnd() abi.End {
	text := "sql: " + s.fault.Error()
	if s.faultedAt != "" {
		text += ", at: " + drivers.Abridge(s.faultedAt, maxShown)
	}
	if errors.Is(s.fault, pool.ErrTooLarge) {
		remedy := "read fewer rows at a time, or raise it"
		if s.client.parts {
			remedy = "raise it; it holds for each row, and for notices"
		}
		return abi.End{Cause: abi.Limit, Text: text + "; " + s.limitText() + ": " + remedy}
	}
	seat := s.seat()
	if s.worker != nil && s.worker.messageSeat() != nil {
		// Use the message's seat, which knows how often the message was interrupted before.
		seat = s.worker.messageSeat()
	}
	return seat.endFor(s.fault, text)
}

// Waits implements capability.Holder.
func (s *session) Waits() {
	if seat := s.seat(); seat != nil {
		seat.mode.waits()
	}
}

// MidStep implements capability.Stepper.
func (s *session) MidStep() bool {
	for _, c := range s.clients {
		if c.open() && (c.acted || c.isolation > statement.ReadCommitted) {
			return true
		}
	}
	return false
}

// CommitStep implements capability.Stepper.
func (s *session) CommitStep(ctx context.Context, name string) {
	if s.MidStep() {
		s.run.End(abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent,
			Text: "sql: a durable handler must commit or roll back its transaction before it makes another call or sleeps"}})
	}
	if seat := s.seat(); seat != nil {
		s.fault = seat.transaction.commitStep(ctx, name)
		s.faultedAt = "COMMIT"
		if s.fault != nil {
			s.run.Resume()
			s.fail()
		}
	}
}

// Ends implements capability.Holder.
func (s *session) Ends(end *abi.End) (reusable bool) {
	s.endTurns(end)
	reusable = s.endStreams(end)
	for _, c := range s.clients {
		if c.hasSessionState && reusable && end.Cause == abi.Returned && s.seat() != nil && s.run.Kept(s.kind) != nil {
			c.hasSessionState = !s.seat().leavesNothing(c)
		}
		if end.Cause == abi.Returned && end.Outcome.Kind == abi.Success {
			s.drop(c)
		}
		spoiled := c.hasSessionState && c.opening == nil // in a warm-up run, Leaves judges the session's state
		reusable = reusable && !c.open() && !spoiled && !c.skipping && len(c.in)+len(c.plan) == 0
	}
	s.explainTimeout(end)
	return reusable
}

// Spoiled implements capability.Spoiler.
func (s *session) Spoiled() string {
	for _, c := range s.clients {
		switch {
		case c.open():
			return "a transaction stays open"
		case c.hasSessionState && c.stateStatement != nil:
			return "a statement may have left something in its session: " + drivers.Abridge(c.stateStatement.Shape(nil), maxShown)
		case c.hasSessionState:
			return "a function has left a lock, a table or a setting in its session"
		}
	}
	return "the database's answer was not read to its end"
}

func (s *session) explainTimeout(end *abi.End) {
	seat := s.seat()
	if end.Cause != abi.Timeout || seat == nil {
		return
	}
	if s.fault != nil {
		end.Text += " while the database worked on: " + drivers.Abridge(s.faultedAt, maxShown)
	}
	if cause := seat.timeoutCause(); cause != nil {
		*end = seat.endFor(cause, end.Text+"; "+cause.Error())
	}
}

package sql

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// errTooLarge means that the guest has sent more data, or has made the host keep more, than the setting sql.answer
// allows.
var errTooLarge = errors.New("too large")

// client is the host's side of one database connection of a guest. This file turns the guest's protocol messages into a
// plan, which is a list of steps to answer. batch.go carries out the plan.
type client struct {
	in         []byte // bytes from the guest that are not handled yet, such as an incomplete message
	statements map[string]*prepared
	portals    map[string]*command
	plan       []item
	skipping   bool     // true after an error, while messages are ignored until the next Sync
	copying    *command // the COPY FROM that waits for its data, or nil
	introduced bool
	waiting    bool // true if the guest was told to wait before it sends; see turn.go
	closed     bool
	// choseReadOnly is true if the guest may have made its session read-only.
	choseReadOnly bool

	// The next two fields are used only in worker instances.
	// mixedUse is true if the next statement comes from a message while the open transaction belongs to background
	// work, or the other way round.
	mixedUse   bool
	rolledBack bool // true if the server has rolled back the transaction that the guest still has open

	parts  bool  // true if the guest accepts a response in several parts
	unread spool // the parts of a response that the guest has not read yet
	flow   *flow // nil unless a streaming statement is paused

	// Bytes that the host keeps for the statements, for the portals, and for the plan.
	named, bound, planned int

	opening *opening // nil unless a warm-up run has used the connection

	state
}

// item is one step of a client's plan. An item with a command answers a Describe, an Execute or both. An item without a
// command is a Sync, or has a fixed reply.
type item struct {
	command           *command
	describe, execute bool
	simple            bool // true if the item comes from a Query message (the simple protocol)
	maxRows           int  // the row limit of an Execute; 0 means all rows

	reply []byte
	fails bool // true if the reply is an error
	sync  bool
}

// entrySize is about what an item, a statement or a portal costs beside its texts, in bytes.
const entrySize = 256

func newClient() *client {
	return &client{statements: map[string]*prepared{}, portals: map[string]*command{}, state: state{status: idle}}
}

func (c *client) size() int {
	n := entrySize + len(c.in) + c.named + c.bound + c.planned + c.stateBytes + c.suspended
	if len(c.plan) > 0 && c.plan[0].command != nil {
		n += c.plan[0].command.copy.size()
	}
	return n
}

// write handles bytes that the guest has sent, and appends to out what a server would answer.
func (c *client) write(out, data []byte, s *session) ([]byte, error) {
	c.in = append(c.in, data...)
	for !c.closed && !c.paused() {
		kind, body, rest, err := cut(c.in, s.grant.answer)
		if errors.Is(err, errIncomplete) {
			break
		}
		c.in = rest
		if err == nil {
			out, err = c.take(out, kind, body, s)
		}
		if err == nil {
			err = s.fits(c, len(out))
		}
		if err != nil {
			return nil, err
		}
	}
	if len(c.in) < len(data) { // Copy the remainder, so that the large array is freed. The method size counts only the remainder.
		c.in = append([]byte(nil), c.in...)
	}
	return out, nil
}

// take handles one protocol message of the guest.
func (c *client) take(out []byte, kind byte, body []byte, s *session) (_ []byte, err error) {
	switch {
	case c.copying != nil:
		return c.takeCopy(out, kind, body, s)
	case kind == 'X':
		c.closed = true
		return out, nil
	case kind == handshakeKind:
		return c.greet(out, body, s.grant.greeting)
	case kind == 'S':
		c.addSync()
		return c.run(out, s)
	case kind == 'H' && len(c.in) == 0:
		// A Flush runs the plan only if it is the last message. Otherwise the driver does not wait for a response here.
		return c.run(out, s)
	case c.skipping, kind == 'H', kind == 'd', kind == 'c', kind == 'f':
		// CopyData, CopyDone and CopyFail can arrive here after a COPY has failed, and are ignored.
		return out, nil
	}
	c.planned += len(body)
	switch kind {
	case 'Q':
		if err = decoded(body, func(m *pgproto3.Query) error { return c.query(m.String, s.grant.answer) }); err == nil {
			return c.run(out, s)
		}
	case 'P':
		err = decoded(body, func(m *pgproto3.Parse) error { return c.parse(m, s.run.Starting()) })
	case 'B':
		err = decoded(slices.Clone(body), c.bind) // clone the body, because the decoded parameters point into it
	case 'D':
		err = decoded(body, c.describe)
	case 'E':
		err = decoded(body, c.execute)
	case 'C':
		err = decoded(body, func(m *pgproto3.Close) error { return c.close(m, s) })
	}
	return out, err
}

// decoded decodes a protocol message and passes it to f. It recovers from panics, because pgproto3's decoders expect
// well-formed input, and some of them trust a length field.
func decoded[M any, P interface {
	*M
	Decode([]byte) error
}](body []byte, f func(P) error) error {
	m := P(new(M))
	if err := safely(func() error { return m.Decode(body) }); err != nil {
		return fmt.Errorf("a malformed %s message: %w", fmt.Sprintf("%T", m)[len("*pgproto3."):], err)
	}
	return f(m)
}

func safely(decode func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	return decode()
}

func (c *client) add(it item) {
	if c.plan == nil {
		c.plan = make([]item, 0, 4) // the usual plan has Parse, Bind, Execute and Sync
	}
	c.plan = append(c.plan, it)
	c.planned = c.planned + entrySize
}

// These replies are always the same, so they are encoded once.
var (
	parseComplete = put(nil, &pgproto3.ParseComplete{})
	bindComplete  = put(nil, &pgproto3.BindComplete{})
	closeComplete = put(nil, &pgproto3.CloseComplete{})
)

// refuse adds an error response to the plan. The error also aborts the guest's transaction, as an error from the server
// does.
func (c *client) refuse(code, format string, args ...any) {
	cmd := commandOf("?")
	cmd.refusal = failure(code, format, args...)
	c.add(item{command: cmd, execute: true})
}

func (c *client) addSync() {
	for _, it := range slices.Backward(c.plan) {
		if it.command != nil && (it.command.result == nil || it.command.result.suspended) {
			it.command.last = true
			break
		}
	}
	c.add(item{sync: true})
}

func (c *client) query(text string, maximum int) error {
	all, ok := statement.Split(text, maximum/entrySize)
	if !ok {
		return fmt.Errorf("%w: a query of over %d statements", errTooLarge, maximum/entrySize)
	}
	if len(all) == 0 {
		all = []string{""}
	}
	for _, one := range all {
		c.addExecute(item{command: commandOf(one), describe: true, simple: true})
	}
	c.addSync()
	return nil
}

func (c *client) parse(m *pgproto3.Parse, starting bool) error {
	if starting && m.Name != "" {
		// Refuse named statements during the module's start. The memory image would remember the name, but the host
		// would not.
		c.add(item{reply: put(nil, errStarting), fails: true})
		return nil
	}
	c.forget(m.Name)
	c.statements[m.Name] = &prepared{Statement: statement.Recall(m.Query), types: m.ParameterOIDs}
	c.named += entrySize + len(m.Name) + c.statements[m.Name].size()
	c.add(item{reply: parseComplete})
	return nil
}

func (p *prepared) size() int { return len(p.Text) + 4*len(p.types) }

func (c *client) forget(name string) {
	if p := c.statements[name]; p != nil {
		c.named -= entrySize + len(name) + p.size()
		delete(c.statements, name)
	}
}

// find returns the prepared statement with this name. If none exists, find adds an error to the plan and returns nil.
func (c *client) find(name string) *prepared {
	p := c.statements[name]
	if p == nil {
		c.refuse(codeNoStatement, "prepared statement %.63q does not exist", name)
	}
	return p
}

func (c *client) bind(m *pgproto3.Bind) error {
	p := c.find(m.PreparedStatement)
	if p == nil {
		return nil
	}
	name := m.DestinationPortal
	m.DestinationPortal = ""
	m.PreparedStatement = ""
	c.dropPortal(name)
	c.portals[name] = &command{prepared: p, bind: *m, boundAs: name}
	c.bound += c.portals[name].size() + len(name)
	c.planned += p.size() // the host sends the statement's text to the server again for each Bind
	c.add(item{reply: bindComplete})
	return nil
}

// portalSize is how many bytes a portal is assumed to cost. The number covers the column descriptions of a result, and
// still lets a guest have a few thousand portals.
const portalSize = 4 << 10

// size returns about how many bytes the host keeps for a portal, not counting its rows.
func (cmd *command) size() int {
	n := portalSize + cmd.prepared.size() + 2*(len(cmd.bind.ParameterFormatCodes)+len(cmd.bind.ResultFormatCodes))
	for _, p := range cmd.bind.Parameters {
		n += 24 + len(p)
	}
	return n
}

func (c *client) dropPortal(name string) {
	if cmd := c.portals[name]; cmd != nil {
		c.bound -= cmd.size() + len(name)
		if cmd.sent > 0 && !slices.ContainsFunc(c.plan, func(it item) bool { return it.command == cmd }) {
			c.dropRows(cmd)
		}
		delete(c.portals, name)
	}
}

func (c *client) describe(m *pgproto3.Describe) error {
	switch m.ObjectType {
	case 'S':
		if p := c.find(m.Name); p != nil {
			c.planned += p.size()
			c.add(item{command: description(p), describe: true})
		}
	case 'P':
		cmd := c.portals[m.Name]
		if cmd == nil { // The name may be that of a cursor from DECLARE. Describing a FETCH gives the cursor's columns.
			cmd = commandOf(`FETCH "` + strings.ReplaceAll(cmp.Or(m.Name, "?"), `"`, `""`) + `"`)
		}
		c.planned += cmd.prepared.size()
		c.add(item{command: cmd, describe: true})
	default:
		return fmt.Errorf("a Describe message is about S or P, not %q", m.ObjectType)
	}
	return nil
}

// description returns the command that describes a prepared statement. The server is asked only about plain statements,
// because the other kinds have neither parameters nor rows.
func description(p *prepared) *command {
	cmd := &command{prepared: p, describe: true}
	if p.Kind != statement.Plain {
		cmd.result = &result{params: p.types}
		cmd.asked = true
	}
	return cmd
}

func (c *client) execute(m *pgproto3.Execute) error {
	cmd := c.portals[m.Portal]
	if cmd == nil {
		c.refuse(codeNoPortal, "portal %.63q does not exist", m.Portal)
		return nil
	}
	it := item{command: cmd, maxRows: int(int32(m.MaxRows))}
	if n := len(c.plan) - 1; n >= 0 && c.plan[n].command == cmd && !c.plan[n].execute {
		// Join the Execute with the Describe before it, so that one round trip answers both.
		it.describe = true
		c.plan = c.plan[:n]
		cmd.described = true
	}
	c.addExecute(it)
	return nil
}

func (c *client) addExecute(it item) {
	if cmd := it.command; !cmd.asked {
		cmd.refusal = unsupported(cmd.Statement)
		cmd.result = c.ownResult(cmd)
		cmd.asked = cmd.result != nil
	}
	it.execute = true
	c.add(it)
}

// ownResult carries out a statement that only concerns the prepared statements which the host keeps for the client,
// such as DEALLOCATE. It returns nil if the server must run the statement.
func (c *client) ownResult(cmd *command) *result {
	switch {
	case cmd.Kind == statement.Empty:
		return &result{}
	case cmd.Kind == statement.Deallocate && cmd.Name != "" && c.statements[cmd.Name] != nil:
		c.forget(cmd.Name)
		return &result{tag: "DEALLOCATE"}
	case cmd.Kind == statement.Deallocate && cmd.Name == "", cmd.Kind == statement.DiscardAll && !c.open():
		clear(c.statements)
		c.named = 0
		c.hasSessionState = c.hasSessionState || (cmd.Kind == statement.DiscardAll && len(c.fromHook) > 0)
		if !c.hasSessionState && !slices.ContainsFunc(c.plan, func(it item) bool { return it.execute }) {
			// Answer here only if the server's session has nothing to discard either.
			return &result{tag: cmd.Verb + " ALL"}
		}
	}
	return nil
}

func (c *client) close(m *pgproto3.Close, s *session) error {
	switch m.ObjectType {
	case 'S':
		c.forget(m.Name)
	case 'P':
		if cmd := c.portals[m.Name]; cmd != nil {
			s.warnOfUnread(cmd)
		}
		c.dropPortal(m.Name)
	default:
		return fmt.Errorf("a Close message is about S or P, not %q", m.ObjectType)
	}
	c.add(item{reply: closeComplete})
	return nil
}

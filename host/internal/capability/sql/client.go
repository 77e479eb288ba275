package sql

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// errTooLarge means that the guest has sent, or made the host keep, more than the key answer allows.
var errTooLarge = errors.New("too large")

// client is one connection of a guest. This file turns its messages into a plan, and batch.go carries that out.
type client struct {
	in         []byte // the beginning of a message
	statements map[string]*prepared
	portals    map[string]*work
	plan       []item
	skipping   bool  // after an error, until Sync
	copying    *work // waits for its data
	introduced bool
	waiting    bool // for its turn
	closed     bool
	// choseReadOnly is true if the guest may have made its session read-only.
	choseReadOnly bool

	// Only in a worker.
	intruded bool // its next statement comes from another side than its open unit
	cutOff   bool // the server has rolled that unit back

	parts  bool  // the guest takes answers in parts
	unread spool // those that it has not got
	flow   *flow // nil unless a statement is paused

	// Bytes that the host keeps for the statements, for the portals, and for the plan.
	named, bound, planned int

	state
}

// item is a step of the plan. With a work it answers a Describe, an Execute or both; else it is a Sync or has a reply.
type item struct {
	work              *work
	describe, execute bool
	simple            bool // it comes from a Query
	most              int  // rows; 0: all

	reply []byte
	fails bool // the reply is an error
	sync  bool
}

// entrySize is about what an item, a statement or a portal costs beside its texts, in bytes.
const entrySize = 256

func newClient() *client {
	return &client{statements: map[string]*prepared{}, portals: map[string]*work{}, state: state{status: idle}}
}

func (c *client) size() int {
	n := entrySize + len(c.in) + c.named + c.bound + c.planned + c.kept + c.suspended
	if len(c.plan) > 0 && c.plan[0].work != nil {
		n += c.plan[0].work.copy.size()
	}
	return n
}

// write takes bytes of the guest, and appends what a server would answer.
func (c *client) write(out, data []byte, s *session) ([]byte, error) {
	c.in = append(c.in, data...)
	for !c.closed && !c.paused() {
		kind, body, rest, err := cut(c.in, s.grant.answer)
		if errors.Is(err, errIncomplete) {
			break
		}
		if c.in = rest; err == nil {
			out, err = c.take(out, kind, body, s)
		}
		if err == nil {
			err = s.fits(c, len(out))
		}
		if err != nil {
			return nil, err
		}
	}
	if len(c.in) < len(data) { // the rest of the array is not counted
		c.in = append([]byte(nil), c.in...)
	}
	return out, nil
}

// take handles one message.
func (c *client) take(out []byte, kind byte, body []byte, s *session) (_ []byte, err error) {
	switch {
	case c.copying != nil:
		return c.takeCopy(out, kind, body, s)
	case kind == 'X':
		c.closed = true
		return out, nil
	case kind == opening:
		return c.greet(out, body, s.grant.greeting)
	case kind == 'S':
		c.addSync()
		return c.run(out, s)
	case kind == 'H' && len(c.in) == 0: // otherwise the driver does not wait here
		return c.run(out, s)
	case c.skipping, kind == 'H', kind == 'd', kind == 'c', kind == 'f': // the last three follow a COPY that has failed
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
		err = decoded(slices.Clone(body), c.bind) // the parameters point into it
	case 'D':
		err = decoded(body, c.describe)
	case 'E':
		err = decoded(body, c.execute)
	case 'C':
		err = decoded(body, func(m *pgproto3.Close) error { return c.close(m, s) })
	}
	return out, err
}

// decoded gives f a message. The decoders are written for the messages of servers, and some trust a length.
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
		c.plan = make([]item, 0, 4) // Parse, Bind, Execute and Sync
	}
	c.plan, c.planned = append(c.plan, it), c.planned+entrySize
}

// The replies that never differ.
var (
	parseComplete = put(nil, &pgproto3.ParseComplete{})
	bindComplete  = put(nil, &pgproto3.BindComplete{})
	closeComplete = put(nil, &pgproto3.CloseComplete{})
)

// refuse plans an error that also fails the transaction, as one of the server does.
func (c *client) refuse(code, format string, args ...any) {
	w := workOf("?")
	w.refusal = failure(code, format, args...)
	c.add(item{work: w, execute: true})
}

func (c *client) addSync() {
	for _, it := range slices.Backward(c.plan) {
		if it.work != nil && (it.work.result == nil || it.work.result.suspended) {
			it.work.last = true
			break
		}
	}
	c.add(item{sync: true})
}

func (c *client) query(text string, most int) error {
	all, ok := statement.Split(text, most/entrySize)
	if !ok {
		return fmt.Errorf("%w: a query of over %d statements", errTooLarge, most/entrySize)
	}
	if len(all) == 0 {
		all = []string{""}
	}
	for _, one := range all {
		c.addExecute(item{work: workOf(one), describe: true, simple: true})
	}
	c.addSync()
	return nil
}

func (c *client) parse(m *pgproto3.Parse, starting bool) error {
	if starting && m.Name != "" { // the image would have the name, and the host would not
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

// find returns a statement, or plans an error and returns nil.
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
	m.DestinationPortal, m.PreparedStatement = "", ""
	c.dropPortal(name)
	c.portals[name] = &work{prepared: p, bind: *m, boundAs: name}
	c.bound += c.portals[name].size() + len(name)
	c.planned += p.size() // the server gets the text each time
	c.add(item{reply: bindComplete})
	return nil
}

// portalSize leaves room for the columns of a result, so that a guest can have some thousand portals.
const portalSize = 4 << 10

// size counts a portal without its rows.
func (w *work) size() int {
	n := portalSize + w.prepared.size() + 2*(len(w.bind.ParameterFormatCodes)+len(w.bind.ResultFormatCodes))
	for _, p := range w.bind.Parameters {
		n += 24 + len(p)
	}
	return n
}

func (c *client) dropPortal(name string) {
	if w := c.portals[name]; w != nil {
		if c.bound -= w.size() + len(name); w.sent > 0 && !slices.ContainsFunc(c.plan, func(it item) bool { return it.work == w }) {
			c.dropRows(w)
		}
		delete(c.portals, name)
	}
}

func (c *client) describe(m *pgproto3.Describe) error {
	switch m.ObjectType {
	case 'S':
		if p := c.find(m.Name); p != nil {
			c.planned += p.size()
			c.add(item{work: description(p), describe: true})
		}
	case 'P':
		w := c.portals[m.Name]
		if w == nil { // it may come from DECLARE
			w = workOf(`FETCH "` + strings.ReplaceAll(cmp.Or(m.Name, "?"), `"`, `""`) + `"`)
		}
		c.planned += w.prepared.size()
		c.add(item{work: w, describe: true})
	default:
		return fmt.Errorf("a Describe message is about S or P, not %q", m.ObjectType)
	}
	return nil
}

// description returns the work that describes a statement. The server is only asked about statements that can have values.
func description(p *prepared) *work {
	w := &work{prepared: p, describe: true}
	if p.Kind != statement.Plain {
		w.result, w.asked = &result{params: p.types}, true
	}
	return w
}

func (c *client) execute(m *pgproto3.Execute) error {
	w := c.portals[m.Portal]
	if w == nil {
		c.refuse(codeNoPortal, "portal %.63q does not exist", m.Portal)
		return nil
	}
	it := item{work: w, most: int(int32(m.MaxRows))}
	if n := len(c.plan) - 1; n >= 0 && c.plan[n].work == w && !c.plan[n].execute { // one round trip answers both
		it.describe, c.plan = true, c.plan[:n]
		w.described = true
	}
	c.addExecute(it)
	return nil
}

func (c *client) addExecute(it item) {
	if w := it.work; !w.asked {
		w.refusal = unsupported(w.Statement)
		w.result = c.ownResult(w)
		w.asked = w.result != nil
	}
	it.execute = true
	c.add(it)
}

// ownResult carries out a statement that is only about what the client keeps. For others it returns nil.
func (c *client) ownResult(w *work) *result {
	switch {
	case w.Kind == statement.Empty:
		return &result{}
	case w.Kind == statement.Deallocate && w.Name != "" && c.statements[w.Name] != nil:
		c.forget(w.Name)
		return &result{tag: "DEALLOCATE"}
	case w.Kind == statement.Deallocate && w.Name == "", w.Kind == statement.DiscardAll && !c.open():
		clear(c.statements)
		if c.named = 0; !c.stays && !slices.ContainsFunc(c.plan, func(it item) bool { return it.execute }) { // else the server may have more
			return &result{tag: w.Verb + " ALL"}
		}
	}
	return nil
}

func (c *client) close(m *pgproto3.Close, s *session) error {
	switch m.ObjectType {
	case 'S':
		c.forget(m.Name)
	case 'P':
		if w := c.portals[m.Name]; w != nil {
			s.warnOfUnread(w)
		}
		c.dropPortal(m.Name)
	default:
		return fmt.Errorf("a Close message is about S or P, not %q", m.ObjectType)
	}
	c.add(item{reply: closeComplete})
	return nil
}

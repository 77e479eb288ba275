package pool

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// Errors of a Conn. After either error, the connection is closed, and Broken returns true.
var (
	ErrLost     = errors.New("lost the connection")
	ErrTooLarge = errors.New("the answer is too large")
)

// Conn is a connection to the server. Package pgconn opens the connection, and cancels its statements. But Conn reads
// the protocol messages itself, because the host passes rows on to the guest without decoding them.
type Conn struct {
	// Status is the transaction status from the server's last ReadyForQuery. It is 'I' outside a transaction.
	Status byte
	// Unsynced is true if messages were sent to the server since its last ReadyForQuery.
	Unsynced bool
	// Restore has the statements that must follow each RESET ALL. Behind a proxy, RESET ALL also forgets the settings
	// of the handshake, and these statements set them again.
	Restore []string

	pool     *Pool
	pg       *pgconn.PgConn
	source   source
	in       *bufio.Reader
	out      []byte
	err      error             // the first error from encoding a queued message
	written  chan error        // receives the result of each write to the socket
	settings map[string]string // the values that the reported settings had when the connection was opened
	changed  map[string]bool   // the reported settings whose values now differ from those in settings
	broken   bool
	readOnly bool // true if the server has last reported the session as read-only
	refused  bool // true if the server has refused a write as read-only since Get returned the connection
	opened   time.Time
	used     time.Time
}

// reported are the settings that decide how values are formatted. The server reports each change of these settings.
var reported = []string{"client_encoding", "DateStyle", "IntervalStyle", "TimeZone", "standard_conforming_strings"}

func newConn(ctx context.Context, p *Pool, pg *pgconn.PgConn) (*Conn, error) {
	c := &Conn{Status: 'I', pool: p, pg: pg, source: source{socket: pg.Conn()}, settings: map[string]string{},
		changed: map[string]bool{}, written: make(chan error, 1), opened: time.Now()}
	c.in = bufio.NewReaderSize(&c.source, buffer)
	err := pg.SyncConn(ctx)
	for _, name := range reported {
		c.settings[name] = pg.ParameterStatus(name)
	}
	if err == nil {
		_, err = c.Query(ctx, "RESET ALL")
	}
	for _, name := range slices.Sorted(maps.Keys(c.changed)) {
		c.Restore = append(c.Restore, "SET "+name+" = "+Quote(c.settings[name]))
	}
	if err == nil && len(c.Restore) > 0 {
		_, err = c.Query(ctx, c.Restore...)
	}
	if err == nil {
		err = c.learnRole(ctx)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// Quote returns a text as an SQL string constant, which is valid with any value of standard_conforming_strings.
func Quote(s string) string { return "E'" + quoter.Replace(s) + "'" }

var quoter = strings.NewReplacer(`\`, `\\`, `'`, `''`)

// Setting returns the value that one of the reported settings, such as TimeZone, has in a new session.
func (c *Conn) Setting(name string) string { return c.settings[name] }

// Broken reports whether the connection is closed.
func (c *Conn) Broken() bool { return c.broken }

// Queue adds messages for the next Exchange.
func (c *Conn) Queue(ms ...pgproto3.FrontendMessage) {
	for _, m := range ms {
		if c.err == nil {
			c.out, c.err = m.Encode(c.out)
		}
	}
}

// buffer is the size of the read buffer. A socket also accepts a write of this size without blocking, even if its peer
// does not read.
const buffer = 16 << 10

// Exchange sends the queued messages. It then passes each message from the server to the function each, until each
// reports the last message. A body is valid only until each returns. Before a message is read, reserve is called with
// its size, and can refuse it.
//
// If Exchange returns an error, it has closed the connection, and has asked the server to cancel the statement.
func (c *Conn) Exchange(ctx context.Context, reserve func(size int) error, each func(kind byte, body []byte) (last bool, err error)) error {
	if c.broken {
		return ErrLost
	}
	socket := c.pg.Conn()
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() }) // the pending read then fails, and reports the error
	c.Unsynced = true
	err := c.err
	switch {
	case err != nil:
		c.written <- nil
	case len(c.out) <= buffer:
		c.write(c.out)
		c.out = c.out[:0]
	default:
		// Write concurrently. The server may answer before it has read everything, and stops reading if nobody reads
		// its answers.
		go c.write(c.out)
		c.out = nil
	}
	for last := false; !last && err == nil; {
		var kind byte
		var body []byte
		if kind, body, err = c.read(reserve); err == nil {
			last, err = each(kind, body)
		}
	}
	if err != nil {
		_ = socket.Close() // makes a concurrent write return
	}
	if werr := <-c.written; err == nil && werr != nil {
		err = fmt.Errorf("%w: %w", ErrLost, werr)
	}
	if !stop() {
		c.broken = true
		if err != nil {
			err = ctx.Err()
		}
	}
	if err != nil {
		c.abort(err)
	}
	return err
}

func (c *Conn) write(out []byte) {
	_, err := c.pg.Conn().Write(out)
	c.written <- err
}

func (c *Conn) read(reserve func(int) error) (kind byte, body []byte, err error) {
	head, err := c.in.Peek(5)
	if err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrLost, err)
	}
	kind = head[0]
	size := int(int32(binary.BigEndian.Uint32(head[1:]))) + 1
	if size < 5 || kind == 'Z' && size != 6 {
		return 0, nil, fmt.Errorf("%w: the server has sent a malformed message", ErrLost)
	}
	if err := reserve(size); err != nil {
		return 0, nil, err
	}
	if size <= buffer {
		if body, err = c.in.Peek(size); err == nil {
			_, err = c.in.Discard(size)
		}
	} else {
		body = make([]byte, size)
		_, err = io.ReadFull(c.in, body)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrLost, err)
	}
	return kind, body[5:], c.note(kind, body[5:])
}

// note tracks what a message from the server says about the connection, such as its transaction status and settings.
func (c *Conn) note(kind byte, body []byte) error {
	switch kind {
	case 'Z':
		c.Status = body[0]
		c.Unsynced = false
	case 'S':
		name, value, _ := strings.Cut(strings.TrimSuffix(string(body), "\x00"), "\x00")
		if name == "default_transaction_read_only" || name == "in_hot_standby" {
			c.readOnly = value == "on"
		}
		if first, ok := c.settings[name]; ok && value != first {
			c.changed[name] = true
		} else {
			delete(c.changed, name)
		}
	case 'N':
		if ErrorOf(body).Routine == "SyncRepWaitForLSN" {
			return ErrUnconfirmed
		}
	case 'E':
		e := ErrorOf(body)
		c.refused = c.refused || e.Code == CodeReadOnly
		if e.SeverityUnlocalized != "ERROR" && e.Severity != "ERROR" {
			return fmt.Errorf("%w: %w", ErrLost, e)
		}
	}
	return nil
}

// ErrorOf decodes an ErrorResponse.
func ErrorOf(body []byte) *pgconn.PgError {
	var r pgproto3.ErrorResponse
	if err := r.Decode(body); err != nil {
		return &pgconn.PgError{Severity: "FATAL", Code: "08P01", Message: "the server's error is malformed: " + err.Error()}
	}
	return pgconn.ErrorResponseToPgError(&r)
}

// cancelTime is how long the server may take to confirm that it cancels a statement.
const cancelTime = 2 * time.Second

// abort closes the connection, and asks the server to cancel the current statement. Without that request, the server
// would notice the closed connection only after the statement has ended.
func (c *Conn) abort(cause error) {
	c.close()
	if errors.Is(cause, ErrLost) {
		c.pool.closeIdle(0) // the idle connections are probably lost too
	}
	if reason := (*pgconn.PgError)(nil); errors.As(cause, &reason) {
		// The server has ended the session itself, so there is nothing to cancel.
		return
	}
	c.Cancel()
}

// Cancel asks the server to cancel the current statement. If the server does not confirm the request, Cancel closes the
// socket, because the request could otherwise arrive late and cancel a later statement.
func (c *Conn) Cancel() {
	ctx, cancel := context.WithTimeout(context.Background(), cancelTime)
	defer cancel()
	if err := errors.Join(c.pg.CancelRequest(ctx), ctx.Err()); err != nil {
		_ = c.pg.Conn().Close() // the next read reports the closed socket
		c.pool.noteReach(fmt.Errorf("a request to cancel a statement failed: %w", err))
	}
}

func (c *Conn) close() {
	c.broken = true
	_ = c.pg.Conn().Close() // the socket may be closed already
}

// Answer is the result of one of the host's own statements.
type Answer struct {
	Tag  string
	Rows [][][]byte // the values of each row, in text format
}

// maxOwnAnswer bounds the size of a message that answers the host's own statements. The largest such message holds a
// stored outcome from the inbox table, in hexadecimal digits.
const maxOwnAnswer = 1 << 30

// Query runs the host's own statements in one round trip, and returns an Answer for each statement that succeeded. If
// the server refuses a statement, the error is a *pgconn.PgError, and the connection stays usable.
func (c *Conn) Query(ctx context.Context, statements ...string) (answers []Answer, err error) {
	c.Queue(&pgproto3.Query{String: strings.Join(statements, "; ")})
	answers = make([]Answer, 0, len(statements))
	var rows [][][]byte
	var refused error
	reserve := func(size int) error {
		if size > maxOwnAnswer {
			return ErrTooLarge
		}
		return nil
	}
	err = c.Exchange(ctx, reserve, func(kind byte, body []byte) (last bool, err error) {
		switch kind {
		case 'D':
			var row pgproto3.DataRow
			err = row.Decode(slices.Clone(body))
			rows = append(rows, row.Values)
		case 'C':
			answers = append(answers, Answer{strings.TrimSuffix(string(body), "\x00"), rows})
			rows = nil
		case 'E':
			refused = ErrorOf(body)
		}
		return kind == 'Z', err
	})
	if err != nil {
		return answers, err
	}
	return answers, refused
}

// discard has the statements of DISCARD ALL, except DISCARD PLANS, which would make the server plan each trigger and
// foreign key again.
var discard = []string{"CLOSE ALL", "SET SESSION AUTHORIZATION DEFAULT", "RESET ALL", "DEALLOCATE ALL", "UNLISTEN *",
	"SELECT pg_catalog.pg_advisory_unlock_all()", "DISCARD TEMP", "DISCARD SEQUENCES"}

// End runs statements that end a transaction, and then clears the session's state. Both go in one query, because a
// proxy may give the server connection to another client right after that query. The returned error concerns only the
// given statements. If clearing the session fails, End closes the connection.
func (c *Conn) End(ctx context.Context, statements ...string) ([]Answer, error) {
	answers, err := c.Query(ctx, slices.Concat(statements, discard, c.Restore)...)
	if len(answers) >= len(statements) {
		if err != nil || c.Status != 'I' || len(c.changed) > 0 {
			c.close()
		}
		return answers, nil
	}
	c.Reset(ctx)
	return answers, err
}

// Reset rolls back any open transaction, and clears the session's state. If that fails, Reset closes the connection,
// which has the same effect.
func (c *Conn) Reset(ctx context.Context) {
	if c.broken {
		return
	}
	var first []string
	if c.Status != 'I' || c.Unsynced { // Roll back explicitly, because a Sync would commit an implicit transaction.
		first = []string{"ROLLBACK"}
	}
	if _, err := c.Query(ctx, slices.Concat(first, discard, c.Restore)...); err != nil || c.Status != 'I' || len(c.changed) > 0 {
		c.close()
	}
}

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

// Errors of a Conn. After each of them it is Broken.
var (
	ErrLost     = errors.New("lost the connection")
	ErrTooLarge = errors.New("the answer is too large")
)

// Conn is a connection to the server. pgconn opens it and cancels its statements. In between the host reads the messages
// itself, because it passes rows on as they are.
type Conn struct {
	// Status is the server's, as of the last ReadyForQuery: 'I' outside a transaction.
	Status byte
	// Unsynced is true if the server has had messages since then.
	Unsynced bool
	// Restore has the statements that must follow RESET ALL. Behind a proxy, that forgets the settings of the handshake.
	Restore []string

	pool     *Pool
	pg       *pgconn.PgConn
	source   source
	in       *bufio.Reader
	out      []byte
	err      error             // of encoding
	written  chan error        // gets the result of each write
	settings map[string]string // that the server reports, as they were at first
	changed  map[string]bool   // the settings that differ now
	broken   bool
	readOnly bool // as far as the server has told
	refused  bool // a write, since Get
	opened   time.Time
	used     time.Time
}

// reported are the settings which decide how values look. The server reports each change.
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

// Quote returns a text as a constant, whatever standard_conforming_strings is.
func Quote(s string) string { return "E'" + quoter.Replace(s) + "'" }

var quoter = strings.NewReplacer(`\`, `\\`, `'`, `''`)

// Setting returns one of the settings that the server reports, as a new session has it.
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

// buffer is a size that a socket takes without a reader at its other end.
const buffer = 16 << 10

// Exchange sends the queued messages. It gives each message of the server to each, until that reports the last one. A body
// is valid until each returns. room must agree to the size of each message before it is read.
//
// After an error the server has been told to cancel, and the connection is closed.
func (c *Conn) Exchange(ctx context.Context, room func(size int) error, each func(kind byte, body []byte) (last bool, err error)) error {
	if c.broken {
		return ErrLost
	}
	socket := c.pg.Conn()
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() }) // the read reports it
	c.Unsynced = true
	err := c.err
	switch {
	case err != nil:
		c.written <- nil
	case len(c.out) <= buffer:
		c.write(c.out)
		c.out = c.out[:0]
	default: // the server may answer before it has read all, and then stops reading
		go c.write(c.out)
		c.out = nil
	}
	for last := false; !last && err == nil; {
		var kind byte
		var body []byte
		if kind, body, err = c.read(room); err == nil {
			last, err = each(kind, body)
		}
	}
	if err != nil {
		_ = socket.Close() // ends the write
	}
	if werr := <-c.written; err == nil && werr != nil {
		err = fmt.Errorf("%w: %w", ErrLost, werr)
	}
	if !stop() {
		if c.broken = true; err != nil {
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

func (c *Conn) read(room func(int) error) (kind byte, body []byte, err error) {
	head, err := c.in.Peek(5)
	if err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrLost, err)
	}
	kind, size := head[0], int(int32(binary.BigEndian.Uint32(head[1:])))+1
	if size < 5 || kind == 'Z' && size != 6 {
		return 0, nil, fmt.Errorf("%w: the server has sent a malformed message", ErrLost)
	}
	if err := room(size); err != nil {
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

// note follows what the server says about the connection.
func (c *Conn) note(kind byte, body []byte) error {
	switch kind {
	case 'Z':
		c.Status, c.Unsynced = body[0], false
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

// abort closes the connection. The server would only notice that when its statement has ended.
func (c *Conn) abort(cause error) {
	c.close()
	if errors.Is(cause, ErrLost) {
		c.pool.closeIdle(0) // they are probably lost too
	}
	if reason := (*pgconn.PgError)(nil); errors.As(cause, &reason) { // the server has ended the session
		return
	}
	c.Cancel()
}

// Cancel asks the server to end the current statement. Without a confirmation it closes the socket, or the request could
// hit a later statement.
func (c *Conn) Cancel() {
	ctx, cancel := context.WithTimeout(context.Background(), cancelTime)
	defer cancel()
	if err := errors.Join(c.pg.CancelRequest(ctx), ctx.Err()); err != nil {
		_ = c.pg.Conn().Close() // the next read reports it
		c.pool.noteReach(fmt.Errorf("a request to cancel a statement failed: %w", err))
	}
}

func (c *Conn) close() {
	c.broken = true
	_ = c.pg.Conn().Close() // it may be closed already
}

// Answer is what a statement of the host returned.
type Answer struct {
	Tag  string
	Rows [][][]byte // as text
}

// maxOwnAnswer bounds the answers to statements of the host. The largest is a message's outcome in hexadecimal digits.
const maxOwnAnswer = 1 << 30

// Query runs statements of the host in one round trip, and returns the answer of each one that worked. If the server refuses
// one, the error is a *pgconn.PgError, and the connection is not Broken.
func (c *Conn) Query(ctx context.Context, statements ...string) (answers []Answer, err error) {
	c.Queue(&pgproto3.Query{String: strings.Join(statements, "; ")})
	answers = make([]Answer, 0, len(statements))
	var rows [][][]byte
	var refused error
	room := func(size int) error {
		if size > maxOwnAnswer {
			return ErrTooLarge
		}
		return nil
	}
	err = c.Exchange(ctx, room, func(kind byte, body []byte) (last bool, err error) {
		switch kind {
		case 'D':
			var row pgproto3.DataRow
			err = row.Decode(slices.Clone(body))
			rows = append(rows, row.Values)
		case 'C':
			answers, rows = append(answers, Answer{strings.TrimSuffix(string(body), "\x00"), rows}), nil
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

// discard is DISCARD ALL without DISCARD PLANS, which would make the server plan each trigger and foreign key again.
var discard = []string{"CLOSE ALL", "SET SESSION AUTHORIZATION DEFAULT", "RESET ALL", "DEALLOCATE ALL", "UNLISTEN *",
	"SELECT pg_catalog.pg_advisory_unlock_all()", "DISCARD TEMP", "DISCARD SEQUENCES"}

// End runs statements that end a transaction, and then removes what the session has left. All go in one query, because a
// proxy may give the server's connection to another client after it. The error is about the given statements alone.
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

// Reset rolls back, and removes what the session has left. If that fails, it closes the connection, which does the same.
func (c *Conn) Reset(ctx context.Context) {
	if c.broken {
		return
	}
	var first []string
	if c.Status != 'I' || c.Unsynced { // a Sync would commit
		first = []string{"ROLLBACK"}
	}
	if _, err := c.Query(ctx, slices.Concat(first, discard, c.Restore)...); err != nil || c.Status != 'I' || len(c.changed) > 0 {
		c.close()
	}
}

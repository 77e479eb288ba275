package sql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// The tests of this package put pgx in the place of a guest's driver, without WebAssembly between it and the session.

func TestMain(m *testing.M) {
	os.Exit(pgtest.Run(loopbacktest.Confine(m)))
}

const patience = time.Minute

// bench is a database with an inbox and the table t.
type bench struct {
	*testing.T
	server *pgtest.Server
	db     *database
	keys   int
}

func newBench(t *testing.T, pool int) *bench { return benchOn(t, pgtest.Shared(t), pool) }

func benchOn(t *testing.T, server *pgtest.Server, pool int) *bench {
	t.Helper()
	server.Exec("CREATE TABLE t (n int UNIQUE)")
	r, err := openDatabase("main", drivers.Settings{"url": server.URL, "pool": pool, "inbox": "guesthand", "keep": time.Hour},
		slog.New(slog.DiscardHandler))
	if err == nil {
		_, err = r.Migrate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return &bench{T: t, server: server, db: r.(*database)}
}

// outside returns the first value that a query has for another session.
func (b *bench) outside(query string) string {
	b.Helper()
	c, err := pgconn.Connect(b.Context(), b.server.URL)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close(b.Context())
	r := c.ExecParams(b.Context(), query, nil, nil, nil, nil).Read()
	if r.Err != nil {
		b.Fatal(r.Err)
	}
	return string(r.Rows[0][0])
}

func (b *bench) hasRows(want string) {
	b.Helper()
	if got := b.outside("SELECT string_agg(n::text, ' ' ORDER BY n) FROM t"); got != want {
		b.Errorf("the table has %q, want %q", got, want)
	}
}

// run stands in for the engine. It notes calls as a tape does, and repeats those of replay.
type run struct {
	capability.Run
	t          testing.TB
	ctx        context.Context
	session    *session
	seat       capability.Seat
	entry      capability.Entry
	taped      bool
	starting   bool
	durable    bool
	parts      bool         // the guest takes answers in parts
	gaveUp     bool         // the record
	held, peak atomic.Int64 // bytes of the host's memory
	calls      []capability.Call
	replay     []capability.Call
	logged     []string
	started    sync.Map

	mu    sync.Mutex // pgx writes in several goroutines
	end   *abi.End
	conns int
}

func grantFor(transaction bool) drivers.Settings {
	return drivers.Settings{"database": "main", "transaction": transaction, "answer": "1MiB"}
}

func newRun(t testing.TB, grant drivers.Settings) *run {
	r := &run{t: t, ctx: t.Context(), parts: true}
	r.session = begin(Kind, r, grant).(*session)
	return r
}

// start begins the run of a new message. The test's end leaves its seat.
func (b *bench) start(transaction bool) *run {
	b.keys++
	return b.enter(capability.Visit{Grant: grantFor(transaction), Key: fmt.Append(nil, b.keys)})
}

func (b *bench) enter(v capability.Visit) *run {
	b.Helper()
	r := newRun(b.T, v.Grant)
	r.durable = v.Durable
	if v.Timeout == 0 {
		v.Timeout = patience
	}
	r.seat = b.db.AwaitSeat(b.Context())
	b.Cleanup(r.seat.Leave)
	var err error
	if r.entry, err = r.seat.Enter(b.Context(), v); err != nil {
		b.Fatal(err)
	}
	r.seat.Begin()
	return r
}

// succeed ends the run as the engine and the worker do.
func (r *run) succeed() {
	r.t.Helper()
	if r.end != nil {
		r.t.Fatalf("the run has ended: %+v", r.end)
	}
	r.session.Ends(&abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}})
	if end := r.seat.Commit(nil); end != nil {
		r.t.Fatalf("the commit has failed: %+v", end)
	}
	r.seat.Leave()
}

func (r *run) Starting() bool                                { return r.starting }
func (r *run) Taped() bool                                   { return r.taped }
func (r *run) Seat() capability.Seat                         { return r.seat }
func (r *run) Kept(*capability.Kind) *any                    { return nil }
func (r *run) Started(*capability.Kind) *sync.Map            { return &r.started }
func (r *run) Charge(int)                                    {}
func (r *run) Log(_ slog.Level, text string, _ ...slog.Attr) { r.logged = append(r.logged, text) }
func (r *run) End(end abi.End)                               { panic(end) }

func (r *run) Durable() bool                   { return r.durable }
func (r *run) MayStream(*capability.Kind) bool { return !r.durable && r.replay == nil }
func (r *run) GiveUpRecord(string)             { r.gaveUp = true }
func (r *run) Context() context.Context        { return r.ctx }
func (r *run) Drop(size int)                   { r.held.Add(int64(-size)) }

func (r *run) Hold(size int) bool {
	r.peak.Store(max(r.peak.Load(), r.held.Add(int64(size))))
	return true
}

func (r *run) Resume() {
	if r.ctx.Err() != nil {
		r.End(abi.End{Cause: abi.Timeout, Text: "deadline exceeded"})
	}
}

func (r *run) Do(k *capability.Kind, op *capability.Op, c capability.Call) *capability.Exchange {
	x := &capability.Exchange{Call: c, Kind: k, Op: op, Reserve: func(int) bool { return true }}
	if x.Err = r.session.Admit(x); x.Err != nil {
		return x
	}
	var a capability.Answer
	if r.replay == nil || !op.Taped() {
		a, x.Err = r.session.Do(r.ctx, x)
	} else if i := slices.IndexFunc(r.replay, func(old capability.Call) bool { return old.Name == c.Name && old.Target == c.Target }); i >= 0 {
		a, r.replay = *r.replay[i].Answer, slices.Concat(r.replay[:i], r.replay[i+1:], []capability.Call{{}})
	}
	if x.Answer = &a; op.Taped() {
		r.calls = append(r.calls, x.Call)
	}
	r.Resume()
	return x
}

var errEnded = errors.New("the run has ended")

// guarded runs f, which may end the run.
func (r *run) guarded(f func()) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() {
		if p := recover(); p != nil {
			end, ok := p.(abi.End)
			if !ok {
				panic(p)
			}
			r.session.Ends(&end)
			r.end, err = &end, errEnded
		}
	}()
	if r.end != nil {
		return errEnded
	}
	f()
	return nil
}

func (r *run) send(conn int, data []byte) (answer []byte, err error) {
	var x *capability.Exchange
	err = r.guarded(func() {
		call := capability.Call{Name: sendOp.Name, Target: fmt.Sprint("main/", conn), Body: data}
		if r.parts {
			call.TTL = takesParts
		}
		x = r.Do(Kind, sendOp, call)
	})
	if err != nil {
		return nil, err
	}
	if x.Err != nil {
		return nil, x.Err
	}
	return x.Answer.Body, nil
}

// socket is what an SDK makes of the call.
type socket struct {
	net.Conn
	r      *run
	n      int
	ready  *sync.Cond
	in     bytes.Buffer
	more   bool
	closed bool
}

func (s *socket) Write(p []byte) (int, error) {
	answer, err := s.r.send(s.n, p)
	s.ready.L.Lock()
	defer s.ready.L.Unlock()
	answer, s.more = bytes.CutPrefix(answer, []byte{moreFollows})
	s.in.Write(answer)
	s.closed = s.closed || err != nil
	s.ready.Broadcast()
	return len(p), err
}

func (s *socket) Read(p []byte) (int, error) {
	s.ready.L.Lock()
	defer s.ready.L.Unlock()
	for s.in.Len() == 0 && !s.closed {
		if !s.more {
			s.ready.Wait()
			continue
		}
		s.ready.L.Unlock()
		_, err := s.Write(nil)
		s.ready.L.Lock()
		if err != nil {
			return 0, err
		}
	}
	if s.in.Len() == 0 {
		return 0, io.EOF
	}
	return s.in.Read(p)
}

func (s *socket) Close() error {
	s.ready.L.Lock()
	defer s.ready.L.Unlock()
	s.closed = true
	s.ready.Broadcast()
	return nil
}

func (*socket) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (*socket) SetDeadline(time.Time) error      { return nil }
func (*socket) SetReadDeadline(time.Time) error  { return nil }
func (*socket) SetWriteDeadline(time.Time) error { return nil }

// guest is a driver's connection.
type guest struct {
	*pgx.Conn
	t testing.TB
}

func (r *run) dial(url string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	c.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.conns++
		return &socket{r: r, n: r.conns, ready: sync.NewCond(new(sync.Mutex))}, nil
	}
	return pgx.ConnectConfig(context.Background(), c)
}

func (r *run) connect() guest {
	r.t.Helper()
	c, err := r.dial("postgres://main")
	if err != nil {
		r.t.Fatal(err)
	}
	return guest{c, r.t}
}

// do runs texts as simple queries.
func (g guest) do(texts ...string) {
	g.t.Helper()
	for _, text := range texts {
		if _, err := g.Exec(context.Background(), text); err != nil {
			g.t.Fatalf("running %s: %v", text, err)
		}
	}
}

// try returns the SQLSTATE of a simple query, or "".
func (g guest) try(text string) string {
	_, err := g.Exec(context.Background(), text)
	return codeOf(err)
}

func codeOf(err error) string {
	var e *pgconn.PgError
	if errors.As(err, &e) {
		return e.Code
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// value returns the first value of a prepared statement.
func (g guest) value(text string, args ...any) string {
	g.t.Helper()
	var v any
	if err := g.QueryRow(context.Background(), text, args...).Scan(&v); err != nil {
		g.t.Fatalf("reading the value of %s: %v", text, err)
	}
	return fmt.Sprint(v)
}

// inBothModes runs a test as a pooler and with the run's transaction.
func inBothModes(t *testing.T, pool int, test func(b *bench, transaction bool)) {
	t.Parallel()
	for name, transaction := range map[string]bool{"pooler": false, "transaction": true} {
		t.Run(name, func(t *testing.T) { test(newBench(t, pool), transaction) })
	}
}

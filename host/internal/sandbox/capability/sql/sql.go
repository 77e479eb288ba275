// Package sql is the capability to use PostgreSQL. To a guest's driver the host looks like a server, and to the server like a
// connection pooler.
//
//	guest's bytes ─▶ client ─▶ command ─▶ session ─▶ tape ─▶ seat ─▶ pooler or transaction ─▶ pool ─▶ server
//	                 client.go            session.go         seat.go  pooler.go, transaction.go
//	                 batch.go             noted.go                    pipeline.go, inbox.go
//
// Large results and the data of a COPY are streamed (stream.go, copy.go). For that, flow.go lets a round trip to the server
// pause.
//
// A client is the host's side of one connection of the guest. It keeps the names of prepared statements and portals, so the
// server sees only unnamed statements, each with its text. A client's state follows from the guest's bytes and the results
// alone. So the state is the same in a replay, which gets its results from a tape.
//
// With transaction = true, a whole run has one server transaction, and each transaction of the guest, called a unit, is a
// savepoint. unit.go emulates the guest's COMMIT, with the help of leftovers.go, locks.go and catalog.go. turn.go keeps the
// guest's connections apart, and refusal.go ends a run that would behave differently than on real connections.
//
// For instances = "worker", worker.go keeps background work out of a message's transaction, and lasting.go returns the
// instance's idle connections to the pool.
package sql

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// Kind describes the capability.
var Kind = &capability.Kind{
	Name: "sql", Key: "sql", Ops: []*capability.Op{executeOp, describeOp, turnOp, sendOp}, Begin: begin,
	Words: capability.OfSDK("sql") + `|\bpostgres(ql)?(\+\w+)?://|\b(import|from) (psycopg|pg8000)\b|django\.db\.backends\.postgresql`,
	Settings: []drivers.Setting{
		{Name: "database", Required: true, Example: "main"},
		{Name: "transaction", Form: drivers.Boolean},
		{Name: "isolation", Example: "serializable", Check: checkLevel},
		{Name: "answer", Form: drivers.Size, Default: "8MiB"},
	},
	Resources: &capability.Resources{
		Table: "databases", Key: "database", Check: checkDatabase, Open: openDatabase, Inherited: inherited,
		Settings: []drivers.Setting{
			{Name: "url", Form: drivers.URL, Login: true, Required: true, Schemes: []string{"postgres", "postgresql"},
				Example: "postgres://app@db.example/app"},
			{Name: "password", Form: drivers.Secret, Login: true},
			{Name: "pool", Form: drivers.Integer, Most: 1000, Default: 10},
			{Name: "inbox", Example: "guesthand", Default: "guesthand", Check: checkSchema},
			{Name: "keep", Form: drivers.Duration, Default: 7 * 24 * time.Hour},
		},
	},
}

var (
	// sendOp is the operation that guests call to send protocol bytes. For each statement in these bytes, the session
	// makes a nested call of executeOp or describeOp, with the statement's shape as the target.
	sendOp = &capability.Op{Name: "sql_send", Effect: capability.Relays}

	executeOp = &capability.Op{Name: "sql", Effect: capability.Writes, OnlyReads: onlyReads, Tentative: true,
		Unrecorded: unrecorded, Noted: capability.TargetAsText, Shown: shown, Span: span}
	describeOp = &capability.Op{Name: "sql_describe", Effect: capability.Reads, Tentative: true, Incidental: true,
		Unrecorded: unrecorded, Noted: capability.TargetAsText, Shown: shown, Span: span}
)

func onlyReads(c *capability.Call) bool {
	st := statement.Parse(c.Target)
	return st.Reads || c.Target == "BEGIN" || st.Kind == statement.Commit || st.Kind == statement.Rollback
}

// unrecorded is called for a statement that a replay does not find in its record. Returning nil gives the call an empty
// answer, which the session replaces with a placeholderResult.
func unrecorded() error { return nil }

// maxShown is how many bytes of a statement appear in trace spans and error messages.
const maxShown = 2 << 10

func span(c *capability.Call) []slog.Attr {
	verb, _, _ := strings.Cut(c.Target, " ")
	return []slog.Attr{slog.String("db.system.name", "postgresql"), slog.String("db.operation.name", strings.ToUpper(drivers.Abridge(verb, 32))),
		slog.String("db.query.text", drivers.Abridge(c.Target, maxShown))}
}

// grant is the parsed setting `sql` of a handler.
type grant struct {
	database    string // the database's name; "" allows any name, for a module that is started but gets no message
	transaction bool
	isolation   statement.Level
	answer      int // the limit sql.answer, in bytes
	greeting    []pgproto3.ParameterStatus
}

// maxAnswer caps the setting sql.answer. No message of PostgreSQL's protocol is larger.
const maxAnswer = 1 << 30

func grantOf(s drivers.Settings) grant {
	g := grant{database: s.Text("database"), answer: int(min(bytesize.OfSetting(s.Text("answer")), maxAnswer))}
	g.transaction, _ = s["transaction"].(bool)
	g.isolation = statement.Level(slices.Index(statement.Levels[:], s.Text("isolation")))
	g.greeting = greetingOf(s)
	return g
}

func checkLevel(level string) error {
	if !slices.Contains(statement.Levels[1:], level) {
		return fmt.Errorf(`is not an isolation level; write "%s"`, strings.Join(statement.Levels[1:], `" or "`))
	}
	return nil
}

var schemaName = lazy.Regexp(`^[a-z_][a-z0-9_]{0,62}$`)

func checkSchema(name string) error {
	if !schemaName.MatchString(name) || strings.HasPrefix(name, "pg_") {
		return errors.New("is not a schema name; use up to 63 lower-case letters, digits and underscores, and no pg_ at the beginning")
	}
	return nil
}

// minKeep is the shortest time for which inbox rows may be kept. It is longer than most brokers take to redeliver a
// message.
const minKeep = time.Minute

func checkDatabase(s drivers.Settings) (key string, err error) {
	if s.Duration("keep") < minKeep {
		return "keep", errors.New("is too short, because a message that comes again after that time runs again; write 1m or more")
	}
	_, err = pool.Config(s.Text("url"), "")
	return "url", err
}

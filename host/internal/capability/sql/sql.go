// Package sql is the capability to use PostgreSQL. To a guest's driver the host looks like a server, and to the server like a
// pooler.
//
//	guest's bytes ─▶ client ─▶ work ─▶ session ─▶ tape ─▶ seat ─▶ pooler or transaction ─▶ pool ─▶ server
//	                 client.go         session.go         seat.go  pooler.go, transaction.go
//	                 batch.go          noted.go                    pipeline.go, inbox.go
//
// Large answers and COPY go through stream.go and copy.go, which pause the way to the server with flow.go.
//
// A client keeps the names of statements and portals, so the server sees only unnamed ones, each with its text. What a client
// knows follows from the guest's bytes and the results alone. So it is the same in a run that gets the results from a tape.
//
// In the run's transaction, unit.go stands in for the guest's COMMIT, with leftovers.go, locks.go and catalog.go. turn.go keeps
// the guest's connections apart, and refusal.go ends a run that would mean something else than on a server of its own.
//
// For instances = "worker", worker.go keeps background work out of a message's transaction, and lasting.go frees its connections.
package sql

import (
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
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
			{Name: "url", Form: drivers.URL, Required: true, Schemes: []string{"postgres", "postgresql"}, Example: "postgres://app@db.example/app"},
			{Name: "password", Form: drivers.Secret},
			{Name: "pool", Form: drivers.Integer, Most: 1000, Default: 10},
			{Name: "inbox", Example: "guesthand", Default: "guesthand", Check: checkSchema},
			{Name: "keep", Form: drivers.Duration, Default: 7 * 24 * time.Hour},
		},
	},
}

var (
	// sendOp is the one that guests call. It makes a call of the others for each statement, whose shape is the target.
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

// unrecorded gives a replay an empty answer, in whose place the session makes one up.
func unrecorded() error { return nil }

// maxShown is how much of a statement spans and errors show, in bytes.
const maxShown = 2 << 10

func span(c *capability.Call) []slog.Attr {
	verb, _, _ := strings.Cut(c.Target, " ")
	return []slog.Attr{slog.String("db.system.name", "postgresql"), slog.String("db.operation.name", strings.ToUpper(drivers.Abridge(verb, 32))),
		slog.String("db.query.text", drivers.Abridge(c.Target, maxShown))}
}

// grant is what a handler's key says.
type grant struct {
	database    string // "": any, for a module that is only started
	transaction bool
	isolation   statement.Level
	answer      int // bytes
	greeting    []pgproto3.ParameterStatus
}

// maxAnswer caps the key answer. No message of the protocol is larger.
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

var schemaName = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`)

func checkSchema(name string) error {
	if !schemaName.MatchString(name) || strings.HasPrefix(name, "pg_") {
		return errors.New("is not a schema name; use up to 63 lower-case letters, digits and underscores, and no pg_ at the beginning")
	}
	return nil
}

// minKeep is longer than most brokers take to deliver a message again.
const minKeep = time.Minute

func checkDatabase(s drivers.Settings) (key string, err error) {
	if s.Duration("keep") < minKeep {
		return "keep", errors.New("is too short, because a message that comes again after that time runs again; write 1m or more")
	}
	_, err = pool.Config(s.Text("url"), "")
	return "url", err
}

package sql

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// A warm image is a module's memory after warm-up runs with recorded samples. The image contains the guest's idle
// connections, and what its driver has learned from the author's database: the server's version, the OIDs of types, and
// the columns of statements. These facts are preconditions, which the host's own database must confirm before the image
// is used.

var (
	_ capability.Rehearser = (*session)(nil)
	_ capability.Cloner    = clients(nil)
)

// clients are the connections of one guest instance, by their numbers.
type clients map[uint64]*client

// Clone implements capability.Cloner. The copied connections are idle, have only the settings of their handshakes and
// hooks, and get the server's real parameters with their first result.
func (all clients) Clone() any {
	own := make(clients, len(all))
	for n, c := range all {
		d := newClient()
		d.units = c.units
		committed, pending := c.opening.ofHook()
		d.begin(slices.Concat(c.initial, committed))
		d.fromHook = slices.Concat(committed, pending)
		d.pending = pending
		d.named = c.named
		d.choseReadOnly = c.choseReadOnly
		for name, p := range c.statements {
			d.statements[name] = new(*p)
		}
		own[n] = d
	}
	return own
}

var (
	aboutServer = lazy.Regexp(`(?is)^\s*(show\s|select\s+(pg_catalog\.)?(version|current_schema|current_database)\(\)[\s;]*$|` +
		`select\s.*\sfrom\s+(pg_catalog\.)?pg_type\s)`)
	aboutVersion = lazy.Regexp(`(?i)version\(\)|show\s+server_version`)
	majorVersion = lazy.Regexp(`\d\d`)
	// ping matches the query with which pools test a connection. Pools test only connections that they have used
	// before, so no recorded sample has the answer.
	ping = lazy.Regexp(`(?i)^\s*select 1[\s;]*$`)
)

const pingAnswer = `{"$tag":"SELECT 1","$rows":[{"?column?":1}],"$columns":["23,4,-1,0,0,?column?"]}`

// Rehearse implements capability.Rehearser.
func (s *session) Rehearse(x *capability.Exchange) capability.Role {
	cmd := s.command
	role := capability.Role{Target: x.Target}
	if x.Err != nil {
		return role
	}
	x.Answer.Body = withoutNotices(x.Answer.Body)
	c := s.client
	phase := s.phaseOf(c)
	switch settings := cmd.onlySets(); {
	case settings != nil && phase != working && noted(cmd, x).err == nil:
		c.opening.add(settings, phase, c.status != idle)
		role.Aside = true
		role.Answered = cmd.Kind == statement.Set
		role.Premise = s.premise(x)
	case cmd.describe, aboutServer.MatchString(cmd.Text):
		role.Aside = true
		role.Premise = s.premise(x)
	case ping.MatchString(cmd.Text):
		x.Answer.Body = []byte(pingAnswer)
		role.Aside = true
		role.Answered = true
	case cmd.Kind == statement.Begin:
		role.Opens = true
		role.Answered = true
	case cmd.Kind == statement.Commit, cmd.Kind == statement.Rollback:
		if phase == connecting {
			c.opening.endTransaction(cmd.Kind == statement.Commit && c.status != failed)
		}
		role.Closes = true
		role.Answered = true
	case cmd.Kind == statement.Savepoint, cmd.Kind == statement.Release, cmd.Kind == statement.RollbackTo:
		role = capability.Role{Target: cmd.Verb, Opens: cmd.Kind == statement.Savepoint, Closes: cmd.Kind == statement.Release, Answered: true}
	default:
		s.phases[c] = working
		role.Context = c.inEffect()
	}
	return role
}

// premise returns the check that the host's database answers the current command as the sample does.
func (s *session) premise(x *capability.Exchange) capability.Premise {
	cmd := s.command
	p := precondition{asked: command{prepared: new(*cmd.prepared), describe: cmd.describe, bind: cmd.bind, described: true},
		settings: repeating(slices.Concat(s.client.initial, s.client.settings)), want: noted(cmd, x)}
	return p.confirm
}

// withoutNotices removes notices and parameter changes from a recorded result, so that the guest does not learn
// settings of the author's server, such as its time zone.
func withoutNotices(answer []byte) []byte {
	var n notedResult
	if !bytes.Contains(answer, []byte(`"$aside"`)) || json.Unmarshal(answer, &n) != nil {
		// If the JSON is invalid, the function noted reports that later.
		return answer
	}
	n.Aside = nil
	answer, _ = json.Marshal(n) // cannot fail, because n was just decoded from JSON
	return answer
}

// Leaves implements capability.Rehearser.
func (s *session) Leaves() string {
	for _, c := range s.clients {
		if c.open() || c.hasOtherState || c.unrepeatable {
			return "a transaction, a lock, a temporary table or a computed setting on a connection to the database"
		}
	}
	return ""
}

// precondition is a query from a warm-up run, together with the result that the author's database gave.
type precondition struct {
	asked    command
	settings []string
	want     *result
}

// confirm implements capability.Premise.
func (p *precondition) confirm(at capability.Seat) error {
	s, ok := at.(*seat)
	if !ok {
		return errors.New("the handler has no database")
	}
	cmd := p.asked
	if err := s.runAndUndo(&cmd, p.settings); err != nil {
		return fmt.Errorf("ask database %s: %w", s.db.name, err)
	}
	if !p.agrees(cmd.result) {
		return fmt.Errorf("database %s answers %.200q differently than the database of the samples; "+
			"run guesthand test --warm on one with the same major version, types and tables", s.db.name, cmd.Shape(nil))
	}
	return nil
}

func (p *precondition) agrees(got *result) bool {
	const rowHead = 11 // the length of a DataRow's header, up to its first value
	want := p.want
	switch {
	case got.err != nil || want.err != nil:
		return got.err != nil && want.err != nil && got.err.Code == want.err.Code
	case aboutVersion.MatchString(p.asked.Text) && len(got.rows) > rowHead && len(want.rows) > rowHead:
		return bytes.Equal(majorVersion.Find(got.rows[rowHead:]), majorVersion.Find(want.rows[rowHead:]))
	}
	return slices.Equal(got.params, want.params) && digestOf(got.fields) == digestOf(want.fields) && bytes.Equal(got.rows, want.rows)
}

// runAndUndo runs a command before the guest's first statement, and rolls it back. It uses the pool place that the run
// already has, because a full pool might never grant a second place.
func (s *seat) runAndUndo(cmd *command, settings []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), resetTimeout)
	defer cancel()
	ask := func(conn *pool.Conn, begin string) error {
		left := s.grant.answer
		pipe := pipeline{before: slices.Concat([]string{begin}, s.grant.restoreTimeZone(conn), settings), commands: []*command{cmd}, sync: true}
		return pipe.run(ctx, conn, func(size int) error {
			left -= size
			if left < 0 {
				return pool.ErrTooLarge
			}
			return nil
		})
	}
	if t := s.transaction; t != nil && t.conn != nil {
		err := ask(t.conn, "SAVEPOINT premise")
		_, undoErr := t.conn.Query(ctx, "ROLLBACK TO premise", "RELEASE premise")
		return errors.Join(err, undoErr)
	}
	conn, err := s.borrow(ctx, 0)
	if err != nil {
		return err
	}
	defer s.reset(conn)
	return ask(conn, "BEGIN")
}

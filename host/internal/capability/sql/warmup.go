package sql

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// A warm image has the guest's idle connections, and what its driver has learned from the author's database: the version,
// the ids of types, the columns of statements. Those are premises, which the host's database must confirm.

var (
	_ capability.Rehearser = (*session)(nil)
	_ capability.Cloner    = clients(nil)
)

// clients are the connections of one memory, by number.
type clients map[uint64]*client

// Clone implements capability.Cloner. The connections are idle, and no server has introduced itself to them.
func (all clients) Clone() any {
	own := make(clients, len(all))
	for n, c := range all {
		d := newClient()
		d.state = c.state
		d.initial, d.settings = slices.Clone(c.initial), slices.Clone(c.settings)
		d.savepoints = nil
		d.hasActed = false
		d.named, d.choseReadOnly = c.named, c.choseReadOnly
		for name, p := range c.statements {
			d.statements[name] = new(*p)
		}
		own[n] = d
	}
	return own
}

var (
	aboutServer = regexp.MustCompile(`(?is)^\s*(show\s|select\s+(pg_catalog\.)?(version|current_schema|current_database)\(\)[\s;]*$|` +
		`select\s.*\sfrom\s+(pg_catalog\.)?pg_type\s)`)
	aboutVersion = regexp.MustCompile(`(?i)version\(\)|show\s+server_version`)
	majorVersion = regexp.MustCompile(`\d\d`)
	// Pools send a ping only on a connection that they have used before, so no sample has its answer.
	ping = regexp.MustCompile(`(?i)^\s*select 1[\s;]*$`)
)

const pingAnswer = `{"$tag":"SELECT 1","$rows":[{"?column?":1}],"$columns":["23,4,-1,0,0,?column?"]}`

// Rehearse implements capability.Rehearser.
func (s *session) Rehearse(x *capability.Exchange) capability.Role {
	w, role := s.work, capability.Role{Target: x.Target}
	if x.Err != nil {
		return role
	}
	x.Answer.Body = withoutAside(x.Answer.Body)
	switch {
	case w.describe, aboutServer.MatchString(w.Text):
		p := premise{asked: work{prepared: new(*w.prepared), describe: w.describe, bind: w.bind, described: true},
			settings: repeating(slices.Concat(s.client.initial, s.client.settings)), want: noted(w, x)}
		role.Aside, role.Premise = true, p.confirm
	case ping.MatchString(w.Text):
		x.Answer.Body = []byte(pingAnswer)
		role.Aside, role.Answered = true, true
	case w.Kind == statement.Begin:
		role.Opens, role.Answered = true, true
	case w.Kind == statement.Commit, w.Kind == statement.Rollback:
		role.Closes, role.Answered = true, true
	case w.Kind == statement.Savepoint, w.Kind == statement.Release, w.Kind == statement.RollbackTo:
		role = capability.Role{Target: w.Verb, Opens: w.Kind == statement.Savepoint, Closes: w.Kind == statement.Release, Answered: true}
	}
	return role
}

// withoutAside keeps the settings of the author's server, such as its time zone, from the guest.
func withoutAside(answer []byte) []byte {
	var n notedResult
	if !bytes.Contains(answer, []byte(`"$aside"`)) || json.Unmarshal(answer, &n) != nil { // noted reports the error
		return answer
	}
	n.Aside = nil
	answer, _ = json.Marshal(n) // it was JSON
	return answer
}

// Leaves implements capability.Rehearser.
func (s *session) Leaves() string {
	for _, c := range s.clients {
		if c.open() || c.stays {
			return "a transaction, a setting or a lock on a connection to the database"
		}
	}
	return ""
}

// premise is a question with the answer that a sample has.
type premise struct {
	asked    work
	settings []string
	want     *result
}

// confirm implements capability.Premise.
func (p *premise) confirm(at capability.Seat) error {
	s, ok := at.(*seat)
	if !ok {
		return errors.New("the handler has no database")
	}
	w := p.asked
	if err := s.askAside(&w, p.settings); err != nil {
		return fmt.Errorf("ask database %s: %w", s.db.name, err)
	}
	if !p.agrees(w.result) {
		return fmt.Errorf("database %s answers %.200q differently than the database of the samples; "+
			"run guesthand test --warm on one with the same major version, types and tables", s.db.name, w.Shape(nil))
	}
	return nil
}

func (p *premise) agrees(got *result) bool {
	const rowHead = 11 // the bytes of a DataRow before its first value
	want := p.want
	switch {
	case got.err != nil || want.err != nil:
		return got.err != nil && want.err != nil && got.err.Code == want.err.Code
	case aboutVersion.MatchString(p.asked.Text) && len(got.rows) > rowHead && len(want.rows) > rowHead:
		return bytes.Equal(majorVersion.Find(got.rows[rowHead:]), majorVersion.Find(want.rows[rowHead:]))
	}
	return slices.Equal(got.params, want.params) && digestOf(got.fields) == digestOf(want.fields) && bytes.Equal(got.rows, want.rows)
}

// askAside runs a work before the guest's first one, and undoes it. It takes no further place, because a full pool would
// never give one.
func (s *seat) askAside(w *work, settings []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), resetTime)
	defer cancel()
	ask := func(conn *pool.Conn, begin string) error {
		left := s.grant.answer
		line := pipeline{before: slices.Concat([]string{begin}, s.grant.keepWord(conn), settings), works: []*work{w}, sync: true}
		return line.run(ctx, conn, func(size int) error {
			if left -= size; left < 0 {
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

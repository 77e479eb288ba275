package sql

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// pooler is the mode in which the guest's transactions are the server's. A connection of the guest has one of the server to
// itself only while it has a transaction or has left something there.
type pooler struct {
	*seat
	lines []*line
	// parted has the clients that have acted on a line which they have lost since.
	parted map[*client]bool

	lasts     bool // it serves a worker; see lasting.go
	impatient bool // the transaction of the worker's message may hold locks
}

// line is a borrowed connection.
type line struct {
	*pool.Conn
	client *client  // used it last
	setup  []string // must precede its first statement
	writer *client  // was the last to do more than to read
	spared bool     // it counts in database.spared
	// unsure is true if the client has acted since the server was asked what it has left. effects are those of its statements.
	unsure  bool
	effects statement.Effects
	// pinned is what pooler.pinned has found, if surveyed is true.
	pinned, surveyed bool
	limited          bool // its session has shortLockWait
}

func (l *line) acted() bool { return l.writer == l.client }

// taken reports whether the line's client would miss it.
func (l *line) taken() bool { return l.Status != idle || l.Unsynced || l.client.stays }

func (p *pooler) execute(ctx context.Context, c *client, works []*work, room func(int) error) error {
	l, err := p.lineOf(ctx, c)
	if err == nil {
		works, err = admitted(works, func(w *work) error { return p.check(l, w) })
	}
	if err != nil {
		return err
	}
	works, after := c.untilReset(works)
	first, last := works[0], works[len(works)-1]
	runs := l.Unsynced || slices.ContainsFunc(works, func(w *work) bool { return !w.describe })
	turns := first.alone() && first.Kind != statement.SetTransaction && first.Kind != statement.SetCharacteristics
	if p.lasts {
		l.setup = append(l.setup, p.limitLockWait(l)...)
	}
	line := pipeline{before: l.setup, works: works, after: after, sync: last.last || turns || c.status != idle || !runs}
	if turns && (first.Kind == statement.Begin || first.Chain) {
		line.after = []string{p.idleLimit()}
	}
	if err := line.run(ctx, l.Conn, room); err != nil {
		return err
	}
	l.setup = nil
	c.introduce(l.Conn, &p.grant, first.result)
	for _, w := range works {
		if !w.describe && !w.Reads && !w.alone() {
			l.note(w)
		}
	}
	if e := line.latest.result.err; e != nil && e.Code == codeNotYet && p.parted[c] && slices.Contains(sequenceRoutines, e.Routine) {
		return p.sequenceLost()
	}
	return nil
}

// codeNotYet is the SQLSTATE with which these routines of the server say that the session has not used a sequence.
const codeNotYet = "55000"

var sequenceRoutines = []string{"currval_oid", "lastval"}

func (p *pooler) sequenceLost() error {
	p.db.sequenced.Store(p.visit.Job, true)
	return clash("currval and lastval need the connection that this run has had to give up; " +
		"the host keeps it for this job from here on, but RETURNING is safer")
}

// check refuses a statement that would mean something else on a shared line.
func (p *pooler) check(l *line, w *work) error {
	if w.AsksSequence() && l.writer != l.client && p.parted[l.client] {
		return p.sequenceLost()
	}
	if w.AsksSequence() && !l.client.open() {
		p.db.sequenced.LoadOrStore(p.visit.Job, false)
	}
	return inNoMode(w)
}

func (l *line) note(w *work) {
	l.writer, l.unsure = l.client, true
	l.surveyed = false
	if l.effects.Len() <= statement.MaxNames {
		w.trace(&l.effects)
	}
	if l.effects.Len() > statement.MaxNames {
		l.client.stays, l.client.unrepeatable = true, true
	}
}

// needed reports whether a line's client would miss it, also for what functions and triggers have left there. Unless the line leaves
// the run, it trusts a recent catalog that knows of no such function.
func (p *pooler) needed(ctx context.Context, l *line, leaves bool) bool {
	lost, sequenced := p.db.sequenced.Load(p.visit.Job)
	if l.taken() || (l.acted() && sequenced && (leaves || lost == true)) {
		return true
	}
	if known := p.db.recentCatalog(); !l.unsure || (!leaves && known != nil && !lasting(known.reach(l.effects))) {
		return false
	}
	l.unsure = false
	found, err := p.db.survey(ctx, l.Conn)
	// After an error nobody knows. The client's next statement reports a connection that is lost.
	l.client.stays = err != nil || len(found.locks)+found.temporary > 0 || len(found.catalog.reach(l.effects).Session) > 0
	return l.client.stays
}

// spare reports whether a line can stay with a run that waits, in case currval follows. The server cannot move that value to
// another session. Half of a pool for which nobody waits may be used for this.
func (p *pooler) spare(l *line) bool {
	s := p.db.pool.State()
	if !l.acted() || l.client.closed || s.Waiting > 0 {
		return false
	}
	if !l.spared {
		l.spared = true
		return p.db.spared.Add(1) <= int64(s.Size/2)
	}
	return true
}

// part takes a line from its client.
func (p *pooler) part(l *line) {
	if l.acted() && !l.client.closed {
		if p.parted == nil {
			p.parted = map[*client]bool{}
		}
		p.parted[l.client] = true
	}
	if l.spared {
		p.db.spared.Add(-1)
	}
}

// lineOf prefers the line that a client has used last, because lastval is there.
func (p *pooler) lineOf(ctx context.Context, c *client) (*line, error) {
	if i := slices.IndexFunc(p.lines, func(l *line) bool { return l.client == c }); i >= 0 {
		return p.lines[i], nil
	}
	free := func(l *line) bool { return !p.needed(ctx, l, false) }
	for _, l := range p.lines {
		if !p.lasts && free(l) && slices.Equal(l.client.initial, c.initial) {
			p.part(l)
			*l = line{Conn: l.Conn, client: c, writer: l.writer}
			return l, nil
		}
	}
	p.giveBack(free)
	conn, err := p.borrow(ctx, len(p.lines))
	if err != nil {
		return nil, err
	}
	l := &line{Conn: conn, client: c, setup: committed(append(p.grant.keepWord(conn), repeating(c.initial)...)...)}
	if p.lasts {
		l.setup = append(l.setup, p.sessionOf(c)...)
	}
	p.lines = append(p.lines, l)
	return l, nil
}

// committed puts statements into a transaction of their own, so that a failure later in their round trip does not undo them.
func committed(statements ...string) []string {
	if len(statements) == 0 {
		return nil
	}
	return slices.Concat([]string{"BEGIN"}, statements, []string{"COMMIT"})
}

func (p *pooler) drop(c *client) {
	delete(p.parted, c)
	p.giveBack(func(l *line) bool { return l.client == c && (l.taken() || l.acted()) })
}

func (p *pooler) waits() {
	ctx, cancel := context.WithTimeout(context.Background(), resetTime)
	defer cancel()
	p.giveBack(func(l *line) bool { return !l.taken() && !p.spare(l) && !p.needed(ctx, l, true) })
	p.keepPlaces(len(p.lines))
	if slices.ContainsFunc(p.lines, func(l *line) bool { return l.Status != idle }) {
		p.db.warnOfWait(p.visit.Job)
	}
}

func (p *pooler) leave() { p.giveBack(func(*line) bool { return true }) }

func (p *pooler) giveBack(which func(*line) bool) {
	p.lines = slices.DeleteFunc(p.lines, func(l *line) bool {
		gone := which(l)
		if gone {
			p.part(l)
			p.reset(l.Conn)
		}
		return gone
	})
}

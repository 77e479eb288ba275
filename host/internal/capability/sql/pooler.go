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
}

// line is a borrowed connection.
type line struct {
	*pool.Conn
	client *client // used it last
}

// taken reports whether the line's client would miss it.
func (l *line) taken() bool { return l.Status != idle || l.Unsynced || l.client.stays }

func (p *pooler) execute(ctx context.Context, c *client, works []*work, room func(int) error) error {
	l, err := p.lineOf(ctx, c)
	if err != nil {
		return err
	}
	first, last := works[0], works[len(works)-1]
	runs := l.Unsynced || slices.ContainsFunc(works, func(w *work) bool { return !w.describe })
	turns := first.alone() && first.Kind != statement.SetTransaction && first.Kind != statement.SetCharacteristics
	line := pipeline{works: works, sync: last.last || turns || c.status != idle || !runs}
	if turns && (first.Kind == statement.Begin || first.Chain) {
		line.after = []string{p.idleLimit()}
	}
	if err := line.run(ctx, l.Conn, room); err != nil {
		return err
	}
	c.introduce(l.Conn, first.result)
	return nil
}

// lineOf prefers the line that a client has used last, because lastval is there.
func (p *pooler) lineOf(ctx context.Context, c *client) (*line, error) {
	i := slices.IndexFunc(p.lines, func(l *line) bool { return l.client == c })
	if i < 0 {
		i = slices.IndexFunc(p.lines, func(l *line) bool { return !l.taken() && slices.Equal(l.client.initial, c.initial) })
	}
	if i >= 0 {
		p.lines[i].client = c
		return p.lines[i], nil
	}
	p.giveBack(func(l *line) bool { return !l.taken() })
	conn, err := p.borrow(ctx, len(p.lines))
	if err != nil {
		return nil, err
	}
	l := &line{conn, c}
	if p.lines = append(p.lines, l); len(c.initial) > 0 {
		_, err = conn.Query(ctx, repeating(c.initial)...)
	}
	return l, err
}

func (p *pooler) drop(c *client) {
	p.giveBack(func(l *line) bool { return l.client == c && l.taken() })
}

func (p *pooler) waits() {
	p.giveBack(func(l *line) bool { return !l.taken() })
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
			p.reset(l.Conn)
		}
		return gone
	})
}

package redact

import (
	"cmp"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// stream is the bodies that a connection has carried in one direction. A value may be split between them.
type stream []*[]byte

// streamsOf returns the streams with several pieces. It gives r copies of their calls and answers.
func streamsOf(r *engine.Record) []stream {
	return slices.DeleteFunc(allStreams(r), func(s stream) bool { return len(s) < 2 })
}

func allStreams(r *engine.Record) (all []stream) {
	r.Calls = slices.Clone(r.Calls)
	index := map[[2]string]int{}
	for i := range r.Calls {
		c := &r.Calls[i]
		if _, op := builtin.Of(c.Name); !op.Piecewise {
			continue
		}
		body := &c.Body
		if len(c.Body) == 0 && c.Answer != nil {
			c.Answer = new(*c.Answer)
			body = &c.Answer.Body
		}
		key := [2]string{c.Name, c.Target}
		if _, known := index[key]; !known {
			index[key], all = len(all), append(all, nil)
		}
		if len(*body) > 0 {
			all[index[key]] = append(all[index[key]], body)
		}
	}
	return all
}

func (s stream) pieces() (p secrets.Pieces) {
	for _, body := range s {
		p = append(p, *body)
	}
	return p
}

// redactStream replaces what only the joined pieces show.
func (d Redactor) redactStream(s stream) {
	p := s.pieces()
	text := p.Joined()
	var spans []secrets.Span
	all := append(d.names.Edits(text), d.passed.In(text)...)
	for _, e := range fields.Merged(slices.DeleteFunc(all, func(e fields.Edit) bool { return e.From == e.To || d.inSecret(text, e) })) {
		standIn := cmp.Or(e.StandIn, " ") // an empty read would be the connection's end
		spans = append(spans, secrets.Span{From: e.From, To: e.To, With: func(int, int) string { return standIn }})
	}
	p.Replace(spans)
	d.secrets.HidePieces(p)
	d.scrub.WholePieces(p)
	for i, body := range s {
		*body = p[i]
	}
}

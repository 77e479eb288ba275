package gorandom

// Stored has the Generators and the Renewal of an image, in fields that gob can encode. It cannot serve for Renewal.After.
type Stored struct {
	Chacha uint32
	Cheap  []uint32

	Renews, Needed  bool
	Generators      [][2]uint32 // kind and address
	Ahead, Machines [][2]uint32
	Copies          [][3]int
	Drawn           int
}

// Store returns nil if g is nil. r may be nil.
func Store(g *Generators, r *Renewal) *Stored {
	if g == nil {
		return nil
	}
	s := &Stored{Chacha: g.chacha, Cheap: g.cheap}
	if r == nil {
		return s
	}
	s.Renews, s.Needed, s.Drawn = true, r.Needed, r.drawn
	s.Generators = convert(r.generators, func(g generator) [2]uint32 { return [2]uint32{uint32(g.kind), g.at} })
	ends := func(s span) [2]uint32 { return [2]uint32{s.from, s.to} }
	s.Ahead, s.Machines = convert(r.ahead, ends), convert(r.machines, ends)
	s.Copies = convert(r.copies, func(c copied) [3]int { return [3]int{int(c.at), c.from, c.form} })
	return s
}

// Restore returns the arguments of Store. s may be nil.
func (s *Stored) Restore() (*Generators, *Renewal) {
	if s == nil {
		return nil, nil
	}
	g := &Generators{chacha: s.Chacha, cheap: s.Cheap}
	if !s.Renews {
		return g, nil
	}
	spanOf := func(ends [2]uint32) span { return span{ends[0], ends[1]} }
	return g, &Renewal{Needed: s.Needed, drawn: s.Drawn, ahead: convert(s.Ahead, spanOf), machines: convert(s.Machines, spanOf),
		generators: convert(s.Generators, func(g [2]uint32) generator { return generator{kind(g[0]), g[1]} }),
		copies:     convert(s.Copies, func(c [3]int) copied { return copied{uint32(c[0]), c[1], c[2]} })}
}

func convert[From, To any](all []From, f func(From) To) (converted []To) {
	for _, v := range all {
		converted = append(converted, f(v))
	}
	return converted
}

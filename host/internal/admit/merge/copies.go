package merge

import (
	"cmp"
	"slices"
	"time"
)

// A message that is sent again is no newer than it was the first time. Debounce knows two kinds of such copies: those that its
// handler's inbox takes for one message, and the follow-up messages of a committed run. Other messages with the same id and
// payload may well be changes of their own, as in on, off, on.

const (
	// HeaderCommitted is when the run was committed that a follow-up message comes from, in RFC 3339.
	HeaderCommitted = "Guesthand-Committed-At"
	// HeaderResent marks a follow-up message that was sent from the inbox. After a crash it may be the only copy.
	HeaderResent = "Guesthand-Resent"
	// ResentForCopy is its value if the parent is a new copy. Then the parent's original has sent the message, or will.
	ResentForCopy = "copy"

	// maxSeen is how many of a key's newest messages its entry names.
	maxSeen = 128
)

// change is a debounced message with its place among the others.
type change struct {
	Message
	number    uint64
	identity  uint64 // the same for all its copies; 0 if it can have none
	committed time.Time
	resent    bool
	isCopy    bool // number and resent are those of an earlier copy
}

func changeOf(m Message) change {
	c := change{Message: m, number: m.Order.Number}
	if m.Order.Series == "" {
		c.number = uint64(max(1, m.EnqueuedAt.UnixNano()))
	}
	_, c.resent = m.Headers.Get(HeaderResent)
	if text, ok := m.Headers.Get(HeaderCommitted); ok {
		if at, err := time.Parse(time.RFC3339Nano, text); err == nil { // otherwise the header is a producer's own
			c.committed, c.identity = at, fingerprint(m.ID, text)
		}
	}
	if m.Once != nil {
		c.identity = fingerprint(string(m.Once))
	}
	return c
}

// outlived reports whether the message only repeats one whose entry may have expired, together with all newer ones.
func (c change) outlived(now time.Time) bool {
	why, _ := c.Headers.Get(HeaderResent)
	return why == ResentForCopy && now.Sub(c.committed) >= keepStarted
}

// sighting is the earliest copy of a message that any host has seen.
type sighting struct {
	Identity uint64 `json:"i"`
	Number   uint64 `json:"n"`
	Resent   bool   `json:"r,omitempty"`
	Started  bool   `json:"s,omitempty"` // any of its copies
}

func (e *newest) find(c change) int {
	return slices.IndexFunc(e.Seen, func(s sighting) bool { return s.Identity == c.identity })
}

// see gives a copy the place of the earliest one, in whatever order they arrive. It reports whether the entry has changed.
func (e *newest) see(c *change) (news bool) {
	if c.identity == 0 {
		return false
	}
	if c.identity == e.Identity && c.number < e.Number {
		e.Number, e.Sent, e.Resent = c.number, c.EnqueuedAt.UTC(), c.resent
		news = true
	}
	switch at := e.find(*c); {
	case at < 0:
		e.Seen = append(e.Seen, sighting{Identity: c.identity, Number: c.number, Resent: c.resent})
	case c.number < e.Seen[at].Number:
		e.Seen[at].Number, e.Seen[at].Resent = c.number, c.resent
	default:
		c.isCopy = c.number > e.Seen[at].Number
		c.number, c.resent = e.Seen[at].Number, e.Seen[at].Resent
		return news
	}
	slices.SortFunc(e.Seen, func(a, b sighting) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Identity, b.Identity))
	})
	e.Seen = e.Seen[max(0, len(e.Seen)-maxSeen):]
	return news || e.find(*c) >= 0
}

func (e *newest) noteStart(c change) {
	if at := e.find(c); at >= 0 {
		e.Seen[at].Started = true
	}
}

// hasStarted reports whether a copy of the message may be in the middle of its work. The inbox must let that one finish.
func (e *newest) hasStarted(c change) bool {
	at := e.find(c)
	return at >= 0 && e.Seen[at].Started
}

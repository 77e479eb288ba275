package merge

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// Debouncing runs the newest message of a key, and a duplicate must not count as newer than its original. Debounce
// recognizes two kinds of duplicates, called copies here: messages that have the same key in their handler's inbox (its
// idempotency table), and follow-up messages that one committed run has sent more than once. Other messages with the
// same id and payload may well be separate changes, as in the sequence on, off, on.

const (
	// HeaderCommitted is a header of a follow-up message. It has the time at which the sending run was committed, in
	// RFC 3339.
	HeaderCommitted = "Guesthand-Committed-At"
	// HeaderResent marks a follow-up message that was sent from the outcome stored in the inbox table, not by the run
	// itself. After a crash, this message may be the only copy that was ever sent.
	HeaderResent = "Guesthand-Resent"
	// ResentForCopy is the value of HeaderResent if the resend was caused by a duplicate of the parent message. The
	// original parent has then sent the same follow-up message, or will send it.
	ResentForCopy = "copy"

	// maxSeen is how many of a key's newest messages the key's entry lists.
	maxSeen = 128
)

// debounced is a debounced message, with the data that orders it among the other messages of its key.
type debounced struct {
	Message
	place
	identity  uint64 // the same for all copies of the message; 0 if copies cannot be recognized
	committed time.Time
	resent    bool
	isCopy    bool // true if an earlier copy was seen; place and resent are then those of the earlier copy
}

func debouncedOf(m Message) debounced {
	c := debounced{Message: m, place: placeOf(m.Delivery)}
	_, c.resent = m.Headers.Get(HeaderResent)
	if text, ok := m.Headers.Get(HeaderCommitted); ok {
		if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
			// A header that is not a time was set by a producer, not by a host, and is ignored.
			c.committed = at
			c.identity = fingerprint(m.ID, text)
		}
	}
	if m.Once != nil {
		c.identity = fingerprint(string(m.Once))
		if at := m.NumberedAt(); !at.IsZero() { // a restored broker gives the number again, and so the key in the inbox
			c.identity = fingerprint(string(m.Once), strconv.FormatInt(at.UnixMilli(), 10))
		}
	}
	return c
}

// outlived reports whether the message is a copy of a message so old that the key's entry may have expired since. The
// entry could then no longer show that newer messages have run.
func (c debounced) outlived(now time.Time) bool {
	why, _ := c.Headers.Get(HeaderResent)
	return why == ResentForCopy && now.Sub(c.committed) >= keepStarted
}

// earliestCopy describes the earliest copy of a message that any host has seen.
type earliestCopy struct {
	Identity uint64 `json:"i"`
	place
	Resent  bool `json:"r,omitempty"`
	Started bool `json:"s,omitempty"` // true if any copy of the message has started a run
}

func (e *debounceEntry) find(c debounced) int {
	return slices.IndexFunc(e.Seen, func(s earliestCopy) bool { return s.Identity == c.identity })
}

// see records c in the entry. If c has copies, all of them get the order number of the earliest copy, in whatever order
// they arrive. see reports whether the entry has changed.
func (e *debounceEntry) see(c *debounced) (changed bool) {
	if c.identity == 0 {
		return false
	}
	if c.identity == e.Identity && c.compare(e.place) < 0 {
		e.place = c.place
		e.Sent = c.EnqueuedAt.UTC()
		e.Resent = c.resent
		changed = true
	}
	switch at := e.find(*c); {
	case at < 0:
		e.Seen = append(e.Seen, earliestCopy{Identity: c.identity, place: c.place, Resent: c.resent})
	case c.compare(e.Seen[at].place) < 0:
		e.Seen[at].place = c.place
		e.Seen[at].Resent = c.resent
	default:
		c.isCopy = c.compare(e.Seen[at].place) > 0
		c.place = e.Seen[at].place
		c.resent = e.Seen[at].Resent
		return changed
	}
	slices.SortFunc(e.Seen, func(a, b earliestCopy) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Identity, b.Identity))
	})
	e.Seen = e.Seen[max(0, len(e.Seen)-maxSeen):]
	return changed || e.find(*c) >= 0
}

func (e *debounceEntry) noteStart(c debounced) {
	if at := e.find(c); at >= 0 {
		e.Seen[at].Started = true
	}
}

// hasStarted reports whether a copy of the message has started a run, which may be unfinished. The message must then
// not be marked as merged in the inbox, so that this run can finish.
func (e *debounceEntry) hasStarted(c debounced) bool {
	at := e.find(c)
	return at >= 0 && e.Seen[at].Started
}

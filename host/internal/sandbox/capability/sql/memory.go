package sql

import (
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

const (
	// keptAnswers times the setting sql.answer is the most that the host keeps for all connections of a guest. That
	// covers prepared statements, the data of a COPY, and rows that wait in portals.
	keptAnswers = 4
	// holdStep is the granularity with which these bytes are reserved from the host's memory budget. Amounts are
	// rounded down, so a run below holdStep reserves nothing.
	holdStep = 256 << 10
)

var errNoMemory = errors.New("the host has no memory for the rows or the data of a statement")

// account counts what the host keeps for a run, in bytes.
type account struct {
	own, others int // the state of the current client, and that of all other clients
	unread      int // responses that the guest has not read yet
	read        int // results read from the server since the client became the current one
	held        int // what is reserved from the host's memory budget
}

// turnTo makes c the current client of the memory account.
func (s *session) turnTo(c *client) {
	s.account = account{own: c.size(), others: -c.size(), held: s.held}
	for _, other := range s.clients {
		s.others += other.size()
		s.unread += other.unread.held
	}
}

// fits returns an error if the host keeps too much for the guest's clients, or if the response so far, of answer bytes,
// is too large.
func (s *session) fits(c *client, answer int) error {
	s.own = c.size()
	switch {
	case answer > 2*s.grant.answer:
		// Results from the server were checked as they were read, but those from a tape or a portal were not.
		return fmt.Errorf("%w: an answer of over %d bytes", errTooLarge, answer)
	case s.others+s.own > keptAnswers*s.grant.answer:
		s.instanceHoldings().refusedBytes = true
		return fmt.Errorf("%w: the host would have to keep over %d times the limit for prepared statements, a batch, the data of a COPY or unread rows",
			errTooLarge, keptAnswers)
	}
	return s.hold()
}

// reserve accounts for a message from the server that belongs to a result which is not streamed.
func (s *session) reserve(size int) error { return s.count(size, s.grant.answer) }

func (s *session) count(size, limit int) error {
	s.read += size
	if s.read > limit {
		return pool.ErrTooLarge
	}
	return s.hold()
}

// hold adjusts the reservation from the host's memory budget to the account. The current client's bytes count twice,
// because they are copied once on their way.
func (s *session) hold() error {
	want := (s.others + s.unread + 2*(s.own+s.read)) / holdStep * holdStep
	switch {
	case want == s.held, s.run.Starting():
		return nil
	case want < s.held:
		s.run.Drop(s.held - want)
	case !s.run.Hold(want - s.held):
		return errNoMemory
	}
	s.held = want
	return nil
}

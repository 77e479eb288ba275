package cohort

import (
	"encoding/binary"
	"errors"
	"strconv"
)

// State is how far a member is. The numbers are stored. Between two replays, a member's state only rises.
type State uint8

// The states.
const (
	Waiting   State = iota
	Withdrawn       // counts as waiting, and is cancelled when it arrives
	Dead
	Dropped  // dead, and its dead letter was deleted
	Rejected // counts as dead, and has no dead letter
	Cancelled
	Succeeded // final, also over replays
	states
)

// String returns the name under which the state is counted.
func (s State) String() string {
	return [states]string{"waiting", "waiting", "dead", "dead", "dead", "cancelled", "succeeded"}[s]
}

const pageSize = 512

type pageName struct {
	life
	index int
}

func (n pageName) key() string { return n.life.key("page", strconv.Itoa(n.index)) }

func (n pageName) replaysKey() string { return n.life.key("replays", strconv.Itoa(n.index)) }

func (r Ref) page() pageName { return pageName{r.life, r.number / pageSize} }

// page has the states of pageSize members.
type page struct {
	revision int // rises with each change
	entries  [pageSize]entry
}

type entry struct {
	state   State
	replays uint32
	details blob
}

// follows reports whether e is later in a member's life than old. So the order in which hosts write them does not matter.
func (e entry) follows(old entry) bool {
	switch {
	case old.state == Succeeded:
		return false
	case e.state == Succeeded, e.replays == old.replays:
		return e.state > old.state
	}
	return e.replays > old.replays
}

func (p *page) set(number int, e entry) {
	if old := &p.entries[number%pageSize]; e.follows(*old) {
		*old = e
		p.revision++
	}
}

// sums is the head's summary of a page.
type sums struct {
	revision, succeeded, cancelled, dead int
	letters                              int // dead members that can be replayed
}

func (p *page) sums() sums {
	var n [states]int
	for _, e := range &p.entries {
		n[e.state]++
	}
	return sums{p.revision, n[Succeeded], n[Cancelled], n[Dead] + n[Dropped] + n[Rejected], n[Dead]}
}

// encodePage writes varints: the revision, and for each run of equal entries its length and their three fields.
func encodePage(p *page) ([]byte, error) {
	text := binary.AppendUvarint(nil, uint64(p.revision))
	for rest := p.entries[:]; len(rest) > 0; {
		e, n := rest[0], 1
		for n < len(rest) && rest[n] == e {
			n++
		}
		for _, v := range [...]uint64{uint64(n), uint64(e.state), uint64(e.replays), uint64(e.details)} {
			text = binary.AppendUvarint(text, v)
		}
		rest = rest[n:]
	}
	return text, nil
}

var errDamaged = errors.New("the value is damaged")

func decodePage(text []byte, p *page) error {
	r := varints{text: text}
	p.revision = int(r.next())
	for rest := p.entries[:]; len(rest) > 0; {
		n, state, replays, details := r.next(), r.next(), r.next(), r.next()
		if r.err != nil || n > uint64(len(rest)) || state >= uint64(states) {
			return errDamaged
		}
		for i := range n {
			rest[i] = entry{State(state), uint32(replays), blob(details)}
		}
		rest = rest[n:]
	}
	return nil
}

// varints reads numbers, and keeps the first error.
type varints struct {
	text []byte
	err  error
}

func (r *varints) next() uint64 {
	v, n := binary.Uvarint(r.text)
	if n <= 0 {
		r.err = errDamaged
		return 0
	}
	r.text = r.text[n:]
	return v
}

package ledger

import "sync/atomic"

// holders says whose runs a ledger has. With plans, each customer is a holder, and so are all other jobs together. The
// largest holder gives way, in the file (giveway.go) and in the buffer.
type holders struct {
	exist func() bool // may be nil
	of    atomic.Pointer[func(job string) string]
}

func (h *holders) shared() bool { return h.exist != nil && h.exist() }

// SetOwners gives a ledger the function that returns the customer of a job's handler, or "".
func (l *Ledger) SetOwners(of func(job string) string) {
	if l != nil {
		l.holders.of.Store(&of)
	}
}

// reserveShare is the part of a buffer that one holder may add once three quarters of it are used.
const reserveShare = 64

// usage is what a holder has of the last quarter of a buffer.
type usage struct{ rows, bytes int }

// crowdsOut reports whether a row must be dropped, so that the rest of a nearly full buffer is left to other holders. Otherwise it
// counts the row. The caller holds mu.
func (l *Ledger) crowdsOut(r *Row, success bool) bool {
	b := &l.waiting
	has, maximum := usage{len(b.others), l.held()}, usage{maxOthers, l.room(success)}
	if success {
		has.rows, maximum.rows = len(b.successes), maxSuccesses
	}
	if has.rows < maximum.rows/4*3 && (has.bytes < maximum.bytes/4*3 || l.mayWait()) {
		return false
	}
	of := l.holders.of.Load()
	if of == nil || !l.holders.shared() {
		return false
	}
	key := reserveKey{(*of)(r.Job), success}
	own := b.reserve[key]
	if own.rows >= maximum.rows/reserveShare || own.bytes >= maximum.bytes/reserveShare {
		return true
	}
	if b.reserve == nil {
		b.reserve = map[reserveKey]usage{}
	}
	b.reserve[key] = usage{own.rows + 1, own.bytes + r.memory()}
	return false
}

type reserveKey struct {
	holder  string
	success bool
}

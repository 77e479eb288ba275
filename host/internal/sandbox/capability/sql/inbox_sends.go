package sql

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A restored broker gives its numbers again, so a new message can have the key of an old one. The key itself must stay: released
// hosts look for it, and so do messages that they have committed. So a row's outcome also says which send it belongs to.
//
// If a message finds the row of another send, it moves that row aside, to a longer key, in its own transaction. The other message
// may still exist: in a newer backup, or as a follow-up message at another broker. It then moves its row back in the same way.

// clockLeeway is how far the database's clock may be behind the broker's, in milliseconds. It matters only for the rows of released
// hosts, which name no send.
const clockLeeway = 2000

// blankOutcome returns the outcome of a message until its run has a result or follow-up messages.
func blankOutcome(v *capability.Visit) []byte {
	if v.NumberedAt == 0 {
		return nil
	}
	text, _ := json.Marshal(v.Origin) // a number cannot fail
	return text
}

func originOf(outcome []byte) (s capability.Origin) {
	_ = json.Unmarshal(outcome, &s) // an empty one names no send, and package transaction reports a damaged one
	return s
}

// ofOtherSend reports whether a row belongs to another message with the same key.
func (r row) ofOtherSend(v *capability.Visit) bool {
	switch {
	case v.NumberedAt == 0:
		return false
	case r.NumberedAt != 0:
		return r.NumberedAt != v.NumberedAt
	}
	return r.since+clockLeeway < v.NumberedAt // the row is older than the message
}

func asideKey(key []byte, s capability.Origin) []byte {
	return binary.BigEndian.AppendUint64(slices.Clone(key), uint64(s.NumberedAt))
}

// exchange returns the statements that move the locked row of another send aside, and the message's own row back if it has one.
func (b inbox) exchange(v *capability.Visit, other row) []string {
	move := func(from, to []byte) string {
		return fmt.Sprintf("UPDATE %s SET key = %s WHERE key = %s", b.table(), literal(to), literal(from))
	}
	aside := asideKey(v.Key, other.Origin)
	return []string{"DELETE FROM " + b.table() + " WHERE key = " + literal(aside), move(v.Key, aside), move(asideKey(v.Key, v.Origin), v.Key)}
}

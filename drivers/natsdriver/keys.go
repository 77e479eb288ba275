package natsdriver

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Keys remembers the keys of sent messages. A server that starts finds keys only in the messages that it still has, and
// a work queue deletes finished ones. The methods may be called concurrently.
type Keys interface {
	// Remember notes keys that the server has just accepted.
	Remember(keys []SentKey)
	// Earlier returns a key that was noted before the server's last start, and whose time is not over.
	Earlier(sum [16]byte) (SentKey, bool)
}

// SentKey is the key of a message that the server has accepted.
type SentKey struct {
	Sum   [16]byte  // of the key and its stream
	Seq   uint64    // of the message
	Until time.Time // the end of the stream's duplicate window
}

// keySum includes when the stream was made, because a new stream of the same name has no keys.
func (sn *sender) keySum(m *outgoing) [16]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", sn.n.stream, sn.inc.Load().stream, m.msg.Header.Get(headerMsgID)))
	return [16]byte(sum[:])
}

// markKnownDuplicates gives each message whose key the server has forgotten the server's answer for a duplicate.
func (sn *sender) markKnownDuplicates(ms []*outgoing) {
	if sn.d.o.Keys == nil {
		return
	}
	for _, m := range ms {
		if m.err != nil || m.key == "" {
			continue
		}
		if k, found := sn.d.o.Keys.Earlier(sn.keySum(m)); found {
			m.ack = &jetstream.PubAck{Duplicate: true, Sequence: k.Seq}
			m.tries = 1
		}
	}
}

// remember notes the keys of the messages that were stored.
func (sn *sender) remember(ms []*outgoing) {
	if sn.d.o.Keys == nil {
		return
	}
	var keys []SentKey
	for _, m := range ms {
		if m.key != "" && m.ack != nil && !m.ack.Duplicate {
			keys = append(keys, SentKey{Sum: sn.keySum(m), Seq: m.ack.Sequence, Until: time.Now().Add(sn.streams.window)})
		}
	}
	if len(keys) > 0 {
		sn.d.o.Keys.Remember(keys)
	}
}

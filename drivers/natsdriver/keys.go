package natsdriver

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Keys remembers the keys of sent messages across a restart of the server. A restarted server knows only the keys of
// the messages that it still has, and a work queue deletes finished messages. The methods may be called concurrently.
type Keys interface {
	// Remember notes keys that the server has just accepted.
	Remember(keys []SentKey)
	// Earlier returns a key that was noted before the server's last start, and whose time is not over.
	Earlier(sum [16]byte) (SentKey, bool)
}

// SentKey is the key of a message that the server has accepted.
type SentKey struct {
	Sum   [16]byte  // a digest of the key and its stream
	Seq   uint64    // the message's sequence in the stream
	Until time.Time // the end of the stream's duplicate window
}

// keySum returns the digest under which a message's key is remembered. The digest includes the stream's creation time,
// because a new stream of the same name starts without keys.
func (sn *sender) keySum(m *outgoing) [16]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", sn.n.stream, sn.inc.Load().stream, m.msg.Header.Get(headerMsgID)))
	return [16]byte(sum[:])
}

// markKnownDuplicates marks each message as a duplicate whose key was sent before the server's last start, so that the
// message is not sent again. The server itself may have forgotten these keys.
func (sn *sender) markKnownDuplicates(ms []*outgoing) {
	if sn.d.o.Keys == nil {
		return
	}
	for _, m := range ms {
		if m.err != nil || m.key == "" {
			continue
		}
		if k, found := sn.d.o.Keys.Earlier(sn.keySum(m)); found && !sn.wasLost(k) {
			m.ack = &jetstream.PubAck{Duplicate: true, Sequence: k.Seq}
			m.tries = 1
		}
	}
}

// wasLost reports whether the stream had lost a key's message when the queue was opened, as it can in a power cut with lazy writes.
func (sn *sender) wasLost(k SentKey) bool {
	return k.Seq > sn.streams.lastAtOpen && k.Until.Add(-sn.streams.window).Before(sn.streams.opened)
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

package sql

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
)

// errIncomplete means that the rest of a message has not come yet.
var errIncomplete = errors.New("incomplete")

// handshakeKind is the kind that cut returns for the messages of the handshake. These messages have no kind byte, and
// the first byte of their length is always 0.
const handshakeKind = 0

// cut splits off the first protocol message of b. It returns errTooLarge if the message's body has more than maximum
// bytes.
func cut(b []byte, maximum int) (kind byte, body, rest []byte, err error) {
	if len(b) < 5 {
		return 0, nil, b, errIncomplete
	}
	kind = b[0]
	head := 5
	if kind == handshakeKind {
		head = 4
	} else if !strings.Contains("QPBDECSHXdcf", string(kind)) {
		return 0, nil, b, fmt.Errorf("no message that the host takes begins with %q", b[:5])
	}
	size := int64(binary.BigEndian.Uint32(b[head-4:])) - 4
	switch {
	case size < 0 || kind == handshakeKind && size < 4:
		return 0, nil, b, fmt.Errorf("a message cannot have %d bytes", size+4)
	case size > int64(maximum):
		return 0, nil, b, fmt.Errorf("%w: a message of %d bytes", errTooLarge, size)
	case int64(len(b)-head) < size:
		return 0, nil, b, errIncomplete
	}
	end := head + int(size)
	return kind, b[head:end:end], b[end:], nil
}

// frame appends a protocol message with the given kind and body to b.
func frame(b []byte, kind byte, body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(b, kind), uint32(len(body)+4)), body...)
}

// put encodes messages that the host has made, and appends them to b. It panics on an error, because such messages are
// always valid.
func put(b []byte, ms ...pgproto3.BackendMessage) []byte {
	for _, m := range ms {
		var err error
		if b, err = m.Encode(b); err != nil {
			panic(err)
		}
	}
	return b
}

// split splits off the first protocol message of b, which must consist of complete messages.
func split(b []byte) (kind byte, body, rest []byte) {
	end := 1 + binary.BigEndian.Uint32(b[1:])
	return b[0], b[5:end], b[end:]
}

// wholeMessages returns the first message boundary in b that is at or after the offset size, or len(b) if b is shorter.
func wholeMessages(b []byte, size int) (end int) {
	for end < size {
		if end+5 > len(b) { // The rest is too short for a message. It can be the one-byte answer to a request for TLS.
			return len(b)
		}
		end += 1 + int(min(binary.BigEndian.Uint32(b[end+1:]), maxAnswer))
	}
	return min(end, len(b))
}

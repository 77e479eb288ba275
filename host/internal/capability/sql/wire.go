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

// opening is the kind of the messages of the handshake. They have no byte for it, and their length begins with 0.
const opening = 0

// cut returns the first message of b, if it has at most that many bytes.
func cut(b []byte, most int) (kind byte, body, rest []byte, err error) {
	if len(b) < 5 {
		return 0, nil, b, errIncomplete
	}
	kind, head := b[0], 5
	if kind == opening {
		head = 4
	} else if !strings.Contains("QPBDECSHXdcf", string(kind)) {
		return 0, nil, b, fmt.Errorf("no message that the host takes begins with %q", b[:5])
	}
	size := int64(binary.BigEndian.Uint32(b[head-4:])) - 4
	switch {
	case size < 0 || kind == opening && size < 4:
		return 0, nil, b, fmt.Errorf("a message cannot have %d bytes", size+4)
	case size > int64(most):
		return 0, nil, b, fmt.Errorf("%w: a message of %d bytes", errTooLarge, size)
	case int64(len(b)-head) < size:
		return 0, nil, b, errIncomplete
	}
	end := head + int(size)
	return kind, b[head:end:end], b[end:], nil
}

// frame appends a message.
func frame(b []byte, kind byte, body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(b, kind), uint32(len(body)+4)), body...)
}

// put appends messages that the host has made, which always fit the protocol.
func put(b []byte, ms ...pgproto3.BackendMessage) []byte {
	for _, m := range ms {
		var err error
		if b, err = m.Encode(b); err != nil {
			panic(err)
		}
	}
	return b
}

// split returns the first of messages that are known to be whole.
func split(b []byte) (kind byte, body, rest []byte) {
	end := 1 + binary.BigEndian.Uint32(b[1:])
	return b[0], b[5:end], b[end:]
}

// wholeMessages returns where the first messages of an answer end that have at least size bytes, or else its length.
func wholeMessages(b []byte, size int) (end int) {
	for end < size {
		if end+5 > len(b) { // the answer to a request for TLS is one byte
			return len(b)
		}
		end += 1 + int(min(binary.BigEndian.Uint32(b[end+1:]), maxAnswer))
	}
	return min(end, len(b))
}

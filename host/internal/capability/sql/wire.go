package sql

import (
	"bytes"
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

// welcome is the same for every database, so that a connected driver can be part of a module's memory image. Its version is
// the oldest that the host is tested with.
var welcome = func() []byte {
	b := put(nil, &pgproto3.AuthenticationOk{})
	for _, s := range greeting {
		b = put(b, &s)
	}
	return put(b, &pgproto3.BackendKeyData{ProcessID: 1, SecretKey: make([]byte, 4)}, &pgproto3.ReadyForQuery{TxStatus: idle})
}()

var greeting = []pgproto3.ParameterStatus{
	{Name: "server_version", Value: "15.0"}, {Name: "server_encoding", Value: "UTF8"}, {Name: "integer_datetimes", Value: "on"},
	{Name: "client_encoding", Value: "UTF8"}, {Name: "standard_conforming_strings", Value: "on"},
	{Name: "DateStyle", Value: "ISO, MDY"}, {Name: "IntervalStyle", Value: "postgres"}, {Name: "TimeZone", Value: "UTC"},
}

// The codes with which the messages of the handshake begin.
const (
	version3      = 3 << 16
	cancelRequest = 80877102
	tlsRequest    = 80877103
	gssRequest    = 80877104
)

// greet answers a message of the handshake.
func greet(b, body []byte) ([]byte, error) {
	switch code := binary.BigEndian.Uint32(body); {
	case code == cancelRequest:
		return b, nil
	case code == tlsRequest, code == gssRequest:
		return append(b, 'N'), nil
	case code>>16 != version3>>16:
		return nil, fmt.Errorf("the host speaks version 3 of the protocol, not %d", code>>16)
	case code != version3: // the version that follows is 3.0, and it has no options
		b = frame(b, 'v', binary.BigEndian.AppendUint64(nil, version3<<32))
	}
	for rest := body[4:]; len(rest) > 1; {
		var name, value []byte
		name, rest, _ = bytes.Cut(rest, []byte{0})
		value, rest, _ = bytes.Cut(rest, []byte{0})
		if !holds(strings.ToLower(string(name)), strings.ToLower(strings.Trim(string(value), "'"))) {
			e := failure(codeUnsupported, "a handler cannot set %.63s when it connects; add it to the database's url in config.toml, or use SET", name)
			e.Severity, e.SeverityUnlocalized = "FATAL", "FATAL"
			return put(b, e), nil
		}
	}
	return append(b, welcome...), nil
}

// holds reports whether a setting of the handshake holds anyway, or changes no result.
func holds(name, value string) bool {
	switch name {
	case "user", "database", "application_name", "extra_float_digits":
		return true
	case "client_encoding":
		return value == "utf8" || value == "utf-8" || value == "unicode"
	case "datestyle":
		return value == "iso" || value == "iso, mdy"
	case "timezone":
		return value == "utc" || value == "etc/utc"
	}
	return value == ""
}

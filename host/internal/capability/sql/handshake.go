package sql

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
)

// The host answers the handshake without the server, so that a connected driver can be part of a module's memory image.

// greeting is the same for every database. Its version is the oldest that the host is tested with.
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

// maxOpening is the size of the longest message of the handshake that the server takes.
const maxOpening = 10000

// greet answers a message of the handshake.
func (c *client) greet(b, body []byte) ([]byte, error) {
	switch code := binary.BigEndian.Uint32(body); {
	case len(body) > maxOpening:
		return nil, fmt.Errorf("a message of the handshake cannot have %d bytes", len(body))
	case code == cancelRequest:
		return b, nil
	case code == tlsRequest, code == gssRequest:
		return append(b, 'N'), nil
	case code>>16 != version3>>16:
		return nil, fmt.Errorf("the host speaks version 3 of the protocol, not %d", code>>16)
	case code != version3: // the version that follows is 3.0, and it has no options
		b = frame(b, 'v', binary.BigEndian.AppendUint64(nil, version3<<32))
	}
	told := slices.Clone(greeting)
	var initial []setting
	for _, p := range parameters(body[4:]) {
		switch name, value := strings.ToLower(p.Name), strings.ToLower(strings.Trim(p.Value, "'")); {
		case holds(name, value):
		case name == "client_encoding", name == "standard_conforming_strings", // drivers quote values as the greeting says
			name == "replication", name == "options", strings.HasPrefix(name, "default_transaction_"):
			e := failure(codeUnsupported, "a handler cannot connect with %.63s = %.100q; leave that out", p.Name, p.Value)
			e.Severity, e.SeverityUnlocalized = "FATAL", "FATAL"
			return put(b, e), nil
		default:
			initial = append(initial, setting{name, "SELECT pg_catalog.set_config(" + pool.Quote(name) + ", " + pool.Quote(p.Value) + ", false)"})
			if i := slices.IndexFunc(told, func(s pgproto3.ParameterStatus) bool { return strings.EqualFold(s.Name, name) }); i >= 0 {
				told[i].Value = p.Value
			}
		}
	}
	c.begin(initial)
	b = put(b, &pgproto3.AuthenticationOk{})
	for _, s := range told {
		b = put(b, &s)
	}
	return put(b, &pgproto3.BackendKeyData{ProcessID: 1, SecretKey: make([]byte, 4)}, &pgproto3.ReadyForQuery{TxStatus: c.status}), nil
}

// begin gives a client the settings of its handshake.
func (c *client) begin(initial []setting) {
	c.initial = initial
	for _, s := range initial {
		c.set(s.name, s.text)
	}
	c.before = len(c.settings)
}

// parameters returns those of a startup message. Each setting in options becomes a parameter.
func parameters(body []byte) (all []pgproto3.ParameterStatus) {
	for len(body) > 1 {
		var name, value []byte
		name, body, _ = bytes.Cut(body, []byte{0})
		value, body, _ = bytes.Cut(body, []byte{0})
		if string(name) != "options" {
			all = append(all, pgproto3.ParameterStatus{Name: string(name), Value: string(value)})
			continue
		}
		for word := range strings.FieldsSeq(strings.ReplaceAll(string(value), `\ `, "\x00")) {
			setting, value, ok := strings.Cut(strings.ReplaceAll(word, "\x00", " "), "=")
			if setting = strings.TrimPrefix(strings.TrimPrefix(setting, "--"), "-c"); ok {
				all = append(all, pgproto3.ParameterStatus{Name: strings.ReplaceAll(setting, "-", "_"), Value: value})
			} else if word != "-c" {
				all = append(all, pgproto3.ParameterStatus{Name: "options", Value: word})
			}
		}
	}
	return all
}

// holds reports whether a setting of the handshake holds anyway, or changes no result.
func holds(name, value string) bool {
	switch name {
	case "user", "database", "application_name", "extra_float_digits":
		return true
	case "client_encoding":
		return value == "utf8" || value == "utf-8" || value == "unicode"
	case "standard_conforming_strings":
		return value == "on" || value == "true"
	case "datestyle":
		return value == "iso" || value == "iso, mdy"
	}
	return value == ""
}

// introduce tells a guest with its first result in which of the server's settings the greeting was wrong.
func (c *client) introduce(conn *pool.Conn, r *result) {
	if c.introduced {
		return
	}
	c.introduced = true
	var first []byte
	for _, told := range greeting {
		own := slices.ContainsFunc(c.initial, func(s setting) bool { return strings.EqualFold(s.name, told.Name) })
		if is := conn.Setting(told.Name); is != "" && is != told.Value && !own {
			first = put(first, &pgproto3.ParameterStatus{Name: told.Name, Value: is})
		}
	}
	if first != nil {
		r.aside = append(first, r.aside...)
	}
}

package sql

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// The host answers the handshake without the server, so that a connected driver can be part of a module's memory image.

// greeting holds unless a URL has other settings. Its version is the oldest that the host is tested with.
var greeting = []pgproto3.ParameterStatus{
	{Name: "server_version", Value: "15.0"}, {Name: "server_encoding", Value: "UTF8"}, {Name: "integer_datetimes", Value: "on"},
	{Name: "client_encoding", Value: "UTF8"}, {Name: "standard_conforming_strings", Value: "on"},
	{Name: "DateStyle", Value: "ISO, MDY"}, {Name: "IntervalStyle", Value: "postgres"}, {Name: "TimeZone", Value: "UTC"},
}

// formats are the settings of the greeting that the host's URL may change.
var formats = []string{"timezone", "datestyle", "intervalstyle"}

// inherited returns those of the formats that a database's URL has. Its handlers' grants get them, because a module that starts has
// no seat.
func inherited(database drivers.Settings) drivers.Settings {
	c, err := pool.Config(database.Text("url"), "")
	if err != nil { // no connection will be made either, and that is reported
		return nil
	}
	all := parameters([]byte("options\x00" + c.RuntimeParams["options"]))
	for name, value := range c.RuntimeParams {
		all = append(all, pgproto3.ParameterStatus{Name: name, Value: value})
	}
	found := drivers.Settings{}
	for _, p := range all {
		if name := strings.ToLower(p.Name); slices.Contains(formats, name) && !slices.Contains(greeting, p) {
			found[name] = p.Value
		}
	}
	return found
}

// greetingOf returns the greeting for a handler. The caller must not change it.
func greetingOf(grant drivers.Settings) []pgproto3.ParameterStatus {
	told := greeting
	for _, name := range formats {
		if value := grant.Text(name); value != "" {
			told = telling(told, name, value)
		}
	}
	return told
}

// telling returns a greeting with another value for a setting, if it has that.
func telling(told []pgproto3.ParameterStatus, name, value string) []pgproto3.ParameterStatus {
	if i := slices.IndexFunc(told, func(s pgproto3.ParameterStatus) bool { return strings.EqualFold(s.Name, name) }); i >= 0 {
		if name == "datestyle" {
			value = dateStyle(told[i].Value + "," + value)
		}
		told = slices.Clone(told)
		told[i].Value = value
	}
	return told
}

// dateStyle spells a value as the server reports it. Later words count more.
func dateStyle(words string) string {
	style, order := "ISO", "MDY"
	for word := range strings.SplitSeq(strings.ToUpper(words), ",") {
		switch word = strings.Trim(word, " '"); word {
		case "ISO", "SQL":
			style = word
		case "POSTGRES":
			style = "Postgres"
		case "GERMAN":
			style, order = "German", "DMY"
		case "DMY", "EURO", "EUROPEAN":
			order = "DMY"
		case "MDY", "US", "NONEURO", "NONEUROPEAN":
			order = "MDY"
		case "YMD":
			order = word
		}
	}
	return style + ", " + order
}

// keepWord returns the statement that gives a connection the greeting's time zone, if it has another. A proxy can cause that, or
// a new URL before the restart. Drivers choose by the greeting whether to set a zone, so a correction would come too late.
func (g *grant) keepWord(conn *pool.Conn) []string {
	for _, told := range g.greeting {
		if told.Name == "TimeZone" && !strings.EqualFold(told.Value, conn.Setting(told.Name)) {
			return []string{setConfig(told.Name, told.Value, false)}
		}
	}
	return nil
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
func (c *client) greet(b, body []byte, told []pgproto3.ParameterStatus) ([]byte, error) {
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
			initial = append(initial, setting{name: name, text: setConfig(name, p.Value, false), value: p.Value})
			told = telling(told, name, p.Value)
		}
	}
	// All instances share what their start has set, so one that starts later must not take it from the others.
	if n := len(c.initial); n > 0 && c.initial[n-1].late {
		initial = append(initial, c.initial[n-1])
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

// whileStarting answers a statement of a module that starts. Drivers set their time zone as a part of connecting, so that works.
func (c *client) whileStarting(w *work) *result {
	zone, r := "", &result{tag: "SET"}
	switch {
	case w.describe, w.refusal != nil:
	case w.Kind == statement.Set && w.Name == "timezone":
		zone = w.Value
	case strings.EqualFold(w.Shape(nil), "SELECT set_config($1, $2, false)") && len(w.Configs) == 1:
		name, _, _, known := w.config(w.Configs[0])
		if value, _ := w.argument(w.Configs[0].Value); known && value != nil && strings.EqualFold(name, "timezone") {
			zone = *value
			r = &result{tag: "SELECT 1", table: true, rows: put(nil, &pgproto3.DataRow{Values: [][]byte{[]byte(zone)}}),
				fields: []pgproto3.FieldDescription{{Name: []byte("set_config"), DataTypeOID: pgtype.TextOID, DataTypeSize: -1, TypeModifier: -1}}}
		}
	}
	if zone == "" || len(zone) > maxOpening {
		return &result{err: errStarting}
	}
	early := slices.DeleteFunc(slices.Clone(c.initial), func(s setting) bool { return s.late })
	c.begin(append(early, setting{name: "timezone", text: setConfig("timezone", zone, false), value: strings.Clone(zone), late: true}))
	r.aside = put(nil, &pgproto3.ParameterStatus{Name: "TimeZone", Value: zone})
	return r
}

// defaults returns the settings of the handshake to which a statement returns. For the server they are ordinary ones.
func (s *state) defaults(w *work) (all []setting) {
	if w.describe || (!w.Resets && w.Kind != statement.DiscardAll) {
		return nil
	}
	for _, one := range s.initial {
		spared := w.Resets && one.name == "role" // by RESET ALL
		if !one.late && (one.name == w.Name || (w.Name == "" && !spared)) {
			all = append(all, one)
		}
	}
	return all
}

// untilReset returns the works up to the first one that has defaults, and the statements that must follow that.
func (s *state) untilReset(works []*work) (first []*work, after []string) {
	for i, w := range works {
		for _, one := range s.defaults(w) {
			after = append(after, setConfig(one.name, one.value, w.Kind == statement.SetLocal))
		}
		if after != nil {
			return works[:i+1], after
		}
	}
	return works, nil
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
	case "user", "database":
		return true
	case "extra_float_digits":
		return value == "1" || value == "2" || value == "3"
	case "client_encoding":
		return value == "utf8" || value == "utf-8" || value == "unicode"
	case "standard_conforming_strings":
		return value == "on" || value == "true"
	}
	return value == ""
}

// introduce tells a guest with its first result what the greeting could not know: the database's own order of dates and
// style of intervals, and how the server spells the zone.
func (c *client) introduce(conn *pool.Conn, g *grant, r *result) {
	if c.introduced {
		return
	}
	c.introduced = true
	var first []byte
	for _, told := range g.greeting {
		own := slices.ContainsFunc(c.initial, func(s setting) bool { return strings.EqualFold(s.name, told.Name) })
		own = own || (told.Name == "TimeZone" && g.keepWord(conn) != nil)
		if is := conn.Setting(told.Name); is != "" && is != told.Value && !own {
			first = put(first, &pgproto3.ParameterStatus{Name: told.Name, Value: is})
		}
	}
	if first != nil {
		r.aside = append(first, r.aside...)
	}
}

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
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// The host answers the handshake without the server, so that a connected driver can be part of a module's memory image.

// greeting has the server parameters that the host reports in a handshake, unless a URL sets other values. Its server
// version is the oldest that the host is tested with.
var greeting = []pgproto3.ParameterStatus{
	{Name: "server_version", Value: "15.0"}, {Name: "server_encoding", Value: "UTF8"}, {Name: "integer_datetimes", Value: "on"},
	{Name: "client_encoding", Value: "UTF8"}, {Name: "standard_conforming_strings", Value: "on"},
	{Name: "DateStyle", Value: "ISO, MDY"}, {Name: "IntervalStyle", Value: "postgres"}, {Name: "TimeZone", Value: "UTC"},
}

// formats are the parameters of the greeting that the database's URL in the host's configuration may change.
var formats = []string{"timezone", "datestyle", "intervalstyle"}

// inherited returns the settings for time zone, date style and interval style that a database's URL has. They are
// copied into the grants of the database's handlers, because a starting module has no access to the database yet.
func inherited(database drivers.Settings) drivers.Settings {
	c, err := pool.Config(database.Text("url"), "")
	if err != nil { // With an invalid URL no connection can be made either, and connecting reports the error.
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

// greetingOf returns the server parameters that a handler gets in its handshake. The caller must not change the result.
func greetingOf(grant drivers.Settings) []pgproto3.ParameterStatus {
	told := greeting
	for _, name := range formats {
		if value := grant.Text(name); value != "" {
			told = withSetting(told, name, value)
		}
	}
	return told
}

// withSetting returns a copy of a greeting in which a parameter has another value. If the greeting has no such
// parameter, withSetting returns the greeting unchanged.
func withSetting(told []pgproto3.ParameterStatus, name, value string) []pgproto3.ParameterStatus {
	if i := slices.IndexFunc(told, func(s pgproto3.ParameterStatus) bool { return strings.EqualFold(s.Name, name) }); i >= 0 {
		if name == "datestyle" {
			value = dateStyle(told[i].Value + "," + value)
		}
		told = slices.Clone(told)
		told[i].Value = value
	}
	return told
}

// dateStyle normalizes a value of DateStyle to the form that the server reports. Later words override earlier ones.
func dateStyle(words string) string {
	style := "ISO"
	order := "MDY"
	for word := range strings.SplitSeq(strings.ToUpper(words), ",") {
		word = strings.Trim(word, " '")
		switch word {
		case "ISO", "SQL":
			style = word
		case "POSTGRES":
			style = "Postgres"
		case "GERMAN":
			style = "German"
			order = "DMY"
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

// restoreTimeZone returns the statement that gives a server connection the time zone of the greeting, or nil if the
// connection has that zone already. The zones can differ because of a proxy, or because the URL has changed since the
// host's start. Drivers decide from the greeting whether to set a zone, so telling them of another zone later would be
// too late.
func (g *grant) restoreTimeZone(conn *pool.Conn) []string {
	for _, told := range g.greeting {
		if told.Name == "TimeZone" && !strings.EqualFold(told.Value, conn.Setting(told.Name)) {
			return []string{setConfig(told.Name, told.Value, false)}
		}
	}
	return nil
}

// A handshake message begins with one of these codes.
const (
	version3      = 3 << 16
	cancelRequest = 80877102
	tlsRequest    = 80877103
	gssRequest    = 80877104
)

// maxHandshake is the size of the longest handshake message that a server accepts, in bytes.
const maxHandshake = 10000

// greet answers a message of the handshake.
func (c *client) greet(b, body []byte, told []pgproto3.ParameterStatus) ([]byte, error) {
	switch code := binary.BigEndian.Uint32(body); {
	case len(body) > maxHandshake:
		return nil, fmt.Errorf("a message of the handshake cannot have %d bytes", len(body))
	case code == cancelRequest:
		return b, nil
	case code == tlsRequest, code == gssRequest:
		return append(b, 'N'), nil
	case code>>16 != version3>>16:
		return nil, fmt.Errorf("the host speaks version 3 of the protocol, not %d", code>>16)
	case code != version3: // The driver asks for a newer minor version. Reply with NegotiateProtocolVersion: 3.0, without options.
		b = frame(b, 'v', binary.BigEndian.AppendUint64(nil, version3<<32))
	}
	var initial []setting
	for _, p := range parameters(body[4:]) {
		name := strings.ToLower(p.Name)
		value := strings.ToLower(strings.Trim(p.Value, "'"))
		switch {
		case holds(name, value):
		// Refuse settings that the host cannot honour. For example, drivers quote values by the encoding and the string
		// syntax in the greeting.
		case name == "client_encoding", name == "standard_conforming_strings",
			name == "replication", name == "options", strings.HasPrefix(name, "default_transaction_"):
			e := failure(codeUnsupported, "a handler cannot connect with %.63s = %.100q; leave that out", p.Name, p.Value)
			e.Severity = "FATAL"
			e.SeverityUnlocalized = "FATAL"
			return put(b, e), nil
		default:
			initial = append(initial, setting{name: name, text: setConfig(name, p.Value, false), value: p.Value})
			told = withSetting(told, name, p.Value)
		}
	}
	// Keep a time zone that was set after an earlier handshake. All instances of a module share the settings from their
	// start, so an instance that starts later must not remove that zone for the others.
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

// whileStarting answers a statement that a module runs during its start, when it has no database. All statements fail
// except those that set the time zone, which drivers do as a part of connecting.
func (c *client) whileStarting(cmd *command) *result {
	zone := ""
	r := &result{tag: "SET"}
	switch {
	case cmd.describe, cmd.refusal != nil:
	case cmd.Kind == statement.Set && cmd.Name == "timezone":
		zone = cmd.Value
	case strings.EqualFold(cmd.Shape(nil), "SELECT set_config($1, $2, false)") && len(cmd.Configs) == 1:
		name, _, _, known := cmd.config(cmd.Configs[0])
		if value, _ := cmd.argument(cmd.Configs[0].Value); known && value != nil && strings.EqualFold(name, "timezone") {
			zone = *value
			r = &result{tag: "SELECT 1", table: true, rows: put(nil, &pgproto3.DataRow{Values: [][]byte{[]byte(zone)}}),
				fields: []pgproto3.FieldDescription{{Name: []byte("set_config"), DataTypeOID: pgtype.TextOID, DataTypeSize: -1, TypeModifier: -1}}}
		}
	}
	if zone == "" || len(zone) > maxHandshake {
		return &result{err: errStarting}
	}
	early := slices.DeleteFunc(slices.Clone(c.initial), func(s setting) bool { return s.late })
	c.begin(append(early, setting{name: "timezone", text: setConfig("timezone", zone, false), value: strings.Clone(zone), late: true}))
	r.notices = put(nil, &pgproto3.ParameterStatus{Name: "TimeZone", Value: zone})
	return r
}

// defaults returns the handshake settings that a RESET, SET ... TO DEFAULT or DISCARD ALL must restore. The host has to
// restore them itself, because the server knows them only as ordinary session settings.
func (s *state) defaults(cmd *command) (all []setting) {
	if cmd.describe || (!cmd.Resets && cmd.Kind != statement.DiscardAll) {
		return nil
	}
	for _, one := range s.initial {
		spared := cmd.Resets && one.name == "role" // RESET ALL does not reset the role
		if !one.late && (one.name == cmd.Name || (cmd.Name == "" && !spared)) {
			all = append(all, one)
		}
	}
	return all
}

// untilReset cuts a list of commands after the first command that resets handshake settings. after has the statements
// that restore these settings, and must run next.
func (s *state) untilReset(commands []*command) (first []*command, after []string) {
	for i, cmd := range commands {
		for _, one := range s.defaults(cmd) {
			after = append(after, setConfig(one.name, one.value, cmd.Kind == statement.SetLocal))
		}
		if after != nil {
			return commands[:i+1], after
		}
	}
	return commands, nil
}

// parameters returns the parameters of a startup message. Each setting inside the parameter "options" becomes a
// parameter of its own.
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
			setting = strings.TrimPrefix(strings.TrimPrefix(setting, "--"), "-c")
			if ok {
				all = append(all, pgproto3.ParameterStatus{Name: strings.ReplaceAll(setting, "-", "_"), Value: value})
			} else if word != "-c" {
				all = append(all, pgproto3.ParameterStatus{Name: "options", Value: word})
			}
		}
	}
	return all
}

// holds reports whether a handshake setting can be ignored, because it is in effect anyway or changes no result.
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

// introduce adds to the guest's first result the server parameters that the greeting could not know: the database's own
// date order and interval style, and the server's spelling of the time zone.
func (c *client) introduce(conn *pool.Conn, g *grant, r *result) {
	if c.introduced {
		return
	}
	c.introduced = true
	var first []byte
	for _, told := range g.greeting {
		same := func(s setting) bool { return strings.EqualFold(s.name, told.Name) }
		own := slices.ContainsFunc(c.initial, same) || (told.Name == "TimeZone" && g.restoreTimeZone(conn) != nil)
		// A warm image was never told what its hook has set. The server's report follows, if that differs from its default.
		own = own && !slices.ContainsFunc(c.fromHook, same)
		if is := conn.Setting(told.Name); is != "" && is != told.Value && !own {
			first = put(first, &pgproto3.ParameterStatus{Name: told.Name, Value: is})
		}
	}
	if first != nil {
		r.notices = append(first, r.notices...)
	}
}

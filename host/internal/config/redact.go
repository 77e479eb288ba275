package config

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// redacted is printed in place of a secret.
const redacted = "[redacted]"

// Secrets are values by name. fmt, JSON and slog print only the names. Do not store them in an unexported field:
// fmt prints those without asking Format.
type Secrets map[string]string

func (s Secrets) shown() map[string]string {
	m := make(map[string]string, len(s))
	for name := range s {
		m[name] = redacted
	}
	return m
}

// Format prints names without values, whatever the verb.
func (s Secrets) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "secrets%v", slices.Sorted(maps.Keys(s)))
}

// MarshalJSON returns the names without values.
func (s Secrets) MarshalJSON() ([]byte, error) { return json.Marshal(s.shown()) }

// LogValue returns the names without values.
func (s Secrets) LogValue() slog.Value { return slog.AnyValue(s.shown()) }

// Format prints only the file's name, because fmt would print secrets in unexported fields.
func (s Sidecar) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "sidecar %s", s.File) }

// Secret is a string that fmt, JSON and slog print as redacted.
type Secret string

// Format implements fmt.Formatter.
func (s Secret) Format(f fmt.State, _ rune) { fmt.Fprint(f, hide(string(s))) }

// MarshalText implements encoding.TextMarshaler.
func (s Secret) MarshalText() ([]byte, error) { return []byte(hide(string(s))), nil }

func hide(s string) string {
	if s == "" {
		return ""
	}
	return redacted
}

// plainHTTP has no methods, so fmt prints its fields.
type plainHTTP HTTP

// Format prints the fields. Without it, fmt would show the secrets behind a handler's pointer for verbs such as
// %s.
func (h HTTP) Format(f fmt.State, verb rune) { fmt.Fprintf(f, fmt.FormatString(f, verb), plainHTTP(h)) }

// plainBroker is the printed form of a Broker.
type plainBroker struct {
	Name, Driver string
	Settings     map[string]any
}

func (b Broker) shown() plainBroker {
	shown := plainBroker{b.Name, b.Driver, maps.Clone(b.Settings)}
	for _, s := range b.Kind.Settings {
		switch v := b.Settings.Text(s.Name); {
		case v == "":
		case s.Form == drivers.Secret:
			shown.Settings[s.Name] = redacted
		case s.Form == drivers.URL:
			shown.Settings[s.Name] = withoutLogins(v)
		}
	}
	return shown
}

// withoutLogins removes users and passwords from a list of URLs.
func withoutLogins(urls string) string {
	servers := strings.Split(urls, ",")
	for i, server := range servers {
		u, err := url.Parse(strings.TrimSpace(server))
		if err != nil {
			servers[i] = redacted
			continue
		}
		if u.User != nil { // without a password, the user may be a token
			u.User = url.User("redacted")
		}
		if u.RawQuery != "" { // may hold a password
			u.RawQuery = "redacted"
		}
		servers[i] = u.String()
	}
	return strings.Join(servers, ",")
}

// Format prints the broker without passwords.
func (b Broker) Format(f fmt.State, verb rune) { fmt.Fprintf(f, fmt.FormatString(f, verb), b.shown()) }

// MarshalJSON returns the broker without passwords.
func (b Broker) MarshalJSON() ([]byte, error) { return json.Marshal(b.shown()) }

// LogValue returns the broker without passwords.
func (b Broker) LogValue() slog.Value { return slog.AnyValue(b.shown()) }

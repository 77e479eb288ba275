package config

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// This file reads the login of a broker, a database or a feature again while the host runs. All three are a Resource here.

// origin is the login of a table as the file has it, with its references to files and variables.
type origin struct {
	path      toml.Key
	keys      []drivers.Setting // those of the login
	written   map[string]any    // their values in the file
	first     drivers.Settings  // what was read from those values
	file, dir string
	envDirs   []string
	// variables are those that the process's environment has given, which cannot change.
	variables map[string]string
}

// readWithOrigin is readSettings that also returns where the login came from.
func readWithOrigin(n Node, known Fields, owner string, described []drivers.Setting, into drivers.Settings) *origin {
	o := &origin{path: n.path, keys: loginKeys(described), written: map[string]any{}, file: n.file, dir: n.dir, envDirs: n.env.dirs,
		variables: map[string]string{}, first: drivers.Settings{}}
	table, _ := n.Value.(map[string]any)
	for _, key := range o.keys {
		if value, ok := table[key.Name]; ok {
			o.written[key.Name] = value
		}
	}
	getenv := n.env.getenv
	defer func() { n.env.getenv = getenv }()
	n.env.getenv = func(name string) (string, bool) {
		value, ok := getenv(name)
		if ok {
			o.variables[name] = value
		}
		return value, ok
	}
	readSettings(n, known, owner, described, into)
	for _, key := range o.keys {
		o.first[key.Name] = into.Text(key.Name)
	}
	return o
}

func loginKeys(described []drivers.Setting) []drivers.Setting {
	return slices.DeleteFunc(slices.Clone(described), func(s drivers.Setting) bool { return !s.Login })
}

// ReadWithLogin reads the table of a feature that logs in to a server. The table has the known keys and the described ones. LoginOf
// returns the values of the described keys.
func ReadWithLogin(n Node, c *Config, known Fields, owner string, described []drivers.Setting) {
	r := Resource{Table: n.Name(), Settings: drivers.Settings{}}
	r.origin = readWithOrigin(n, known, owner, described, r.Settings)
	if c.logins == nil {
		c.logins = map[string]Resource{}
	}
	c.logins[r.Table] = r
}

// LoginOf returns what ReadWithLogin has read for the key of a feature.
func LoginOf(c *Config, key string) Resource { return c.logins[key] }

// LoginOfBroker returns the settings of a broker.
func LoginOfBroker(c *Config, name string) Resource {
	return Resource{Table: "brokers", Name: name, Settings: c.Brokers[name].Settings, origin: c.brokerOrigins[name]}
}

// Current returns the settings with the user and the password that their files have at this moment, .env included.
func (r Resource) Current() (drivers.Settings, error) {
	o := r.origin
	setByProgram := func(key drivers.Setting) bool { return r.Settings.Text(key.Name) != o.first.Text(key.Name) }
	if o == nil || slices.ContainsFunc(o.keys, setByProgram) {
		return r.Settings, nil
	}
	env := &environment{dirs: o.envDirs, getenv: func(name string) (string, bool) {
		value, ok := o.variables[name]
		return value, ok
	}}
	n := Node{reader: &reader{file: o.file, dir: o.dir, env: env}, path: o.path, Value: o.written}
	now := maps.Clone(r.Settings)
	readSettings(n, Fields{}, "server", o.keys, now)
	switch {
	case env.err != nil:
		return nil, env.err
	case len(n.issues) > 0:
		return nil, fmt.Errorf("%v", n.issues[0])
	case !sameButLogin(o.keys, r.Settings, now):
		return nil, errors.New("more than the user and the password has changed, which needs a restart")
	}
	return now, nil
}

// Follower is a drivers.Source. While the files cannot be read, as when one is being replaced, it returns the last settings that could.
type Follower struct {
	login func() Resource
	log   *slog.Logger

	mu     sync.Mutex
	last   drivers.Settings
	origin *origin // of last
	failed bool    // the last reading, which was logged
}

// Follow returns a Follower. login returns the table in the configuration that is in force.
func Follow(login func() Resource, log *slog.Logger) *Follower {
	return &Follower{login: login, log: log, last: login().Settings}
}

// Current implements drivers.Source.
func (f *Follower) Current() drivers.Settings {
	f.mu.Lock()
	defer f.mu.Unlock()
	login := f.login()
	if login.origin != f.origin { // a reload has read a newer login
		f.last = login.Settings
		f.origin = login.origin
	}
	now, err := login.Current()
	switch {
	case err == nil:
		f.last = now
	case !f.failed:
		f.log.Warn("could not read the credentials again, using the last ones", logkey.Error, err)
	}
	f.failed = err != nil
	return f.last
}

// keys returns the settings that belong to the login.
func (r Resource) keys() []drivers.Setting {
	if r.origin != nil {
		return r.origin.keys
	}
	for _, k := range builtin.All {
		if k.Resources != nil && k.Resources.Table == r.Table {
			return loginKeys(k.Resources.Settings)
		}
	}
	return nil
}

func (r Resource) sameButLogin(other Resource) bool {
	return r.Table == other.Table && r.Name == other.Name && sameButLogin(r.keys(), r.Settings, other.Settings)
}

func (b Broker) sameButLogin(other Broker) bool {
	return b.Kind != nil && b.Driver == other.Driver && sameButLogin(loginKeys(b.Kind.Settings), b.Settings, other.Settings)
}

func sameButLogin(keys []drivers.Setting, a, b drivers.Settings) bool {
	return reflect.DeepEqual(withoutLogin(keys, a), withoutLogin(keys, b))
}

func withoutLogin(keys []drivers.Setting, s drivers.Settings) drivers.Settings {
	rest := maps.Clone(s)
	for _, key := range keys {
		if key.Form == drivers.URL && s[key.Name] != nil {
			rest[key.Name] = addresses(key, s.Text(key.Name))
		} else {
			delete(rest, key.Name)
		}
	}
	return rest
}

// addresses returns the value of a URL setting without user and password. If several servers have different logins, these stay,
// because a client may be unable to change them one by one.
func addresses(key drivers.Setting, urls string) string {
	servers := serversOf(key, urls)
	login := ""
	for i, server := range servers {
		u, err := url.Parse(strings.TrimSpace(server))
		if err != nil || (i > 0 && u.User.String() != login) {
			return urls
		}
		login = u.User.String()
		query := u.Query()
		query.Del("user")
		query.Del("password")
		u.User, u.RawQuery = nil, query.Encode()
		servers[i] = u.String()
	}
	return strings.Join(servers, ",")
}

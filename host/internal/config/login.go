package config

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability/builtin"
)

// origin is a resource's table as the file has it, with its references to files and variables.
type origin struct {
	table     any
	first     drivers.Settings // what was read from it
	file, dir string
	envDirs   []string
	// variables are those that the process's environment has given, which cannot change.
	variables map[string]string
}

// originOf must precede the reading of a table, and the function that it returns must follow.
func originOf(n Node) (o *origin, done func()) {
	o = &origin{table: n.Value, file: n.file, dir: n.dir, envDirs: n.env.dirs, variables: map[string]string{}}
	getenv := n.env.getenv
	n.env.getenv = func(name string) (string, bool) {
		value, ok := getenv(name)
		if ok {
			o.variables[name] = value
		}
		return value, ok
	}
	return o, func() { n.env.getenv = getenv }
}

// Current returns the settings with the user and the password that their files have at this moment, .env included.
func (r Resource) Current() (drivers.Settings, error) {
	o := r.origin
	if o == nil || !reflect.DeepEqual(o.first, r.Settings) { // a program has set them
		return r.Settings, nil
	}
	env := &environment{dirs: o.envDirs, getenv: func(name string) (string, bool) {
		value, ok := o.variables[name]
		return value, ok
	}}
	n := Node{reader: &reader{file: o.file, dir: o.dir, env: env}, path: []string{r.Table, r.Name}, Value: o.table}
	now := Resource{Table: r.Table, Name: r.Name, Settings: drivers.Settings{}}
	readSettings(n, Fields{}, r.Table, r.keys(), now.Settings)
	switch {
	case env.err != nil:
		return nil, env.err
	case len(n.issues) > 0:
		return nil, fmt.Errorf("%v", n.issues[0])
	case !r.sameButLogin(now):
		return nil, errors.New("more than the user and the password has changed, which needs a restart")
	}
	return now.Settings, nil
}

func (r Resource) keys() []drivers.Setting {
	for _, k := range builtin.All {
		if k.Resources != nil && k.Resources.Table == r.Table {
			return k.Resources.Settings
		}
	}
	return nil
}

func (r Resource) sameButLogin(other Resource) bool {
	return r.Table == other.Table && r.Name == other.Name && reflect.DeepEqual(r.withoutLogin(), other.withoutLogin())
}

func (r Resource) withoutLogin() drivers.Settings {
	rest := maps.Clone(r.Settings)
	for _, key := range r.keys() {
		if key.Form == drivers.Secret {
			delete(rest, key.Name)
		}
		if key.Form != drivers.URL {
			continue
		}
		if u, err := url.Parse(rest.Text(key.Name)); err == nil {
			query := u.Query()
			query.Del("user")
			query.Del("password")
			u.User, u.RawQuery = nil, query.Encode()
			rest[key.Name] = u.String()
		}
	}
	return rest
}

package config

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// This file reads a configuration on a machine that is not its host, such as a laptop or a CI runner.

// part is the part of a file whose secrets, variables and files must exist. A nil part is the whole file.
type part struct {
	tables   []toml.Key
	kinds    []*drivers.Kind // with features and envDirs, what is needed to read the file again
	features []Settings
	envDirs  []string
	// brokerless is true if the file may be a project's.
	brokerless bool
}

// LoadOffline is Load for a machine that lacks what the host has. It reads no secret: the result has placeholders. A variable,
// certificate or folder that is missing is listed in Unchecked, and is not a mistake. A host must not run on the result.
func LoadOffline(file string, kinds []*drivers.Kind, features []Settings, envDirs ...string) (*Config, error) {
	return load(file, kinds, features, envDirs, &part{kinds: kinds, features: features, envDirs: envDirs})
}

// ForHandler reads the file of LoadOffline again, with what one handler needs in order to run: its own secrets, variables and
// files, and those of its database. The result has no other database. s may be nil. A Config from elsewhere is returned as it is.
func (c *Config) ForHandler(job string, s *Sidecar) (*Config, error) {
	if c.part == nil {
		return c, nil
	}
	h, err := c.Handler(job, s)
	if err != nil {
		return nil, err
	}
	own := *c.part
	own.tables = []toml.Key{{"limits"}, {"handlers", job}}
	if IsProject(c) {
		own.tables = append(own.tables, toml.Key{"plans"})
	}
	for _, k := range builtin.All {
		if k.Resources != nil {
			own.tables = append(own.tables, toml.Key{k.Resources.Table, h.Grants[k.Key].Text(k.Resources.Key)})
		}
	}
	if c, err = load(c.File, own.kinds, own.features, own.envDirs, &own); err != nil {
		return nil, err
	}
	c.Resources = slices.DeleteFunc(c.Resources, func(r Resource) bool { return !own.has(toml.Key{r.Table, r.Name}) })
	return c, nil
}

// ParseSidecar is the function ParseSidecar. If c comes from LoadOffline, it reads the sidecar in the same way.
func (c *Config) ParseSidecar(file string, data []byte, trusted bool) (*Sidecar, error) {
	env := environment{getenv: os.LookupEnv, dirs: []string{filepath.Dir(file)}}
	r := &reader{file: file, dir: filepath.Dir(file), env: &env, noEnv: !trusted}
	if c.part != nil {
		r.part = &part{}
	}
	s, err := r.sidecar(data, trusted)
	return s, cmp.Or(env.err, err)
}

func (p *part) has(key toml.Key) bool {
	return p == nil || slices.ContainsFunc(p.tables, func(table toml.Key) bool {
		return len(key) >= len(table) && slices.Equal(key[:len(table)], table)
	})
}

// needed reports whether what the node refers to must exist on this machine.
func (n Node) needed() bool { return n.part.has(n.path) }

// lack reports that this machine lacks what the node refers to. Where that is allowed, the issue is dropped only at the end,
// so that it prevents follow-up issues about the missing value as every other issue does.
func (n Node) lack(format string, args ...any) {
	n.Fail(format, args...)
	if !n.needed() {
		n.reader.unchecked = append(n.reader.unchecked, n.issue(format, args...))
	}
}

// incomplete reports whether a value below the node is left out, because this machine lacks it.
func (n Node) incomplete() bool {
	return slices.ContainsFunc(n.unchecked, func(i Issue) bool { return strings.HasPrefix(i.Key, n.path.String()+".") })
}

// decisiveKey matches the keys whose absence makes correct keys of other tables look wrong.
var decisiveKey = lazy.Regexp(`^(brokers\..+\.driver|store\.broker|queues\..+\.serves|schedules\..+\.job|limits\.max_\w+)$`)

// lowerToWarnings turns the issues from the index first onwards into warnings, if a key that they may depend on is left out.
func (r *reader) lowerToWarnings(first int) {
	at := slices.IndexFunc(r.unchecked, func(i Issue) bool { return decisiveKey.MatchString(i.Key) })
	if at < 0 {
		return
	}
	for _, i := range r.issues[first:] {
		i.Text = fmt.Sprintf("cannot be checked without %s, which is not known here; as it stands: %s", r.unchecked[at].Key, i.Text)
		r.warnings = append(r.warnings, i)
	}
	r.issues = r.issues[:first]
}

// placeholder checks how a secret is written, and returns a value that is long enough for every secret and differs from all others.
func (n Node) placeholder() (v variable, ok bool) {
	ref := n.Value.(string)
	kind, name, _ := strings.Cut(ref, ":")
	if valid := (kind == "env" && isEnvName(name)) || (kind == "file" && name != ""); !valid && !strings.Contains(ref, "${") {
		n.Fail("%v", errLiteralSecret)
		return v, false
	}
	// No handler may be granted the folder of a secret, even of one that is not read.
	expanded, err := expandEnv(ref, n.env.lookup)
	if file, ok := strings.CutPrefix(expanded, "file:"); ok && err == nil {
		n.named = append(n.named, within(n.dir, file))
	}
	text := fmt.Sprintf("(this secret was not read from %q)", ref)
	return variable{value: text, literal: text}, true
}

// checkFiles reports the files of a capability's settings that this machine may lack, and does.
func (n Node) checkFiles(described []drivers.Setting, settings drivers.Settings) {
	for _, s := range described {
		if file := settings.Text(s.Name); s.Form == drivers.Path && file != "" && !n.needed() {
			if _, err := os.Stat(file); err != nil {
				n.Key(s.Name).lack("%v", err)
			}
		}
	}
}

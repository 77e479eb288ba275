package engine

import (
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// environment returns the guest's environment as NAME=VALUE. It is made when the guest first asks for it.
func (a *attributes) environment() []string {
	r := &a.c.run
	dialect := r.m.program.dialect
	if a.environ != nil || dialect == Extism {
		return a.environ
	}
	all := []string{}
	if dialect == Command {
		r.start.environment = r.start.environment || r.starting
		all = append(all, a.commandVariables()...)
	}
	all = append(all, r.recording.environment()...)
	if dialect == Command || !a.withholdsSecrets() {
		for _, name := range r.m.cfg.secretVariables() {
			all = append(all, name+"="+r.m.cfg.Secrets[name])
		}
	}
	a.environ = all
	return all
}

// withholdsSecrets reports whether the guest must do without secrets, because they would become part of its image.
func (a *attributes) withholdsSecrets() bool { return a.c.isolated() && !a.c.run.m.cfg.SecretsAtStart }

// secretVariables returns the names of the secrets that belong to the environment. A setting of the same name wins.
func (c *Config) secretVariables() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Secrets)), func(name string) bool {
		_, taken := c.Values[name]
		return taken || !tape.IsVariable(name, c.Secrets[name])
	})
}

// variableNames returns the attribute "env", which lists the names of the environment variables.
func (a *attributes) variableNames() string {
	r := &a.c.run
	var names []string
	for _, v := range a.environment() {
		name, _, _ := strings.Cut(v, "=")
		if _, secret := r.m.cfg.Secrets[name]; secret || !r.recording.lacksSetting(name) {
			names = append(names, name)
		}
	}
	return nameList(names)
}

// nameList puts a NUL after each name.
func nameList(names []string) string { return strings.Join(append(names, ""), "\x00") }

// A run remembers the last maxUnset variables that it did not find, if their names are at most maxUnsetName bytes long.
const (
	maxUnset     = 64
	maxUnsetName = 256
)

// variable returns the attribute env.NAME.
func (a *attributes) variable(name []byte) (value string, ok bool) {
	r := &a.c.run
	if value, ok = r.recording.setting(name); !ok {
		value, ok = a.secret(name)
	}
	_, isSecret := r.m.cfg.Secrets[string(name)]
	if !ok && !isSecret && len(name) <= maxUnsetName {
		a.unset = append(a.unset[max(0, len(a.unset)+1-maxUnset):], string(name))
	}
	return value, ok
}

func (a *attributes) secret(name []byte) (string, bool) {
	value, ok := a.c.run.m.cfg.Secrets[string(name)]
	if ok && a.withholdsSecrets() { // the guest only learns that the secret is missing, so the log must give the reason
		const text = "a module cannot read secrets while it starts; " +
			"set secrets_at_start = true, or read this one in the handler"
		a.c.run.log.Write(slog.LevelWarn, []byte(text), slog.String("name", string(name)))
		return "", false
	}
	return value, ok
}

// environmentHint returns an addition to the error text of a guest that may have lacked a variable, or "".
func (a *attributes) environmentHint(text string) string {
	if name := crash.Named(text, a.unset); name != "" {
		return " (" + name + " is in neither config nor secrets of this handler)"
	}
	if a.withholdsSecrets() && len(a.c.run.m.cfg.Secrets) > 0 {
		return " (if it needs its secrets to start, set secrets_at_start = true)"
	}
	return ""
}

// Limits for a message's headers in a command's environment.
const (
	maxEnvHeaders = 64
	maxEnvBytes   = 16 << 10
)

// commandVariables returns the GUESTHAND_ variables that describe the message to a command. The order is attributes,
// headers, configuration, secrets. Variable names cannot hold every character, so two names may become the same variable.
// The first of the two then wins.
func (a *attributes) commandVariables() []string {
	m := a.c.run.m
	e := variableList{seen: map[string]bool{}}
	for _, name := range []string{"id", "job", "queue", "subject", abi.HeaderTraceparent} {
		if value, ok, _ := a.text([]byte(name)); ok {
			e.add(name, value)
		}
	}
	for _, name := range []string{"attempt", "failures", "delays", "stalls", "interruptions", "max_attempts",
		"enqueued_at", "deadline"} {
		n, _ := a.number([]byte(name))
		e.add(name, strconv.FormatInt(n, 10))
	}
	var count, size int
	for _, name := range a.c.Headers.Names() {
		value, ok := a.c.Headers.Get(name)
		if !ok {
			continue
		}
		count++
		size += len(name) + len(value)
		if count > maxEnvHeaders || size > maxEnvBytes {
			e.dropped = true
			break
		}
		e.add("header_"+name, value)
	}
	for _, name := range slices.Sorted(maps.Keys(m.cfg.Values)) {
		if value, ok := a.c.run.recording.setting([]byte(name)); ok && name != tape.EnvironmentName {
			e.add("config_"+name, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.cfg.Secrets)) {
		e.add("secret_"+name, m.cfg.Secrets[name])
	}
	if e.dropped {
		m.report.warnOnce("left out headers, settings or secrets that do not fit into a command's environment",
			"headers", maxEnvHeaders, "bytes", maxEnvBytes)
	}
	return e.vars
}

// variableList collects a command's GUESTHAND_ variables as NAME=VALUE.
type variableList struct {
	vars    []string
	seen    map[string]bool
	dropped bool // a variable was left out
}

// add leaves out what an environment cannot hold: NUL anywhere, or an equals sign in a name.
func (e *variableList) add(name, value string) {
	name = "GUESTHAND_" + strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(name))
	if strings.ContainsAny(name, "=\x00") || strings.ContainsRune(value, 0) {
		e.dropped = true
		return
	}
	if e.seen[name] {
		return
	}
	e.seen[name] = true
	e.vars = append(e.vars, name+"="+strings.ToValidUTF8(value, "\ufffd"))
}

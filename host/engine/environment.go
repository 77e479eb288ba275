package engine

import (
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/crash"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/internal/startfail"
	"github.com/guesthand/guesthand/host/logkey"
)

// environ returns the guest's environment as NAME=VALUE. It is made when the guest first asks for it.
func (c *Call) environ() []string {
	m := c.run.m
	if c.run.environ != nil || m.dialect == Extism {
		return c.run.environ
	}
	all := []string{}
	if m.dialect == Command {
		c.run.readEnvironment = c.run.readEnvironment || c.run.starting
		for _, v := range m.environment(c) {
			all = append(all, v.name+"="+v.value)
		}
	}
	all = append(all, c.run.tape.Environment(m.cfg.Values)...)
	if m.dialect == Command || !c.withholds() {
		for _, name := range m.secretVariables() {
			all = append(all, name+"="+m.cfg.Secrets[name])
		}
	}
	c.run.environ = all
	return all
}

// withholds reports whether the guest must do without secrets at this time.
func (c *Call) withholds() bool { return c.sealed() && !c.run.m.cfg.SecretsAtStart }

// secretVariables returns the names of the secrets that belong to the environment. A setting of the same name wins.
func (m *Module) secretVariables() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.cfg.Secrets)), func(name string) bool {
		_, taken := m.cfg.Values[name]
		return taken || !tape.IsVariable(name, m.cfg.Secrets[name])
	})
}

// variableNames returns the attribute env.
func (c *Call) variableNames() string {
	var names []string
	for _, v := range c.environ() {
		name, _, _ := strings.Cut(v, "=")
		if _, secret := c.run.m.cfg.Secrets[name]; secret || !c.run.tape.Lacks(name) {
			names = append(names, name)
		}
	}
	return nameList(names)
}

// nameList puts a NUL after each name.
func nameList(names []string) string { return strings.Join(append(names, ""), "\x00") }

// A run remembers the last maxUnset variables that it lacked, if their names are at most maxUnsetName bytes long.
const maxUnset, maxUnsetName = 64, 256

// variable returns the attribute env.NAME.
func (c *Call) variable(name []byte) (value string, ok bool) {
	if value, ok = c.config(name); !ok {
		value, ok = c.secret(name)
	}
	if _, secret := c.run.m.cfg.Secrets[string(name)]; !ok && !secret && len(name) <= maxUnsetName {
		c.run.unset = append(c.run.unset[max(0, len(c.run.unset)+1-maxUnset):], string(name))
	}
	return value, ok
}

func (c *Call) secret(name []byte) (string, bool) {
	value, ok := c.run.m.cfg.Secrets[string(name)]
	if ok && c.withholds() { // to the guest, the secret only seems to be missing
		const text = "a module cannot read secrets while it starts; " +
			"set secrets_at_start = true, or read this one in the handler"
		c.log(slog.LevelWarn, []byte(text), slog.String("name", string(name)))
		return "", false
	}
	return value, ok
}

// environmentHint returns an addition to the error text of a guest that may have lacked a variable, or "".
func (c *Call) environmentHint(text string) string {
	if name := crash.Named(text, c.run.unset); name != "" {
		return " (" + name + " is in neither config nor secrets of this handler)"
	}
	if c.withholds() && len(c.run.m.cfg.Secrets) > 0 {
		return " (if it needs its secrets to start, set secrets_at_start = true)"
	}
	return ""
}

// StartError says why an instance cannot start.
type StartError struct {
	Text string
	// Unset has the last environment variables that a script looked for and the handler does not have.
	Unset []string
	// Blamed is the one of them that Text names, or "".
	Blamed string

	causeTag
}

// startCauses are the ends of a start that a limit explains. Every other end has the cause startfail.Other.
var startCauses = map[abi.Cause]startfail.Cause{
	abi.Memory:  startfail.Memory,
	abi.Timeout: startfail.Timeout,
	abi.Limit:   startfail.Limit,
}

// lateStart returns the error of a start in which a step after the guest's own initialization has used up start_timeout.
func lateStart(err error) *StartError {
	return &StartError{Text: err.Error(), causeTag: startfail.TagOf(startfail.Timeout)}
}

func (e *StartError) Error() string { return e.Text }

// Limits for a message's headers in a command's environment.
const (
	maxEnvHeaders = 64
	maxEnvBytes   = 16 << 10
)

type envVar struct{ name, value string }

// environment describes the message to a command. Variable names cannot hold every character, so two names may
// become the same variable; then the first one wins. The order is attributes, headers, configuration, secrets,
// each sorted by name.
func (m *Module) environment(c *Call) []envVar {
	e := environ{seen: map[string]bool{}}
	for _, name := range []string{"id", "job", "queue", abi.HeaderTraceparent} {
		if value, ok, _ := c.textAttribute([]byte(name)); ok {
			e.add(name, value)
		}
	}
	for _, name := range []string{"attempt", "failures", "delays", "stalls", "interruptions", "max_attempts",
		"enqueued_at", "deadline"} {
		n, _ := c.numberAttribute([]byte(name))
		e.add(name, strconv.FormatInt(n, 10))
	}
	count, size := 0, 0
	for _, name := range c.Headers.Names() {
		value, ok := c.Headers.Get(name)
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
		if value, ok := c.config([]byte(name)); ok && name != tape.EnvironmentName {
			e.add("config_"+name, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.cfg.Secrets)) {
		e.add("secret_"+name, m.cfg.Secrets[name])
	}
	if e.dropped {
		m.envWarning.Do(func() {
			m.engine.logger.Warn("left out headers, settings or secrets that do not fit into a command's environment",
				logkey.Job, m.cfg.Job, "headers", maxEnvHeaders, "bytes", maxEnvBytes)
		})
	}
	return e.vars
}

type environ struct {
	vars    []envVar
	seen    map[string]bool
	dropped bool
}

// add leaves out what an environment cannot hold: NUL anywhere, or an equals sign in a name.
func (e *environ) add(name, value string) {
	name = "GUESTHAND_" + strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(name))
	if strings.ContainsAny(name, "=\x00") || strings.ContainsRune(value, 0) {
		e.dropped = true
		return
	}
	if e.seen[name] {
		return
	}
	e.seen[name] = true
	e.vars = append(e.vars, envVar{name: name, value: strings.ToValidUTF8(value, "\ufffd")})
}

// argument turns a job's name into argv[0], which cannot hold NUL.
func argument(job string) string { return strings.ReplaceAll(job, "\x00", "") }

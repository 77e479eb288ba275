package engine

import (
	"cmp"
	"encoding/hex"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
)

// attributes answers the guest's questions about its message and its handler. abi/ABI.md lists the attributes. This file
// has the attributes by name, and environment.go has the attributes that are environment variables.
type attributes struct {
	c       *Call
	environ []string // the environment as NAME=VALUE; nil until the guest asks for it
	unset   []string // the last variables that the guest looked for and did not find
}

// manyHeaders is the number of headers from which a search takes longer than checking the deadline.
const manyHeaders = 32

// ofMessage returns an attribute of the message, as opposed to the handler.
func (a *attributes) ofMessage(name []byte) (string, bool) {
	headers := a.c.Headers
	if len(headers) > manyHeaders {
		a.c.run.watchdog.check()
	}
	if header, ok := cutPrefix(name, "header."); ok {
		if len(header) > capability.MaxHead { // a guest may pass all of its memory as the name
			return "", false
		}
		return headers.Get(string(header))
	}
	if value, ok, known := a.text(name); known {
		return value, ok
	}
	if n, ok := a.number(name); ok {
		return strconv.FormatInt(n, 10), true
	}
	return "", false
}

// ofHandler returns an attribute of the handler, as opposed to the message. known is false if the name may be that of a
// message's attribute. A start can read the handler's attributes, but its secrets only with Config.SecretsAtStart.
func (a *attributes) ofHandler(name []byte) (value string, ok, known bool) {
	r := &a.c.run
	if rest, found := cutPrefix(name, "config."); found {
		value, ok = r.recording.setting(rest)
		return value, ok, true
	}
	if rest, found := cutPrefix(name, "section."); found {
		value, ok = r.m.program.sections.text(rest)
		return value, ok, true
	}
	if rest, found := cutPrefix(name, "secret."); found {
		value, ok = a.secret(rest)
		return value, ok, !a.withholdsSecrets()
	}
	if rest, found := cutPrefix(name, "env."); found {
		value, ok = a.variable(rest)
		return value, ok, true
	}
	if site, found := cutPrefix(name, "start.draw."); found && r.start.draws != nil {
		r.start.draws.Name(draws.ParseSite(site))
		return "", true, true
	}
	if string(name) == "folders" {
		return strings.Join(r.m.folders.Lines(), "\n"), r.m.folders != nil, true
	}
	if string(name) == "env" {
		return a.variableNames(), true, true
	}
	value, ok = r.scope.attribute(name)
	if r.starting && !ok {
		value, ok = a.ofStart(string(name))
	}
	return value, ok, ok
}

// noteOmitted fails the run if the guest has asked for a section that the build has left out. The module then has the reason
// in a section of its own.
func (a *attributes) noteOmitted(section []byte) {
	if len(section) > capability.MaxHead { // a guest may pass all of its memory as the name
		return
	}
	if why, ok := a.c.run.m.program.sections["omitted."+string(section)]; ok {
		a.c.run.refusals.note(capability.Refusal{Class: capability.Fatal, Why: why.Value()})
	}
}

// ofStart returns an attribute that only a start can read. start.time and start.seed give a guest a time and a seed that
// all instances may share. If the guest read the real clock or drew random numbers instead, it might get no image.
func (a *attributes) ofStart(name string) (value string, ok bool) {
	r := &a.c.run
	switch name {
	case "start.watched":
		r.start.reportsUse = true
		return "", true
	case "start.time":
		r.start.timeOrSeed = true
		return strconv.FormatInt(r.recording.walltime()/int64(time.Millisecond), 10), true
	case "start.prepare":
		return nameList(slices.Clip(r.m.cfg.PreparePackages)), true
	case "start.withheld":
		if r.start.rehearsal.HasBegun {
			noteRehearsal(a.c)
		}
		if a.withholdsSecrets() {
			value = nameList(r.m.cfg.secretVariables())
		}
		return value, true
	case "start.instances":
		return r.m.kind.Name, true
	case "start.imageless":
		return "", r.servesOneMessage()
	case "start.memory":
		return strconv.FormatUint(r.m.cfg.Memory, 10), true
	case "start.seed":
		r.start.timeOrSeed = true
		var b [16]byte
		io.ReadFull(r.recording.random(), b[:]) //nolint:errcheck // neither the system's nor a tape's source fails
		return hex.EncodeToString(b[:]), true
	}
	return "", false
}

// servesOneMessage reports whether a start is known to be of a module that starts for each message. It is false if the run must
// repeat on other hosts, because those of earlier releases do not tell the guest.
func (r *run) servesOneMessage() bool {
	cfg := &r.m.cfg
	if r.m.kind.SharesMemory || cfg.Durable || cfg.Origin != nil {
		return false
	}
	return r.m.Info().NoImage != "" || (r.start.draws != nil && r.start.draws.refuses(cfg.RandomAtStart))
}

// text returns one of the message's attributes that are text. known is false if the name is not among them.
func (a *attributes) text(name []byte) (value string, ok, known bool) {
	c := a.c
	switch string(name) {
	case "id":
		return c.ID, true, true
	case "job":
		return c.job(), true, true
	case "subject":
		return cmp.Or(c.Subject, c.job()), true, true
	case "queue":
		return c.Queue, true, true
	case "queue.arn":
		arn := c.QueueARN
		return arn, arn != "", true
	case "headers":
		return strings.Join(c.Headers.Names(), "\n"), true, true
	case abi.HeaderTraceparent:
		value, ok = c.Headers.Get(abi.HeaderTraceparent)
		return value, ok, true
	}
	return "", false, false
}

// number returns one of the message's attributes that are numbers.
func (a *attributes) number(name []byte) (int64, bool) {
	c := a.c
	switch string(name) {
	case "attempt":
		return int64(c.Tally.Attempt()), true
	case "failures":
		return int64(c.Tally.Failures), true
	case "delays":
		return int64(c.Tally.Delays), true
	case "stalls":
		return int64(c.Tally.Stalls), true
	case "interruptions":
		return int64(c.Tally.Interruptions), true
	case "max_attempts":
		return int64(c.MaxAttempts), true
	case "durable":
		if c.run.recording.durable() {
			return 1, true
		}
		return 0, true
	case "warming":
		return 1, c.run.instance != nil && c.run.instance.warming
	case "transaction":
		if seat, ok := c.Seat.(capability.Transactional); ok && seat.InTransaction() {
			return 1, true
		}
		return 0, true
	case "enqueued_at":
		return unixMilli(c.firstSent()), true
	case "deadline":
		return c.run.recording.deadline(), true
	}
	return 0, false
}

// unixMilli returns 0 for the zero time.
func unixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func cutPrefix(b []byte, prefix string) ([]byte, bool) {
	if len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix {
		return b[len(prefix):], true
	}
	return nil, false
}

// firstSent returns when the message was sent. For the host, the age of a replayed message counts from its replay.
func (in *Input) firstSent() time.Time {
	if len(in.Headers[abi.HeaderReplays]) > 0 { // only hosts set this header
		text, _ := in.Headers.Get(abi.HeaderFirstEnqueued)
		if first, err := time.Parse(time.RFC3339Nano, text); err == nil && !first.IsZero() {
			return first
		}
	}
	return in.EnqueuedAt
}

package engine

import (
	"encoding/hex"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/capability"
)

// nativeFuncs are the functions of the import module guesthand_v1. Functions may be added. A change to an
// existing one would need a second module.
var nativeFuncs = []hostFunc{
	{"payload_size", nil, []api.ValueType{i32}, payloadSize},
	{"payload_read", []api.ValueType{i32, i32, i32}, []api.ValueType{i32}, payloadRead},
	{"attribute_read", []api.ValueType{i32, i32, i32, i32}, []api.ValueType{i32}, attributeRead},
	{"result_write", []api.ValueType{i32, i32}, []api.ValueType{i32}, resultWrite},
	{"error_write", []api.ValueType{i32, i32}, []api.ValueType{i32}, errorWrite},
	{"log_write", []api.ValueType{i32, i32, i32}, nil, logWrite},
	{"remaining", nil, []api.ValueType{i64}, remaining},
	{"state_read", []api.ValueType{i32, i32}, []api.ValueType{i32}, stateRead},
	{"state_write", []api.ValueType{i32, i32}, []api.ValueType{i32}, stateWrite},
}

// refusedWhileStarting reports whether the instance has no message, and then refuses the call. Functions that
// need a message use it.
func refusedWhileStarting(c *Call, stack []uint64) bool {
	if !c.hasMessage() {
		result(stack, abi.ErrNotGranted)
	}
	return !c.hasMessage()
}

func payloadSize(c *Call, _ api.Module, stack []uint64) {
	if !refusedWhileStarting(c, stack) {
		result(stack, int32(len(c.Payload)))
	}
}

func payloadRead(c *Call, mod api.Module, stack []uint64) {
	if refusedWhileStarting(c, stack) {
		return
	}
	dst := c.slice(mod, "payload_read", stack[0], stack[1])
	rest := c.Payload[min(uint64(len(c.Payload)), uint64(uint32(stack[2]))):]
	n := copy(dst, rest)
	c.charge(n)
	result(stack, int32(n))
}

// attributeRead copies as much of an attribute as fits, and returns its full size to the guest.
func attributeRead(c *Call, mod api.Module, stack []uint64) {
	name := c.slice(mod, "attribute_read", stack[0], stack[1])
	dst := c.slice(mod, "attribute_read", stack[2], stack[3])
	c.charge(len(name) + len(dst))
	if rest, is := cutPrefix(name, "section."); is { // may be megabytes, so it is not converted to a string
		section, ok := c.run.m.sections[string(rest)]
		answer(stack, dst, section, ok)
		return
	}
	value, ok, known := c.handlerAttribute(name)
	if !known {
		if refusedWhileStarting(c, stack) {
			return
		}
		value, ok = c.messageAttribute(name)
	}
	answer(stack, dst, value, ok)
}

// manyHeaders is the number of headers from which a search takes longer than checking the deadline.
const manyHeaders = 32

// messageAttribute returns an attribute of the message, as opposed to the handler.
func (c *Call) messageAttribute(name []byte) (string, bool) {
	if len(c.Headers) > manyHeaders {
		c.check()
	}
	if header, is := cutPrefix(name, "header."); is {
		return c.header(header)
	}
	if value, ok, known := c.textAttribute(name); known {
		return value, ok
	}
	if n, ok := c.numberAttribute(name); ok {
		return strconv.FormatInt(n, 10), true
	}
	return "", false
}

// header returns the first value of a header of the message. A guest may pass all of its memory as the name, so
// long names are not looked up.
func (c *Call) header(name []byte) (string, bool) {
	if len(name) > capability.MaxHead {
		return "", false
	}
	return c.Headers.Get(string(name))
}

// answer copies as much of a value as fits, and returns its full size to the guest.
func answer[T string | []byte](stack []uint64, dst []byte, value T, ok bool) {
	if !ok {
		result(stack, abi.ErrAbsent)
		return
	}
	copy(dst, value)
	result(stack, int32(len(value)))
}

func cutPrefix(b []byte, prefix string) ([]byte, bool) {
	if len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix {
		return b[len(prefix):], true
	}
	return nil, false
}

// handlerAttribute returns an attribute of the handler, as opposed to the message. These attributes are
// available while the instance starts, secrets only with Config.SecretsAtStart.
func (c *Call) handlerAttribute(name []byte) (value string, ok, known bool) {
	m := c.run.m
	if rest, is := cutPrefix(name, "config."); is {
		value, ok = c.config(rest)
		return value, ok, true
	}
	if rest, is := cutPrefix(name, "section."); is {
		section, ok := m.sections[string(rest)]
		return string(section), ok, true
	}
	if rest, is := cutPrefix(name, "secret."); is {
		value, ok = c.secret(rest)
		return value, ok, !c.withholds()
	}
	if rest, is := cutPrefix(name, "env."); is {
		value, ok = c.variable(rest)
		return value, ok, true
	}
	if site, is := cutPrefix(name, "start.draw."); is && c.run.drawing != nil {
		c.run.drawing.Name(draws.ParseSite(site))
		return "", true, true
	}
	if string(name) == "folders" {
		return strings.Join(m.folders.Lines(), "\n"), m.folders != nil, true
	}
	if string(name) == "env" {
		return c.variableNames(), true, true
	}
	if w := c.run.worker; w != nil {
		value, ok = w.attribute(name)
	}
	if c.run.starting && !ok {
		value, ok = c.startAttribute(string(name))
	}
	return value, ok, ok
}

// config returns one of the handler's values.
func (c *Call) config(name []byte) (string, bool) {
	if c.run.tape == nil || len(name) > capability.MaxHead { // without a copy of the name
		value, ok := c.run.m.cfg.Values[string(name)]
		return value, ok
	}
	return c.run.tape.Setting(c.run.m.cfg.Values, string(name))
}

// startAttribute returns what all instances made from a start may share. Reading the clock or random numbers while
// starting could mean that each message needs its own.
func (c *Call) startAttribute(name string) (value string, ok bool) {
	switch name {
	case "start.watched":
		c.run.watched = true
		return "", true
	case "start.time":
		c.run.readShared = true
		return strconv.FormatInt(c.walltime()/int64(time.Millisecond), 10), true
	case "start.withheld":
		if c.withholds() {
			value = nameList(c.run.m.secretVariables())
		}
		return value, true
	case "start.instances":
		if c.run.worker != nil {
			return string(Worker), true
		}
		if c.run.m.reuse {
			return string(Reuse), true
		}
		return string(Fresh), true
	case "start.memory":
		return strconv.FormatUint(c.run.m.cfg.Memory, 10), true
	case "start.seed":
		c.run.readShared = true
		var b [16]byte
		io.ReadFull(c.run.tape.Random(), b[:]) //nolint:errcheck // neither source fails
		return hex.EncodeToString(b[:]), true
	}
	return "", false
}

func (c *Call) textAttribute(name []byte) (value string, ok, known bool) {
	switch string(name) {
	case "id":
		return c.ID, true, true
	case "job":
		return c.job(), true, true
	case "queue":
		return c.Queue, true, true
	case "headers":
		return strings.Join(c.Headers.Names(), "\n"), true, true
	case abi.HeaderTraceparent:
		value, ok = c.Headers.Get(abi.HeaderTraceparent)
		return value, ok, true
	}
	return "", false, false
}

func (c *Call) job() string {
	if c.Job == "" {
		return c.run.m.cfg.Job
	}
	return c.Job
}

func (c *Call) numberAttribute(name []byte) (int64, bool) {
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
		if c.run.tape.Durable() {
			return 1, true
		}
		return 0, true
	case "enqueued_at":
		return unixMilli(c.EnqueuedAt), true
	case "deadline":
		if t := c.run.tape; t != nil {
			return t.Deadline() / int64(time.Millisecond), true
		}
		return unixMilli(c.run.deadline), true
	}
	return 0, false
}

// unixMilli returns 0 for an unknown time.
func unixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

func resultWrite(c *Call, mod api.Module, stack []uint64) {
	if refusedWhileStarting(c, stack) {
		return
	}
	b := c.slice(mod, "result_write", stack[0], stack[1])
	if len(b) > c.run.m.cfg.Result-len(c.run.output) {
		c.run.refusal = refusal{tooLarge, "the limit of result is " + sizeText(uint64(c.run.m.cfg.Result))}
		result(stack, abi.ErrTooLarge)
		return
	}
	c.charge(len(b))
	c.run.output = append(c.run.output, b...)
	result(stack, 0)
}

func errorWrite(c *Call, mod api.Module, stack []uint64) {
	c.charge(c.run.m.cfg.ErrorText)
	c.run.errorText = c.shown(c.slice(mod, "error_write", stack[0], stack[1]), c.run.m.cfg.ErrorText)
	if !refusedWhileStarting(c, stack) { // the text still explains a start that fails
		result(stack, 0)
	}
}

// cutText returns guest text as valid UTF-8 of at most limit bytes, without cutting a character.
func cutText(b []byte, limit int) string {
	// The additional bytes show whether the limit cuts a character.
	text := strings.ToValidUTF8(string(b[:min(len(b), limit+utf8.UTFMax)]), "\ufffd")
	if len(text) <= limit {
		return text
	}
	text = text[:limit]
	for len(text) > 0 && !utf8.ValidString(text[max(0, len(text)-utf8.UTFMax):]) {
		text = text[:len(text)-1]
	}
	return text
}

func logWrite(c *Call, mod api.Module, stack []uint64) {
	text := c.slice(mod, "log_write", stack[1], stack[2])
	c.charge(min(len(text), c.run.log.Left()))
	c.log(slogLevel(int32(stack[0])), text)
}

func remaining(c *Call, _ api.Module, stack []uint64) {
	left := int64(abi.ErrNotGranted)
	if !c.sealed() {
		left = c.remaining().Milliseconds()
	}
	stack[0] = uint64(left)
}

func stateRead(c *Call, mod api.Module, stack []uint64) {
	if refusedWhileStarting(c, stack) {
		return
	}
	state := c.State
	if c.run.stateSet {
		state = c.run.state
	}
	copy(c.slice(mod, "state_read", stack[0], stack[1]), state)
	result(stack, int32(len(state)))
}

func stateWrite(c *Call, mod api.Module, stack []uint64) {
	if refusedWhileStarting(c, stack) {
		return
	}
	b := c.slice(mod, "state_write", stack[0], stack[1])
	if len(b) > abi.MaxState {
		c.run.refusal = refusal{tooLarge, "a state has at most " + sizeText(abi.MaxState)}
		result(stack, abi.ErrTooLarge)
		return
	}
	c.run.state, c.run.stateSet = append([]byte{}, b...), true
	result(stack, 0)
}

// maxAbortText is how much of an AssemblyScript string is shown, in bytes of UTF-16.
const maxAbortText = 4 << 10

func assemblyScriptString(mod api.Module, ptr uint32) string {
	if ptr < 4 {
		return ""
	}
	n, ok := mod.Memory().ReadUint32Le(ptr - 4)
	if !ok {
		return ""
	}
	b, ok := mod.Memory().Read(ptr, min(n, maxAbortText)&^1)
	if !ok {
		return ""
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = uint16(b[2*i]) | uint16(b[2*i+1])<<8
	}
	return string(utf16.Decode(units))
}

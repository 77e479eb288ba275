package engine

import (
	"strings"
	"unicode/utf8"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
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

// refusedWithoutMessage is for the functions that need a message. If the instance has no message, it writes the refusal to
// the stack and returns true.
func refusedWithoutMessage(c *Call, stack []uint64) bool {
	if c.hasMessage() {
		return false
	}
	result(stack, abi.ErrNotGranted)
	return true
}

func payloadSize(c *Call, _ api.Module, stack []uint64) {
	if !refusedWithoutMessage(c, stack) {
		result(stack, int32(len(c.Payload)))
	}
}

func payloadRead(c *Call, mod api.Module, stack []uint64) {
	if refusedWithoutMessage(c, stack) {
		return
	}
	dst := c.slice(mod, "payload_read", stack[0], stack[1])
	rest := c.Payload[min(uint64(len(c.Payload)), uint64(uint32(stack[2]))):]
	n := copy(dst, rest)
	c.run.watchdog.charge(n)
	result(stack, int32(n))
}

// attributeRead copies as much of an attribute as fits, and returns its full size to the guest.
func attributeRead(c *Call, mod api.Module, stack []uint64) {
	name := c.slice(mod, "attribute_read", stack[0], stack[1])
	dst := c.slice(mod, "attribute_read", stack[2], stack[3])
	c.run.watchdog.charge(len(name) + len(dst))
	if c.run.base != nil {
		value, ok := c.run.base.attribute(c, name)
		answer(stack, dst, value, ok)
		return
	}
	if rest, ok := cutPrefix(name, "section."); ok {
		section, ok := c.run.m.program.sections.text(rest)
		if !ok {
			c.run.attributes.noteOmitted(rest)
		} else if c.run.starting {
			c.run.start.rehearsal.See(rest)
		}
		answer(stack, dst, section, ok)
		return
	}
	value, ok, known := c.run.attributes.ofHandler(name)
	if !known {
		if refusedWithoutMessage(c, stack) {
			return
		}
		value, ok = c.run.attributes.ofMessage(name)
	}
	answer(stack, dst, value, ok)
}

// answer copies as much of a value as fits, and returns its full size to the guest.
func answer(stack []uint64, dst []byte, value string, ok bool) {
	if !ok {
		result(stack, abi.ErrAbsent)
		return
	}
	copy(dst, value)
	result(stack, int32(len(value)))
}

func resultWrite(c *Call, mod api.Module, stack []uint64) {
	if refusedWithoutMessage(c, stack) {
		return
	}
	b := c.slice(mod, "result_write", stack[0], stack[1])
	if len(b) > c.run.m.cfg.Result-len(c.run.output.result) {
		c.run.refusals.explain(tooLarge, "the limit of result is "+sizeText(uint64(c.run.m.cfg.Result)))
		result(stack, abi.ErrTooLarge)
		return
	}
	c.run.watchdog.charge(len(b))
	c.run.output.result = append(c.run.output.result, b...)
	result(stack, 0)
}

func errorWrite(c *Call, mod api.Module, stack []uint64) {
	c.run.watchdog.charge(c.run.m.cfg.ErrorText)
	c.run.output.errorText = c.run.m.publishable(c.slice(mod, "error_write", stack[0], stack[1]), c.run.m.cfg.ErrorText)
	if !refusedWithoutMessage(c, stack) { // the text is kept even so, because it explains a start that fails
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
	c.run.watchdog.charge(min(len(text), c.run.log.Left()))
	c.run.log.Write(slogLevel(int32(stack[0])), text)
}

func remaining(c *Call, _ api.Module, stack []uint64) {
	left := int64(abi.ErrNotGranted)
	if !c.isolated() {
		left = c.run.watchdog.remaining().Milliseconds()
	}
	stack[0] = uint64(left)
}

func stateRead(c *Call, mod api.Module, stack []uint64) {
	if refusedWithoutMessage(c, stack) {
		return
	}
	state := c.State
	if c.run.output.stateSet {
		state = c.run.output.state
	}
	copy(c.slice(mod, "state_read", stack[0], stack[1]), state)
	result(stack, int32(len(state)))
}

func stateWrite(c *Call, mod api.Module, stack []uint64) {
	if refusedWithoutMessage(c, stack) {
		return
	}
	b := c.slice(mod, "state_write", stack[0], stack[1])
	if len(b) > abi.MaxState {
		c.run.refusals.explain(tooLarge, "a state has at most "+sizeText(abi.MaxState))
		result(stack, abi.ErrTooLarge)
		return
	}
	c.run.output.state = append([]byte{}, b...)
	c.run.output.stateSet = true
	result(stack, 0)
}

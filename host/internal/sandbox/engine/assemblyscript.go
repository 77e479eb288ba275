package engine

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"time"
	"unicode/utf16"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
)

// assemblyScriptFuncs are what AssemblyScript's standard library imports from its host by default.
var assemblyScriptFuncs = []hostFunc{
	{"abort", []api.ValueType{i32, i32, i32, i32}, nil, assemblyScriptAbort},
	{"seed", nil, []api.ValueType{f64}, assemblyScriptSeed},
	{"trace", []api.ValueType{i32, i32, f64, f64, f64, f64, f64}, nil, assemblyScriptTrace},
	{"Date.now", nil, []api.ValueType{f64}, dateNow},
	{"performance.now", nil, []api.ValueType{f64}, performanceNow},
	{"console.debug", []api.ValueType{i32}, nil, consoleAt(slog.LevelDebug)},
	{"console.log", []api.ValueType{i32}, nil, consoleAt(slog.LevelInfo)},
	{"console.info", []api.ValueType{i32}, nil, consoleAt(slog.LevelInfo)},
	{"console.warn", []api.ValueType{i32}, nil, consoleAt(slog.LevelWarn)},
	{"console.error", []api.ValueType{i32}, nil, consoleAt(slog.LevelError)},
	{"console.assert", []api.ValueType{i32, i32}, nil, consoleAssert},
	{"console.time", []api.ValueType{i32}, nil, consoleTime},
	{"console.timeLog", []api.ValueType{i32}, nil, consoleTimeLog},
	{"console.timeEnd", []api.ValueType{i32}, nil, consoleTimeEnd},
}

const (
	// maxAbortText is how much of a message, a file's name or a label is shown, in bytes of UTF-16.
	maxAbortText = 4 << 10
	// maxTimers is how many labels of console.time a run may have at once.
	maxTimers = 256
)

// assemblyScriptAbort traps with the guest's message.
func assemblyScriptAbort(c *Call, mod api.Module, stack []uint64) {
	message := assemblyScriptString(mod, uint32(stack[0]))
	file := assemblyScriptString(mod, uint32(stack[1]))
	text := "trap: abort"
	if message != "" {
		text += ": " + message
	}
	if file != "" {
		text += fmt.Sprintf(" at %s:%d:%d", file, uint32(stack[2]), uint32(stack[3]))
	}
	c.abort(abi.Trap, text)
}

// assemblyScriptSeed seeds Math.random, which takes the bits of the number. An instance asks only once.
func assemblyScriptSeed(c *Call, mod api.Module, stack []uint64) {
	if inst := c.run.instance; inst != nil && inst.warming {
		c.abort(abi.Trap, "with a warm image, Math.random would give all messages the same numbers")
	}
	var b [8]byte
	if c.drawRandom(mod, b[:]) != errnoSuccess {
		c.abort(abi.Trap, "trap: no random numbers are available")
	}
	const topOfExponent = 1 << 62 // without this bit, the number is never NaN
	stack[0] = binary.LittleEndian.Uint64(b[:]) &^ topOfExponent
}

func dateNow(c *Call, mod api.Module, stack []uint64) {
	stack[0] = api.EncodeF64(float64(c.readClock(mod, clockRealtime) / int64(time.Millisecond)))
}

func performanceNow(c *Call, mod api.Module, stack []uint64) {
	stack[0] = api.EncodeF64(float64(c.readClock(mod, clockMonotonic)) / float64(time.Millisecond))
}

func consoleAt(level slog.Level) func(*Call, api.Module, []uint64) {
	return func(c *Call, mod api.Module, stack []uint64) {
		c.run.log.Write(level, []byte(consoleText(c, mod, stack[0])))
	}
}

func consoleAssert(c *Call, mod api.Module, stack []uint64) {
	if uint32(stack[0]) == 0 {
		c.run.log.Write(slog.LevelError, []byte(joinText("Assertion failed", consoleText(c, mod, stack[1]), ": ")))
	}
}

// assemblyScriptTrace logs a message and up to five numbers.
func assemblyScriptTrace(c *Call, mod api.Module, stack []uint64) {
	line := []byte(consoleText(c, mod, stack[0]))
	for _, bits := range stack[2 : 2+min(uint32(stack[1]), 5)] {
		format := byte('g')
		if size := math.Abs(api.DecodeF64(bits)); size >= 1e-6 && size < 1e21 { // as in JavaScript
			format = 'f'
		}
		line = strconv.AppendFloat(append(line, ' '), api.DecodeF64(bits), format, -1, 64)
	}
	c.run.log.Write(slog.LevelInfo, line)
}

func consoleTime(c *Call, mod api.Module, stack []uint64) {
	label := timerLabel(c, mod, stack)
	switch _, exists := c.run.timers[label]; {
	case exists:
		c.run.log.Write(slog.LevelWarn, fmt.Appendf(nil, "console.time: the label %s exists already", label))
	case len(c.run.timers) == maxTimers:
		c.run.log.Write(slog.LevelWarn, fmt.Appendf(nil, "console.time: a run can have %d labels", maxTimers))
	case c.run.timers == nil:
		c.run.timers = map[string]int64{}
		fallthrough
	default:
		c.run.timers[label] = c.readClock(mod, clockMonotonic)
	}
}

func consoleTimeLog(c *Call, mod api.Module, stack []uint64) {
	label := timerLabel(c, mod, stack)
	began, ok := c.run.timers[label]
	if !ok {
		c.run.log.Write(slog.LevelWarn, fmt.Appendf(nil, "console.time was not called for %s in this run", label))
		return
	}
	c.run.log.Write(slog.LevelInfo, fmt.Appendf(nil, "%s: %v", label, time.Duration(c.readClock(mod, clockMonotonic)-began)))
}

func consoleTimeEnd(c *Call, mod api.Module, stack []uint64) {
	consoleTimeLog(c, mod, stack)
	delete(c.run.timers, timerLabel(c, mod, stack))
}

func timerLabel(c *Call, mod api.Module, stack []uint64) string {
	c.run.watchdog.check()
	return assemblyScriptString(mod, uint32(stack[0]))
}

// consoleText reads more of a string than the log has room for, so that the log still recognises a secret where it cuts.
func consoleText(c *Call, mod api.Module, ptr uint64) string {
	const beyond = 64 << 10
	c.run.watchdog.check()
	if c.run.log.Left() <= 0 {
		return readUTF16(mod, uint32(ptr), 2) // the log only needs to know that it drops something
	}
	return readUTF16(mod, uint32(ptr), 2*uint64(c.run.log.Left()+beyond))
}

func assemblyScriptString(mod api.Module, ptr uint32) string {
	return readUTF16(mod, ptr, maxAbortText)
}

// readUTF16 reads at most limit bytes of an AssemblyScript string. The four bytes before a string hold its length in bytes.
func readUTF16(mod api.Module, ptr uint32, limit uint64) string {
	if ptr < 4 {
		return ""
	}
	n, ok := mod.Memory().ReadUint32Le(ptr - 4)
	if !ok {
		return ""
	}
	b, ok := mod.Memory().Read(ptr, uint32(min(uint64(n), limit))&^1)
	if !ok {
		return ""
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = binary.LittleEndian.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}

package engine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/extismmem"
)

// extismModule is the module that plug-ins built for Extism import. Its functions behave like those of
// extism/go-sdk 1.7. That SDK runs a second Wasm module as its kernel; here package extismmem and the functions
// below do its work.
const extismModule = check.ExtismModule

// kernel is the Extism state of one instance.
type kernel struct {
	extismmem.Memory
	// input is the block that holds the payload. It is made when the guest asks for the input's offset. Before
	// that, reads go directly to the payload.
	input, inputLength uint64
	inputMade          bool
	output, outputSize uint64
	failure            uint64 // the block with the error text
	status             int32  // the HTTP status of the last response

	// vars live as long as the instance.
	vars map[string][]byte
}

const (
	// maxVars limits an instance's variables, in bytes. It is Extism's default.
	maxVars = 1 << 20
	// varCost is added to the size of each variable's name and value.
	varCost = 64
)

// begin prepares the kernel for a message. Blocks that the instance made while it started stay for its first
// message.
func (k *kernel) begin(first bool, payload int) {
	if !first {
		k.Reset()
	}
	k.input = 0
	k.inputLength = uint64(payload)
	k.inputMade = false
	k.output = 0
	k.outputSize = 0
	k.failure = 0
	k.status = 0
}

// blank reports whether the kernel has no blocks, no variables and no error.
func (k *kernel) blank() bool {
	return k.Blank() && len(k.vars) == 0 && k.failure == 0
}

// restart drops all blocks and variables.
func (k *kernel) restart() {
	clear(k.vars)
	k.Reserved = 0
	k.begin(false, 0)
}

var extismFuncs = []hostFunc{
	{"alloc", []api.ValueType{i64}, []api.ValueType{i64}, extismAlloc},
	{"free", []api.ValueType{i64}, nil, extismFree},
	{"length", []api.ValueType{i64}, []api.ValueType{i64}, extismLength},
	{"length_unsafe", []api.ValueType{i64}, []api.ValueType{i64}, extismLength},
	{"load_u8", []api.ValueType{i64}, []api.ValueType{i32}, extismLoad8},
	{"load_u64", []api.ValueType{i64}, []api.ValueType{i64}, extismLoad64},
	{"store_u8", []api.ValueType{i64, i32}, nil, extismStore8},
	{"store_u64", []api.ValueType{i64, i64}, nil, extismStore64},
	{"memory_bytes", nil, []api.ValueType{i64}, extismMemoryBytes},
	{"reset", nil, nil, extismReset},

	{"input_length", nil, []api.ValueType{i64}, extismInputLength},
	{"input_offset", nil, []api.ValueType{i64}, extismInputOffset},
	{"input_load_u8", []api.ValueType{i64}, []api.ValueType{i32}, extismInputLoad8},
	{"input_load_u64", []api.ValueType{i64}, []api.ValueType{i64}, extismInputLoad64},
	{"input_set", []api.ValueType{i64, i64}, nil, extismInputSet},
	{"output_set", []api.ValueType{i64, i64}, nil, extismOutputSet},
	{"output_offset", nil, []api.ValueType{i64}, extismOutputOffset},
	{"output_length", nil, []api.ValueType{i64}, extismOutputLength},
	{"error_set", []api.ValueType{i64}, nil, extismErrorSet},
	{"error_get", nil, []api.ValueType{i64}, extismErrorGet},

	{"config_get", []api.ValueType{i64}, []api.ValueType{i64}, extismConfigGet},
	{"var_get", []api.ValueType{i64}, []api.ValueType{i64}, extismVarGet},
	{"var_set", []api.ValueType{i64, i64}, nil, extismVarSet},
	{"log_trace", []api.ValueType{i64}, nil, extismLog(slog.LevelDebug)},
	{"log_debug", []api.ValueType{i64}, nil, extismLog(slog.LevelDebug)},
	{"log_info", []api.ValueType{i64}, nil, extismLog(slog.LevelInfo)},
	{"log_warn", []api.ValueType{i64}, nil, extismLog(slog.LevelWarn)},
	{"log_error", []api.ValueType{i64}, nil, extismLog(slog.LevelError)},
	{"get_log_level", nil, []api.ValueType{i32}, extismLogLevel},
}

func extismAlloc(c *Call, _ api.Module, stack []uint64) {
	stack[0] = c.run.kernel.Alloc(stack[0])
}

func extismFree(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	if stack[0] != 0 && stack[0] == k.input {
		k.inputLength = 0
	}
	k.Release(stack[0])
}

func extismLength(c *Call, _ api.Module, stack []uint64) {
	stack[0] = c.run.kernel.Length(stack[0])
}

// extismLoad8 returns 0 outside the memory, as Extism does. In contrast, extismLoad64 traps outside the
// memory, also as in Extism.
func extismLoad8(c *Call, _ api.Module, stack []uint64) {
	b, ok := c.run.kernel.Slice(stack[0], 1)
	stack[0] = 0
	if ok {
		stack[0] = uint64(b[0])
	}
}

func extismStore8(c *Call, _ api.Module, stack []uint64) {
	if b, ok := c.run.kernel.Slice(stack[0], 1); ok {
		b[0] = byte(stack[1])
	}
}

func extismLoad64(c *Call, _ api.Module, stack []uint64) {
	v, ok := c.run.kernel.Load64(stack[0])
	if !ok {
		abortOutOfBounds(c, "load_u64")
	}
	stack[0] = v
}

func extismStore64(c *Call, _ api.Module, stack []uint64) {
	if !c.run.kernel.Store64(stack[0], stack[1]) {
		abortOutOfBounds(c, "store_u64")
	}
}

func abortOutOfBounds(c *Call, what string) {
	c.abort(abi.Trap, "trap: out of bounds memory access in "+what)
}

func extismMemoryBytes(c *Call, _ api.Module, stack []uint64) {
	stack[0] = c.run.kernel.Size()
}

func extismReset(c *Call, _ api.Module, _ []uint64) {
	k := c.run.kernel
	c.run.watchdog.charge(len(k.Bytes()))
	k.begin(false, 0)
}

// inputBytes returns the input: the payload, or the block that the payload was copied to. While an instance starts,
// the input is empty.
func (k *kernel) inputBytes(c *Call) []byte {
	switch {
	case c.run.starting:
		return nil
	case !k.inputMade:
		return c.Payload[:min(uint64(len(c.Payload)), k.inputLength)]
	}
	b, _ := k.Slice(k.input, k.inputLength)
	return b
}

func extismInputLength(c *Call, _ api.Module, stack []uint64) {
	stack[0] = uint64(len(c.run.kernel.inputBytes(c)))
}

func extismInputOffset(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	if !k.inputMade && !c.run.starting {
		k.input = k.give(c, k.inputBytes(c))
		k.inputMade = true
	}
	stack[0] = k.input
}

func extismInputLoad8(c *Call, _ api.Module, stack []uint64) {
	input := c.run.kernel.inputBytes(c)
	at := stack[0]
	stack[0] = 0
	if at < uint64(len(input)) {
		stack[0] = uint64(input[at])
	}
}

// extismInputLoad64 returns zeros for bytes after the end of the input, because some SDKs read the last bytes
// this way.
func extismInputLoad64(c *Call, _ api.Module, stack []uint64) {
	input := c.run.kernel.inputBytes(c)
	at := stack[0]
	stack[0] = 0
	if at < uint64(len(input)) {
		input = input[at:]
		if len(input) >= 8 {
			stack[0] = binary.LittleEndian.Uint64(input)
			return
		}
		for i, b := range input {
			stack[0] |= uint64(b) << (8 * i)
		}
	}
}

func extismInputSet(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	if _, ok := k.Slice(stack[0], stack[1]); ok && !c.run.starting {
		k.input = stack[0]
		k.inputLength = stack[1]
		k.inputMade = true
	}
}

// extismOutputSet sets the range that holds the output. The bytes are read after the run. As in Extism, a range
// that is not entirely inside the memory is ignored.
func extismOutputSet(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	if _, ok := k.Slice(stack[0], stack[1]); !ok || c.run.starting {
		return
	}
	if limit := c.run.m.cfg.Result; stack[1] > uint64(limit) {
		c.abort(abi.Limit, fmt.Sprintf("result limit of %s exceeded", sizeText(uint64(limit))))
	}
	k.output = stack[0]
	k.outputSize = stack[1]
}

func extismOutputOffset(c *Call, _ api.Module, stack []uint64) { stack[0] = c.run.kernel.output }
func extismOutputLength(c *Call, _ api.Module, stack []uint64) { stack[0] = c.run.kernel.outputSize }

// extismErrorSet sets the block that holds the error text; 0 removes it.
func extismErrorSet(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	if _, ok := k.Slice(stack[0], 1); ok || stack[0] == 0 {
		k.failure = stack[0]
	}
}

func extismErrorGet(c *Call, _ api.Module, stack []uint64) { stack[0] = c.run.kernel.failure }

// collect copies the output and the error text out of the kernel after the guest has returned. k may be nil.
func (k *kernel) collect(c *Call) {
	if k == nil {
		return
	}
	if b, ok := k.Slice(k.output, k.outputSize); ok && len(b) > 0 {
		c.run.output.result = bytes.Clone(b)
	}
	if b := k.Block(k.failure); len(b) > 0 {
		c.run.output.errorText = c.run.m.publishable(b, c.run.m.cfg.ErrorText)
	}
}

// give puts bytes into a new block for the guest. If the memory limit is reached, it ends the run, because the
// guest could not distinguish a missing block from a missing value.
func (k *kernel) give(c *Call, b []byte) uint64 {
	c.run.watchdog.charge(len(b))
	at, ok := k.Put(b)
	if !ok {
		c.abort(abi.Memory, c.run.m.cfg.memoryText())
	}
	return at
}

// block returns the block at an offset that the guest has passed, or nothing if there is no such block. An offset beyond the
// memory is a trap.
func (k *kernel) block(c *Call, what string, at uint64) []byte {
	if at > max(k.Size(), pageSize) {
		abortOutOfBounds(c, what)
	}
	return k.Block(at)
}

func extismConfigGet(c *Call, _ api.Module, stack []uint64) {
	name := c.run.kernel.block(c, "config_get", stack[0])
	c.run.watchdog.charge(len(name))
	value, ok := extismSetting(c, name)
	stack[0] = 0
	if ok {
		stack[0] = c.run.kernel.give(c, []byte(value))
	}
}

// extismSetting returns a value of a plug-in's configuration: the handler's own settings under their bare names, and
// every attribute. The handler's settings win.
func extismSetting(c *Call, name []byte) (string, bool) {
	if value, ok := c.run.recording.setting(name); ok {
		return value, true
	}
	value, ok, known := c.run.attributes.ofHandler(name)
	if known || c.run.starting {
		return value, ok
	}
	return c.run.attributes.ofMessage(name)
}

func extismVarGet(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	name := k.block(c, "var_get", stack[0])
	c.run.watchdog.charge(len(name))
	value, ok := k.vars[string(name)]
	k.Release(stack[0])
	stack[0] = 0
	if ok {
		stack[0] = k.give(c, value)
	}
}

// extismVarSet stores a value for this instance. Without a value block it deletes the variable.
func extismVarSet(c *Call, _ api.Module, stack []uint64) {
	k := c.run.kernel
	block := k.block(c, "var_set", stack[0])
	value := k.block(c, "var_set", stack[1])
	c.run.watchdog.charge(len(block) + len(value))
	if len(block) > maxVars {
		c.abort(abi.Limit, varsText)
	}
	name := string(block)
	k.Release(stack[0])
	size := 0
	if old, ok := k.vars[name]; ok {
		size = -(varCost + len(name) + len(old))
	}
	if stack[1] == 0 {
		k.Reserve(size)
		delete(k.vars, name)
		return
	}
	size += varCost + len(name) + len(value)
	if int(k.Reserved)+size > maxVars {
		c.abort(abi.Limit, varsText)
	}
	if !k.Reserve(size) {
		c.abort(abi.Memory, c.run.m.cfg.memoryText())
	}
	if k.vars == nil {
		k.vars = map[string][]byte{}
	}
	k.vars[name] = bytes.Clone(value)
	k.Release(stack[1])
}

var varsText = "limit of " + sizeText(maxVars) + " for variables exceeded"

func extismLog(level slog.Level) func(*Call, api.Module, []uint64) {
	return func(c *Call, _ api.Module, stack []uint64) {
		text := c.run.kernel.block(c, "log", stack[0])
		c.run.watchdog.charge(min(len(text), c.run.log.Left()))
		c.run.log.Write(level, text)
		c.run.kernel.Release(stack[0])
	}
}

// extismLogLevel returns the lowest level that is logged, in Extism's numbers: 0 is trace, 4 is error.
func extismLogLevel(c *Call, _ api.Module, stack []uint64) {
	if c.run.recording.active() { // a run must be repeatable on a host with another log level
		result(stack, 1)
		return
	}
	level := int32(math.MaxInt32)
	logger := c.logger()
	for i, l := range []slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError} {
		if logger.Enabled(c.run.scope.context(), l) {
			level = int32(i)
			break
		}
	}
	result(stack, level)
}

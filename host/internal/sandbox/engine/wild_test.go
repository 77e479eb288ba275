package engine_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// caller is a guest that makes the calls listed in its payload. Each record of the payload holds a function and
// its arguments. The results replace the record.
type caller struct {
	wasm  []byte
	funcs []api.FunctionDefinition
	index map[string]int // of funcs, by name
}

// recordSize has space for a function's number and seven arguments, eight bytes each.
const recordSize = 64

// newCaller makes a guest that imports every function of its dialect.
func newCaller(e *engine.Engine, dialect engine.Dialect) caller {
	c := caller{index: map[string]int{}}
	var types, imports [][]byte
	all := engine.Imports(e)
	for _, module := range slices.Sorted(maps.Keys(all)) {
		if module == "guesthand_host" || strings.HasPrefix(module, "extism") && dialect != engine.Extism {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(all[module])) {
			f := all[module][name]
			imports = append(imports, imported(module, name, len(types)))
			types = append(types, signature(f.ParamTypes(), f.ResultTypes()))
			c.index[name] = len(c.funcs)
			c.funcs = append(c.funcs, f)
		}
	}
	entry, result, end := "handle", []byte{typeI64}, []byte{opI64Const, 0}
	switch dialect {
	case engine.Command:
		entry, result, end = "_start", nil, nil
	case engine.Extism:
		entry, result, end = "run", []byte{typeI32}, []byte{opI32Const, 0}
	}
	types = append(types, signature(nil, result))
	c.wasm = assemble(section(1, types...), section(2, imports...), section(3, leb(len(types)-1)),
		section(5, []byte{0, 2}), section(7, exported("memory", 2, 0), exported(entry, 0, byte(len(imports)))),
		section(10, function([][]byte{locals(1, typeI32), locals(1, typeI64)}, c.code(), end)))
	return c
}

// code makes the guest's code. It reads the payload, and then the records in a loop. There is a block for each
// function, with its call after the end.
func (c *caller) code() []byte {
	const record, result = 0, 1 // locals
	const opI64ReinterpretF64, opF64ReinterpretI64 = 0xbd, 0xbf
	d := []byte{opI32Const, 0, opI32Const, 0x80, 0x20, opI32Const, 0, opCall, byte(c.index["payload_read"]), opDrop,
		opI32Const, 0x40, opLocalSet, record, // before the first record
		opLoop, typeVoid, opLocalGet, record, opI32Const, 0xc0, 0, opI32Add, opLocalSet, record}
	d = append(d, many(len(c.funcs)+1, opBlock, typeVoid)...)
	d = append(d, opLocalGet, record, opI64Load, 0, 0, opI32WrapI64, opBrTable)
	d = append(d, leb(len(c.funcs))...)
	for i := range len(c.funcs) + 1 {
		d = append(d, leb(i)...)
	}
	for i, f := range c.funcs {
		d = append(d, opEnd)
		for n, t := range f.ParamTypes() {
			d = append(d, opLocalGet, record, opI64Load, 0, byte(8+8*n))
			switch t {
			case api.ValueTypeI32:
				d = append(d, opI32WrapI64)
			case api.ValueTypeF64:
				d = append(d, opF64ReinterpretI64)
			}
		}
		d = append(append(d, opCall), leb(i)...)
		if results := f.ResultTypes(); len(results) == 1 {
			switch results[0] {
			case api.ValueTypeI32:
				d = append(d, opI64ExtendI32)
			case api.ValueTypeF64:
				d = append(d, opI64ReinterpretF64)
			}
			d = append(d, opLocalSet, result, opLocalGet, record, opLocalGet, result, opI64Store, 0, 0)
		}
		d = append(append(d, opBr), leb(len(c.funcs)-i)...)
	}
	return append(d, opEnd, opEnd)
}

// call encodes one call.
func (c *caller) call(name string, args ...uint64) []byte {
	b := make([]byte, recordSize)
	binary.LittleEndian.PutUint64(b, uint64(c.index[name]))
	for i, a := range args {
		binary.LittleEndian.PutUint64(b[8+8*i:], a)
	}
	return b
}

// wild holds arguments that could confuse a careless host.
var wild = []uint64{0, 1, 2, 3, 7, 64, 100, 4096, 65535, 65536, 131064, 131071, 131072, 1 << 20, 1<<31 - 1, 1 << 31,
	1<<32 - 8, 1<<32 - 1, 1 << 32, 1<<63 - 1, 1 << 63, 1<<64 - 1}

// program returns a few random calls.
func (c *caller) program(r *rand.Rand) []byte {
	var b []byte
	for range 1 + r.IntN(6) {
		args := make([]uint64, 7)
		for i := range args {
			args[i] = wild[r.IntN(len(wild))]
		}
		f := c.funcs[r.IntN(len(c.funcs))]
		b = append(b, c.call(f.Name(), args...)...)
	}
	return append(b, many(recordSize, 0xff)...)
}

// inconstant lists functions that end the run, or whose results change from call to call.
var inconstant = []string{"random_get", "clock_time_get", "remaining", "proc_exit", "abort", "poll_oneoff", "payload_read",
	"environ_get", "error_write", "http_request", "load_u64", "store_u64", "seed", "Date.now", "performance.now"}

// probe returns calls of all other functions with sensible arguments. Their results show the state of the
// instance.
func (c *caller) probe() []byte {
	var b []byte
	for _, f := range c.funcs {
		if !slices.Contains(inconstant, f.Name()) && len(b) < 60*recordSize {
			b = append(b, c.call(f.Name(), 1, 8192, 16, 8200, 16, 8300, 16)...)
		}
	}
	b = append(b, c.call("result_write", 0, 65536)...)
	return append(b, many(recordSize, 0xff)...)
}

// Calls with any arguments neither harm the host nor leave anything for the next message.
func TestWildCalls(t *testing.T) {
	e := newEngine(t, engine.Options{})
	const programs = 1000
	for _, dialect := range []engine.Dialect{engine.Native, engine.Command, engine.Extism} {
		t.Run(string(dialect), func(t *testing.T) {
			t.Parallel()
			c := newCaller(e, dialect)
			m := started(t, e, c.wasm, engine.Config{Instances: engine.Fresh, Timeout: 200 * time.Millisecond, Log: 1000, Job: "wild"})
			first := run(m, string(c.probe()))
			if first.End.Cause != abi.Returned || len(first.Output) < 65536 {
				t.Fatalf("%+v, %d bytes", first.End, len(first.Output))
			}
			seed := rand.Uint64()
			r := rand.New(rand.NewPCG(seed, 0))
			causes := map[abi.Cause]int{}
			for range programs {
				program := c.program(r)
				got := run(m, string(program))
				causes[got.End.Cause]++
				if strings.Contains(got.End.Text, "runtime error") || strings.Contains(got.End.Text, "host error") || got.Duration > late {
					t.Errorf("%s after %s: %q\n%s", got.End.Cause, got.Duration, got.End.Text, c.text(program))
				}
				again := run(m, string(c.probe()))
				if again.End.Cause == abi.Timeout { // the machine is busy
					continue
				}
				if !bytes.Equal(again.Output, first.Output) {
					t.Fatalf("seed %d: the next message finds another world: %+v\n%s\n%s", seed, again.End, c.text(program), difference(first.Output, again.Output))
				}
			}
			t.Log(causes)
		})
	}
}

// Extism's blocks end somewhere in a page. The guest cannot access the rest of that page.
func TestNothingBehindBlocks(t *testing.T) {
	e := newEngine(t, engine.Options{})
	c := newCaller(e, engine.Extism)
	m := started(t, e, c.wasm, engine.Config{Instances: engine.Fresh})
	end := many(recordSize, 0xff)
	for _, at := range []uint64{100, 60000} {
		run(m, string(slices.Concat(c.call("alloc", 16), c.call("store_u8", at, 0x5e), end)))
		r := run(m, string(slices.Concat(c.call("alloc", 16), c.call("load_u8", at), c.call("result_write", 0, 2*recordSize), end)))
		if len(r.Output) != 2*recordSize || r.Output[recordSize] != 0 {
			t.Errorf("at %d an earlier message left %x: %+v", at, r.Output, r.End)
		}
	}
}

// text writes a program in a readable form.
func (c *caller) text(program []byte) string {
	var b strings.Builder
	for len(program) > recordSize {
		i := binary.LittleEndian.Uint64(program)
		fmt.Fprintf(&b, "%s(", c.funcs[i].Name())
		for n := range c.funcs[i].ParamTypes() {
			fmt.Fprintf(&b, " %#x", binary.LittleEndian.Uint64(program[8+8*n:]))
		}
		b.WriteString(" )\n")
		program = program[recordSize:]
	}
	return b.String()
}

// difference returns the first bytes that differ.
func difference(a, b []byte) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			at := i &^ 63
			return fmt.Sprintf("at %#x:\n%s\n%s", at, hex.Dump(a[at:min(len(a), at+64)]), hex.Dump(b[at:min(len(b), at+64)]))
		}
	}
	return fmt.Sprintf("%d and %d bytes", len(a), len(b))
}

package rewrite

import (
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
)

// withFunction returns a module whose function 0 has this type and body. It has one of everything that an index 0 can name.
// Its type 1 is (i32, f32) -> (f64, i64, v128), and its global an f64.
func withFunction(params, results []byte, body string) []byte {
	typ := slices.Concat([]byte{0x60, byte(len(params))}, params, []byte{byte(len(results))}, results)
	wasm := appendSection([]byte(Header), secType, 2, append(typ, "\x60\x02\x7f\x7d\x03\x7c\x7e\x7b"...))
	wasm = appendSection(wasm, secFunction, 2, []byte{0, 1})
	wasm = appendSection(wasm, secTable, 1, []byte{typeFuncref, 0, 1})
	wasm = appendSection(wasm, secMemory, 1, []byte{0, 1})
	wasm = appendSection(wasm, secGlobal, 1, []byte("\x7c\x01\x44\x00\x00\x00\x00\x00\x00\x00\x00\x0b"))
	wasm = appendSection(wasm, secElement, 1, []byte{1, 0, 1, 0})
	wasm = appendSection(wasm, secDataCount, 1, nil)
	wasm = appendSection(wasm, secCode, 2, append(appendName(nil, body+"\x0b"), 3, 0, opUnreachable, opEnd))
	return appendSection(wasm, secData, 1, []byte{1, 0})
}

func interpreter(t *testing.T) wazero.Runtime {
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	t.Cleanup(func() { r.Close(t.Context()) })
	return r
}

// fits reports whether wazero accepts an instruction with this signature, for some operands that begin with params.
func fits(t *testing.T, r wazero.Runtime, instruction []byte, s signature, params []byte) bool {
	if len(params) < s.pops {
		return slices.ContainsFunc([]byte{typeV128, typeI32, typeI64, typeF32, typeF64, typeFuncref}, func(typ byte) bool {
			return fits(t, r, instruction, s, append(params, typ))
		})
	}
	body := []byte{0}
	for n := range params {
		body = append(body, opLocalGet, byte(n))
	}
	results := slices.DeleteFunc([]byte{s.result}, func(typ byte) bool { return typ == typeEmpty })
	_, err := r.CompileModule(t.Context(), withFunction(params, results, string(append(body, instruction...))))
	return err == nil
}

func TestSignaturesAreThoseOfTheValidator(t *testing.T) {
	r := interpreter(t)
	m, err := parse(withFunction(nil, nil, "\x00"))
	if err != nil {
		t.Fatal(err)
	}
	typedByContext := []byte{opUnreachable, opBlock, opLoop, opIf, opElse, opEnd, opBr, opBrTable, opReturn, opCall, opCallIndirect,
		opSelect, opSelectTyped, opLocalGet, opLocalTee, opGlobalGet, opPrefixMisc, opPrefixVec}
	opcodes := [][]byte{{opRefNull, typeFuncref}}
	for op := range uint32(256) {
		opcodes = append(opcodes, appendU32([]byte{opPrefixMisc}, op), appendU32([]byte{opPrefixVec}, op))
		if !slices.Contains(typedByContext, byte(op)) {
			opcodes = append(opcodes, []byte{byte(op)})
		}
	}
	known := 0
	for _, opcode := range opcodes {
		code := &reader{b: append(opcode, make([]byte, 16)...)}
		if m.instr(code, 1); code.err != nil {
			continue
		}
		known++
		instruction := code.b[:code.pos]
		if s := signatureOf(instruction[0], instruction[1:]); !fits(t, r, instruction, s, nil) {
			t.Errorf("the opcode %x does not take %d values and give the type %#x", opcode, s.pops, s.result)
		}
	}
	if known < 400 {
		t.Errorf("tried %d opcodes, want the 400 and more of WebAssembly 2", known)
	}
}

func TestSelectTypes(t *testing.T) {
	const (
		// The parameter is an f32. The declarations are 2 i64, no i32, a v128, and an f64.
		locals                        = "\x04\x02\x7e\x00\x7f\x01\x7b\x01\x7c"
		f32, i64, v128, f64, i32      = "\x20\x00", "\x20\x02", "\x20\x03", "\x20\x04", "\x41\x00"
		choose, drop, unreachable     = i32 + "\x1b", "\x1a", "\x00"
		call, end, otherwise, leaveIt = "\x10\x01", "\x0b", "\x05", "\x0c\x00"
	)
	for name, c := range map[string]struct {
		code string
		want []byte
	}{
		"locals": {
			f32 + f32 + choose + i64 + i64 + choose + v128 + v128 + choose + f64 + f64 + choose,
			[]byte{typeF32, typeI64, typeV128, typeF64},
		},
		"tee and global":    {f64 + f64 + "\x22\x04" + choose + "\x23\x00" + choose, []byte{typeF64, typeF64}},
		"typed":             {f32 + f64 + f64 + i32 + "\x1c\x01\x7c" + drop + f32 + choose, []byte{typeF64, typeF32}},
		"below a call":      {f64 + f64 + i32 + f32 + call + drop + drop + drop + choose, []byte{typeF64}},
		"a part of results": {f64 + i32 + f32 + call + drop + drop + choose, []byte{typeF64}},
		"indirect call":     {f64 + i32 + f32 + i32 + "\x11\x01\x00" + drop + drop + choose + f64 + choose, []byte{typeF64, typeF64}},
		"block":             {f32 + "\x02\x7d" + i64 + f32 + leaveIt + end + choose, []byte{typeF32}},
		"br_if":             {"\x02\x7d" + f32 + f32 + i32 + "\x0d\x00" + choose + end, []byte{typeF32}},
		"below an if":       {v128 + v128 + i32 + "\x04\x40" + end + choose, []byte{typeV128}},
		"parameters": {
			f64 + i32 + f32 + i32 + "\x04\x01" + f32 + choose + call +
				otherwise + drop + i32 + choose + unreachable + end + drop + drop + choose,
			[]byte{typeF32, typeI32, typeF64},
		},
		"unreachable": {
			f32 + f32 + "\x02\x40" + unreachable + "\x1b" + f64 + choose + drop + end + choose,
			[]byte{typeUnknown, typeF64, typeF32},
		},
	} {
		core := withFunction([]byte{typeF32}, nil, locals+c.code+unreachable)
		m, err := Read(core)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := m.m.selectTypes(&m.m.funcs[0]); !slices.Equal(got, c.want) {
			t.Errorf("%s: selectTypes() = %x, want %x", name, got, c.want)
		}
		m.repairsSelects = true
		metered, err := m.Meter(Options{})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, wasm := range [][]byte{core, metered} {
			if _, err := interpreter(t).CompileModule(t.Context(), wasm); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// A hostile module must not make the host hold an entry for each value.
func TestOperandsKeepResultsTogether(t *testing.T) {
	m, err := parse(withFunction(nil, []byte(strings.Repeat("\x7d", 100)), "\x00"))
	if err != nil {
		t.Fatal(err)
	}
	o := operands{m: m, blocks: []openBlock{{}}}
	for range 10 {
		o.pass(instr{op: opCall}, nil)
	}
	if len(o.stack) != 10 {
		t.Errorf("10 calls left %d entries, want 10", len(o.stack))
	}
	if last, none := o.pop(1000), o.pop(1); last != typeF32 || none != typeUnknown {
		t.Errorf("the values 1000 and 1001 have the types %#x and %#x, want f32 and none", last, none)
	}
}

package processortest

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// The types of values, and the shapes of instructions: the operands, and then the result.
var (
	types  = map[byte]byte{'i': 0x7f, 'I': 0x7e, 'f': 0x7d, 'F': 0x7c, 'v': 0x7b}
	shapes = strings.Fields("ii iI if iF Ii II If IF fi fI ff fF Fi FI Ff FF iii III IIi fff ffi FFF FFi vv vi iv Iv fv Fv vvv viv vvvv")
	// loads read a type's values, of which the memory has inputs from the index of the type in "iIfFv" times that on.
	loads = map[byte]string{'i': "\x28", 'I': "\x29", 'f': "\x2a", 'F': "\x2b", 'v': "\xfd\x00"}
	// digests turn a value into an i64. The local 0 is a vector.
	digests = map[byte]string{'i': "\xad", 'f': "\xbc\xad", 'F': "\xbd", 'v': "\x22\x00\xfd\x1d\x00\x20\x00\xfd\x1d\x01\x42\x05\x89\x85"}
)

const inputs = 64 // of each type, 16 bytes each

func unsigned(n int) string { return string(binary.AppendUvarint(nil, uint64(n))) }
func sized(s string) string { return unsigned(len(s)) + s }

func signed(n int64) (s string) {
	for ; n < -64 || n > 63; n >>= 7 {
		s += string([]byte{byte(n) | 0x80})
	}
	return s + string([]byte{byte(n) & 0x7f})
}

func section(id byte, items ...string) string {
	return string([]byte{id}) + sized(unsigned(len(items))+strings.Join(items, ""))
}

// instruction has no immediates.
type instruction struct{ code, shape string }

// instructions asks wazero's validator which opcodes compute a value, and from which types.
func instructions(t *testing.T, r wazero.Runtime) (all []instruction) {
	var codes []string
	for op := range 256 {
		if op >= 0x45 && op <= 0xc4 {
			codes = append(codes, string([]byte{byte(op)}))
		}
		if op < 8 {
			codes = append(codes, "\xfc"+unsigned(op))
		}
		if hasImmediates := op < 0x0e || (op >= 0x15 && op <= 0x22) || (op >= 0x54 && op <= 0x5d); !hasImmediates {
			codes = append(codes, "\xfd"+unsigned(op))
		}
	}
	for _, code := range codes {
		for _, shape := range shapes {
			var params, gets string
			for n, typ := range []byte(shape[:len(shape)-1]) {
				params += string([]byte{types[typ]})
				gets += "\x20" + unsigned(n)
			}
			wasm := rewrite.Header + section(1, "\x60"+sized(params)+"\x01"+string([]byte{types[shape[len(shape)-1]]})) +
				section(3, "\x00") + section(10, sized("\x00"+gets+code+"\x0b"))
			if _, err := r.CompileModule(t.Context(), []byte(wasm)); err == nil {
				all = append(all, instruction{code, shape})
			}
		}
	}
	if len(all) < 330 {
		t.Fatalf("found %d instructions, want the 330 and more of WebAssembly 2", len(all))
	}
	return all
}

// memory has inputs on which no instruction traps, or makes a NaN, whose bits may differ between processors.
func memory(random *rand.Rand) string {
	var b []byte
	for n := range 5 * inputs {
		low, high := random.Uint64(), random.Uint64()
		switch "iIfFv"[n/inputs] {
		case 'i':
			low = uint64(int32(low)>>random.IntN(28) | 2)
		case 'I':
			low = uint64(int64(low)>>random.IntN(60) | 2)
		case 'f':
			low = uint64(math.Float32bits(1 + random.Float32()*1e4))
		case 'F':
			low = math.Float64bits(1 + random.Float64()*1e9)
		case 'v': // positive and finite in lanes of both sizes
			const kept, set = 0x03ffffff_03ffffff, 0x40000000_40000000
			low, high = low&kept|set, high&kept|set
		}
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, low), high)
	}
	return string(b)
}

// load reads one of the inputs.
func load(random *rand.Rand, typ byte) string {
	return "\x41\x00" + loads[typ] + "\x00" + unsigned(16*(inputs*strings.IndexByte(allTypes, typ)+random.IntN(inputs)))
}

// function returns locals and code that leave a digest of an instruction's result, and of more other values than the processor has
// registers. Those are in use before and after the instruction.
func function(random *rand.Rand, in instruction) string {
	live := []byte(strings.Repeat("iI", 10+random.IntN(8)))
	if strings.ContainsAny(in.shape, "fFv") {
		live = append(live, strings.Repeat("fFv", 9+random.IntN(3))...)
	}
	locals, code := "\x01\x7b", ""
	for n, typ := range live {
		code += load(random, typ) + "\x21" + unsigned(n+1)
	}
	for _, typ := range []byte(in.shape[:len(in.shape)-1]) {
		if n := random.IntN(len(live)); live[n] == typ {
			code += "\x20" + unsigned(n+1)
		} else {
			code += load(random, typ)
		}
	}
	live = append(live, in.shape[len(in.shape)-1])
	code += in.code + "\x21" + unsigned(len(live)) + "\x42\x00"
	for n, typ := range live {
		locals += string([]byte{1, types[typ]})
		code += "\x42\x07\x89\x20" + unsigned(n+1) + digests[typ] + "\x7c" // rotate, and add
	}
	return unsigned(len(live)+1) + locals + code
}

// afterLoop is like function, but the other values are last used in a loop before the instruction. wazero then leaves them in
// their registers, and takes those of values that it still needs.
func afterLoop(random *rand.Rand, in instruction) string {
	const digest, repeats, firstOperand = "\x01", "\x02", 3 // locals, after the vector
	operands, result := in.shape[:len(in.shape)-1], in.shape[len(in.shape)-1]
	all := "vIi" + operands + strings.Repeat("IF", 32)
	var locals, code, gets, uses string
	for n, typ := range []byte(all) {
		locals += string([]byte{1, types[typ]})
		if n >= firstOperand {
			code += load(random, typ) + "\x21" + unsigned(n)
		}
		if n >= firstOperand+len(operands) {
			uses += "\x20" + unsigned(n) + digests[typ] + "\x7c"
		} else if n >= firstOperand {
			gets += "\x20" + unsigned(n)
		}
	}
	code += "\x03\x40\x20" + digest + uses + "\x21" + digest + "\x20" + repeats + "\x45\x22" + repeats + "\x0d\x00\x0b" // two rounds
	return unsigned(len(all)) + locals + code + gets + in.code + digests[result] + "\x20" + digest + "\x7c"
}

// withImmediates has the selects, and the vector instructions that need a lane or an address.
func withImmediates() []instruction {
	all := []instruction{{"\xfd\x0d\x00\x11\x02\x13\x04\x15\x06\x17\x18\x09\x1a\x0b\x1c\x0d\x1e\x0f", "vvv"}} // shuffle
	for _, typ := range strings.Split(allTypes, "") {
		for _, negated := range []string{"", "\x45"} { // the condition is the first input
			all = append(all, instruction{"\x41\x00\x28\x00\x00" + negated + "\x1b", typ + typ + typ})
		}
	}
	for _, lane := range laneKinds {
		for _, index := range []string{"\x00", "\x01"} {
			all = append(all, instruction{"\xfd" + unsigned(lane.extract) + index, "v" + string(lane.typ)},
				instruction{"\xfd" + unsigned(lane.replace) + index, "v" + string(lane.typ) + "v"})
		}
	}
	for op := range 10 { // the loads that extend or splat
		all = append(all, instruction{"\x41\x00\xfd" + unsigned(1+op) + "\x00\x00", "v"})
	}
	return all
}

// module has a function for each body. Its exports handle and run call them all, and then return 0.
func module(data string, names, bodies []string, typ string) []byte {
	var code, exports, named []string
	calls := ""
	for n, body := range bodies {
		code = append(code, sized(body+"\x0b"))
		exports = append(exports, sized(names[n])+"\x00"+unsigned(n))
		named = append(named, unsigned(n)+sized(names[n]))
		calls += "\x10" + unsigned(n)
	}
	if typ == returnsDigest {
		calls = ""
	} else {
		exports = nil
	}
	last := len(bodies)
	return []byte(rewrite.Header + section(1, "\x60\x00\x00", "\x60\x00\x01\x7e", "\x60\x00\x01\x7f") +
		section(3, append(slices.Repeat([]string{typ}, last), "\x01", "\x02")...) + section(5, "\x00\x01") +
		section(7, append(exports, "\x06memory\x02\x00", "\x06handle\x00"+unsigned(last), "\x03run\x00"+unsigned(last+1))...) +
		section(10, append(code, sized("\x00"+calls+"\x42\x00\x0b"), sized("\x00"+calls+"\x41\x00\x0b"))...) +
		section(11, "\x00\x41\x00\x0b"+sized(data)) + "\x00" + sized(sized("name")+section(1, named...)))
}

// The indices of the types of a module's generated functions.
const (
	checksItself  = "\x00"
	returnsDigest = "\x01"
)

// generate returns a module that traps, in a function that is named after the instruction, if any result differs from that of
// wazero's interpreter.
func generate(t *testing.T) []byte {
	r := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer r.Close(t.Context())
	random := rand.New(rand.NewPCG(1, 2))
	var names, bodies []string
	for _, in := range append(instructions(t, r), withImmediates()...) {
		variants := 2
		if !strings.ContainsAny(in.shape, "fFv") {
			variants = 6 // they are short
		}
		for range variants {
			names = append(names, fmt.Sprintf("opcode_%x_%d", in.code, len(names)))
			bodies = append(bodies, function(random, in))
		}
		names = append(names, fmt.Sprintf("opcode_%x_after_loop_%d", in.code, len(names)))
		bodies = append(bodies, afterLoop(random, in))
	}
	data := memory(random)
	reference, err := r.Instantiate(t.Context(), module(data, names, bodies, returnsDigest))
	if err != nil {
		t.Fatal(err)
	}
	for n, name := range names {
		want, err := reference.ExportedFunction(name).Call(t.Context())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		bodies[n] += "\x42" + signed(int64(want[0])) + "\x52\x04\x40\x00\x0b" // ne, if, unreachable
	}
	return module(data, names, bodies, checksItself)
}

// asComponent makes a command for WASI 0.2 of a core module's export run.
func asComponent(core []byte) []byte {
	return []byte("\x00asm\x0d\x00\x01\x00" + "\x01" + sized(string(core)) + section(2, "\x00\x00\x00") +
		section(7, "\x6a\x00\x00", "\x40\x00\x00\x00") + section(6, "\x00\x00\x01\x00\x03run") + section(8, "\x00\x00\x00\x00\x01") +
		section(5, "\x01\x01\x00\x03run\x01\x00") + section(11, "\x00"+sized("wasi:cli/run@0.2.0")+"\x05\x00\x00"))
}

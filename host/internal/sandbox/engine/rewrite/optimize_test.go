package rewrite_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func optimized(t testing.TB, wasm []byte, level rewrite.Level) (_ []byte, hashes bool) {
	t.Helper()
	patch, err := rewrite.Optimize(wasm, level)
	if err != nil {
		t.Fatal(err)
	}
	out, hashes, err := rewrite.Apply(wasm, patch)
	if err != nil {
		t.Fatal(err)
	}
	return out, hashes
}

// goWriter writes a random function as Go's assembler would. Its jumps go anywhere, so its loops have several entries.
type goWriter struct {
	*rand.Rand
	d            []byte
	parts, frame int
}

// The functions of a goWriter's module, and places in its memory. Pointers point below goFuel.
const (
	goMain, goSwitch, goLeaf, goPanic = 0, 1, 2, 3
	goFuel, goStack                   = 4096, 8192
)

// put writes strings as they are, and an int as a signed number. That is also valid for an index.
func (w *goWriter) put(all ...any) {
	for _, one := range all {
		n, isNumber := one.(int)
		if !isNumber {
			w.d = append(w.d, one.(string)...)
			continue
		}
		for ; n < -64 || n >= 64; n >>= 7 {
			w.d = append(w.d, byte(n)|0x80)
		}
		w.d = append(w.d, byte(n)&0x7f)
	}
}

func (w *goWriter) oneOf(ops string) string { return ops[w.IntN(len(ops)):][:1] }
func (w *goWriter) moveSP(op string, n int) { w.put("\x20\x01\x41", n, op, "\x22\x01\x24\x00") }

// pointer writes an i64 with room for 700 bytes. Locals 2 to 4 hold numbers, 5 and 6 pointers.
func (w *goWriter) pointer() {
	switch w.IntN(5) {
	case 0:
		w.put("\x42", w.IntN(200))
	case 1:
		w.put("\x20\x01\xad\x42", w.IntN(64), "\x7c")
	case 2:
		w.put("\x20", 2+w.IntN(3), "\x42", 255, "\x83")
	default:
		w.put("\x20", 5+w.IntN(2))
	}
	if w.IntN(5) == 0 {
		w.put("\x22", 5+w.IntN(2))
	}
}

func (w *goWriter) address() {
	w.pointer()
	w.put("\xa7")
}

func (w *goWriter) value() {
	switch w.IntN(9) {
	case 0:
		w.put("\x42", w.IntN(5)-2)
	case 1, 2:
		w.address()
		w.put(w.oneOf("\x29\x30\x31\x32\x33\x34\x35"), 0, w.IntN(64))
	case 3:
		w.value()
		w.value()
		w.put(w.oneOf("\x7c\x7d\x7e\x85"))
	case 4:
		w.condition()
		w.put("\xad")
	case 5:
		w.value()
		w.put("\x42\xff\xff\xff\xff\x0f\x83")
	default:
		w.put("\x20", 2+w.IntN(5))
	}
}

func (w *goWriter) condition() {
	if w.value(); w.IntN(3) == 0 {
		w.put(w.oneOf("\x50\xa7"))
	} else {
		w.put("\x20", 2+w.IntN(3), w.oneOf("\x51\x52\x53\x54\x55\x56\x57\x58\x59\x5a"))
	}
	w.put("\x45\x45"[:w.IntN(3)])
}

func (w *goWriter) statement() {
	switch w.IntN(7) {
	case 0:
		w.address()
		w.address()
		w.put("\x41", w.IntN(140), "\xfc\x0a\x00\x00")
	case 1:
		w.address()
		w.put("\x41", w.IntN(2), "\x41", w.IntN(8<<w.IntN(7)), "\xfc\x0b\x00")
	case 2, 3:
		w.value()
		w.put("\x21", 2+w.IntN(3))
	case 4:
		w.pointer()
		w.put("\x21", 5+w.IntN(2))
	default:
		w.address()
		w.value()
		w.put(w.oneOf("\x37\x3c\x3d\x3e"), 0, w.IntN(64))
	}
}

// call writes a call in a part. Each part has two values of the pc.
func (w *goWriter) call(callee, part, inside int) {
	w.moveSP("\x6b", 8)
	w.put("\x20\x01\x42", 2*part+2, "\x37\x03\x00\x41\x00\x10", callee, "\x23\x00\x21\x01\x0d", w.parts-part+inside)
}

func (w *goWriter) jump(part, inside int) {
	to := 1 + w.IntN(w.parts-1)
	w.put("\x41", 2*to+w.IntN(2), "\x21\x00\x0c", w.parts-1-part+inside)
}

func (w *goWriter) part(n int) {
	if n > 0 && n < w.parts-1 && w.IntN(6) == 0 {
		return
	}
	for range w.IntN(5) {
		w.statement()
	}
	// Each part counts down, and panics at 0.
	w.put("\x41", goFuel, "\x41", goFuel, "\x29\x03\x00\x42\x01\x7d\x37\x03\x00\x41", goFuel, "\x29\x03\x00\x50\x04\x40")
	w.call(goPanic, n, 1)
	w.put("\x0b")
	switch choice := w.IntN(40); {
	case choice == 0:
		w.moveSP("\x6a", w.frame)
		w.moveSP("\x6a", 8)
		w.put("\x41\x00\x0f")
	case n == w.parts-1, choice < 4:
		w.jump(n, 0)
	case choice == 4:
		w.call(goPanic, n, 0)
	case choice < 18:
		w.call(goSwitch+choice%2, n, 0)
	case choice < 37:
		w.condition()
		w.put("\x04\x40")
		w.jump(n, 1)
		if w.put("\x0b"); choice < 22 {
			w.jump(n, 0)
		}
	}
}

func sized(s string) string { return string(binary.AppendUvarint(nil, uint64(len(s)))) + s }

// randomGoModule returns a module whose function begins with the given code.
func randomGoModule(seed uint64, parts int, first ...any) []byte {
	w := &goWriter{Rand: rand.New(rand.NewPCG(seed, 0)), parts: parts}
	w.frame = 8 * w.IntN(4)
	const begin = "\x02\x01\x7f\x05\x7e\x23\x00\x21\x01"
	w.put(begin, "\x02\x40\x03\x40", string(bytes.Repeat([]byte{0x02, 0x40}, parts)), "\x20\x00\x0e", 2*parts-1)
	for pc := range 2 * parts {
		w.put(pc / 2)
	}
	for n := range parts {
		if w.put("\x0b"); n == 0 && w.frame > 0 {
			w.moveSP("\x6b", w.frame)
		}
		if n == 0 {
			w.put(first...)
		}
		w.part(n)
	}
	w.put("\x0b\x00\x0b\x41\x01\x0b")
	const pop = "\x20\x01\x41\x08\x6a\x22\x01\x24\x00"
	code := "\x04" + sized(string(w.d)) +
		sized(begin+pop+"\x41\x80\x20\x28\x02\x00\x41\x01\x71\x0f\x00\x0b") + // goSwitch unwinds if the fuel is odd
		sized(begin+pop+"\x41\x00\x0f\x00\x0b") +
		sized(begin+"\x02\x40\x41\x01\x0d\x00\x00\x0b\x41\x01\x0b")
	return []byte(rewrite.Header + "\x01" + sized("\x01\x60\x01\x7f\x01\x7f") + "\x03" + sized("\x04\x00\x00\x00\x00") +
		"\x05" + sized("\x01\x00\x01") + "\x06" + sized("\x01\x7f\x01\x41\x80\xc0\x00\x0b") +
		"\x07" + sized("\x02\x01f\x00\x00\x02sp\x03\x00") + "\x0a" + sized(code))
}

// runGo acts as Go's runtime, and resumes the function until it returns or panics. It returns all that it has seen.
func runGo(t *testing.T, config wazero.RuntimeConfig, wasm []byte, seed uint64) (seen []uint64, memory []byte) {
	r := wazero.NewRuntimeWithConfig(t.Context(), config)
	defer r.Close(context.Background())
	m := must(r.Instantiate(t.Context(), wasm))
	memory, _ = m.Memory().Read(0, 2*goStack)
	must(rand.NewChaCha8([32]byte{}).Read(memory))
	binary.LittleEndian.PutUint64(memory[goFuel:], 200)
	inside := uint64(goStack - 8*rand.New(rand.NewPCG(seed, 0)).IntN(4)) // SP within the function
	for pc := uint64(0); ; {
		unwound := must(m.ExportedFunction("f").Call(t.Context(), pc))[0]
		sp := m.ExportedGlobal("sp").Get()
		if seen = append(seen, pc, unwound, sp); sp != inside {
			return seen, bytes.Clone(memory)
		}
		pc = binary.LittleEndian.Uint64(memory[sp-8:])
	}
}

func FuzzOptimizeGo(f *testing.F) {
	for seed := range uint64(180) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		parts := 2 + int(seed%60)
		wasm := randomGoModule(seed, parts)
		if parts <= 16 && !must(rewrite.GoFunctions(wasm))[goMain].Understood { // more can nest too deeply
			t.Fatal("the function was not understood")
		}
		wantSeen, want := runGo(t, wazero.NewRuntimeConfigInterpreter(), wasm, seed)
		for _, level := range []rewrite.Level{rewrite.AnyCode, rewrite.GoCode} {
			faster, _ := optimized(t, wasm, level)
			seen, got := runGo(t, wazero.NewRuntimeConfig(), faster, seed)
			if !slices.Equal(seen, wantSeen) || !bytes.Equal(got, want) {
				t.Errorf("level %d: the memories differ, or %v from %v", level, seen, wantSeen)
			}
		}
	})
}

func TestOptimizeIsLinear(t *testing.T) {
	took := func(parts, times int) float64 {
		wasm := randomGoModule(1, parts)
		before := hosttest.CPUTime()
		for range times {
			optimized(t, wasm, rewrite.GoCode)
		}
		return (hosttest.CPUTime() - before).Seconds()
	}
	if small, large := took(80, 100), took(8000, 1); large > 20*small {
		t.Errorf("100 small functions take %.3f s, and one of their size %.3f s", small, large)
	}
}

func TestOptimizedSizeIsBounded(t *testing.T) {
	wasm := randomGoModule(1, 2, slices.Repeat([]any{"\x20\x01\x41\x00\x41", 512, "\xfc\x0b\x00"}, 1000)...)
	if faster, _ := optimized(t, wasm, rewrite.GoCode); len(faster) > 15*len(wasm) {
		t.Errorf("%d bytes became %d", len(wasm), len(faster))
	}
}

// An access far above the frame must not trap if it never runs.
func TestFarAccessIsNotCheckedEarly(t *testing.T) {
	const load = "\x20\x01\x29\x00"
	wasm := randomGoModule(1, 2, load, 0, "\x1a\x41\x07\x0f", load, 1<<25, "\x1a")
	faster, _ := optimized(t, wasm, rewrite.GoCode)
	got, err := newHost(t, wazero.NewRuntimeConfig()).start(t, faster).ExportedFunction("f").Call(t.Context(), 0)
	if err != nil || got[0] != 7 || !must(rewrite.GoFunctions(wasm))[goMain].Understood {
		t.Errorf("%v, %v", got, err)
	}
}

func TestLevelOf(t *testing.T) {
	for release, want := range map[string]rewrite.Level{
		"go1.26.0": rewrite.GoCode, "go1.26rc1": rewrite.GoCode, "go1.26.3-X:jsonv2": rewrite.GoCode,
		"go1.27.5": rewrite.GoCode, "go1.21.0": rewrite.AnyCode, "go1.260": rewrite.AnyCode, "": rewrite.AnyCode,
	} {
		body := "\x09producers\x01\x08language\x01\x02Go" + string(rune(len(release))) + release
		if got := rewrite.LevelOf([]byte(rewrite.Header + "\x00" + string(rune(len(body))) + body)); got != want {
			t.Errorf("%q: level %d, want %d", release, got, want)
		}
	}
}

// FuzzOptimize compares generated modules up to their first trap, which may come a little earlier in optimized code.
// The optimizer must also leave nearly valid modules invalid.
func FuzzOptimize(f *testing.F) {
	for seed := range uint64(*generated) {
		f.Add(randomChoices(seed), seed)
	}
	f.Fuzz(func(t *testing.T, choices []byte, seed uint64) {
		core := generate(choices)
		keepsInvalid(t, core, seed)
		l := newLab(t, core)
		if l == nil {
			return
		}
		faster, _ := optimized(t, core, rewrite.AnyCode)
		o := rewrite.Options{Every: 20, MaxDepth: 100}
		plain, err := l.instantiate(meter(t, core, o), nil)
		other, otherErr := l.instantiate(meter(t, faster, o), nil)
		if err == nil && otherErr == nil {
			for _, s := range l.script(plain.m) {
				var want, got string
				want, err = plain.observe(s)
				if got, otherErr = other.observe(s); err != nil || otherErr != nil {
					break
				}
				if got != want {
					t.Fatalf("%v: got %s, want %s", s, got, want)
				}
			}
		}
		if !errors.Is(errors.Join(err, otherErr), errLong) && firstLine(err) != firstLine(otherErr) {
			t.Errorf("ended with %v, want %v", otherErr, err)
		}
	})
}

func keepsInvalid(t *testing.T, core []byte, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	for range 10 {
		mutant := slices.Clone(core)
		mutant[r.IntN(len(mutant))] = byte(r.IntN(128))
		if _, err := rewrite.Read(mutant); err != nil {
			continue
		}
		faster, _ := optimized(t, mutant, rewrite.AnyCode)
		if before, after := compiles(t.Context(), mutant), compiles(t.Context(), faster); (before == nil) != (after == nil) {
			t.Fatalf("%x: %v, but optimized %v", mutant, before, after)
		}
	}
}

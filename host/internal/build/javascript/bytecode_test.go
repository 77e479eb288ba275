package javascript

import (
	"bytes"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const reflective = `class Base { #hidden = 1n << 70n; static of = (é) => é + "世"; get big() { return this.#hidden; } }
class Plain extends Base {}
function* count(from = -0) { yield from; }
const tag = (strings) => [strings.raw[0], Object.isFrozen(strings), Object.isFrozen(strings.raw)];
const early = await Promise.resolve(new Error("early"));
function deep() {
  return new Error("late");
}
export default () => [Base, Plain, Base.of, count, Object.is(count().next().value, -0), new Plain().big, tag` + "`a\\n${1}`" + `,
  /(?<n>é+)/u.exec("éé").groups.n, (0, eval)("(x) => 2 * x"), early.stack, deep().stack].join("\n");`

func TestBytecodeRunsAsTheTextDoes(t *testing.T) {
	w := newWorkshop(t)
	wasm, _ := w.MustLink(w.Write("h.js", reflective))
	answer := func(wasm []byte) string {
		r := w.MustLoad(wasm).Run(&engine.Call{Input: buildtest.Message("")})
		return r.End.Text + string(r.Output)
	}
	with := func(section []byte) []byte {
		changed, err := rewrite.WithSection(wasm, bytecodeSection, section)
		if err != nil {
			t.Fatal(err)
		}
		return changed
	}
	want := answer(with(nil))
	for _, part := range []string{"function* count(from = -0)", "a\\n,true,true", "h.js:5", "at deep (h.js:7)"} {
		if !strings.Contains(want, part) {
			t.Errorf("the answer from the text lacks %q:\n%s", part, want)
		}
	}
	checktest.Prints(t, "the answer from the bytecode", answer(wasm), want)
	checktest.Prints(t, "the answer with the bytecode of another script", answer(with([]byte("\x01\x00\x00\x00 and so on"))), want)

	_, sections, err := rewrite.Strip(wasm)
	if err != nil {
		t.Fatal(err)
	}
	marked := bytes.Replace(sections[bytecodeSection], []byte("early"), []byte("EARLY"), -1)
	if got := answer(with(marked)); !strings.Contains(got, "Error: EARLY") {
		t.Errorf("the runtime has not used the bytecode:\n%s", got)
	}
}

func TestCompilingRunsNothing(t *testing.T) {
	w := newWorkshop(t)
	result := w.Link(build.Request{File: w.Write("h.js", "for (;;); export default () => 1")})
	_, sections, err := rewrite.Strip(result.Wasm)
	if result.Err != nil || err != nil || len(sections[bytecodeSection]) == 0 {
		t.Errorf("a script whose top level never ends has no bytecode: %v, %v", result.Err, err)
	}
}

// A customer can upload any bytecode. Both scripts begin with the same start of the interpreter.
func TestForgedBytecodeHarmsOnlyItsOwnHandler(t *testing.T) {
	w := newWorkshop(t)
	wasm, _ := w.MustLink(w.Write("h.js", `export default () => "whole"`))
	_, sections, err := rewrite.Strip(wasm)
	checktest.OK(t, "reading the sections", err)
	code := sections[bytecodeSection]
	forged := append(bytes.Clone(code[:5]), bytes.Repeat([]byte{0xff}, len(code))...) // the script's size, and the bytecode's version
	if _, err := w.Load(checktest.Must(rewrite.WithSection(wasm, bytecodeSection, forged))(t)); err == nil {
		t.Error("a handler with forged bytecode has started")
	}
	checktest.Prints(t, "the answer of another handler", string(w.MustLoad(wasm).Run(&engine.Call{Input: buildtest.Message("")}).Output), "whole")
}

// The size of this array's block overflows if the allocator adds its header.
func TestBlockOfAlmostAllAddresses(t *testing.T) {
	w := newWorkshop(t)
	wasm, _ := w.MustLink(w.Write("h.js", `export default () => { try { new Array(2 ** 29 - 1).toReversed(); } catch (e) { return e.message; } };`))
	if r := w.MustLoad(wasm).Run(&engine.Call{Input: buildtest.Message("")}); string(r.Output) != "out of memory" {
		t.Errorf("the run ends with %+v and the result %q, want the text of a caught error", r.End, r.Output)
	}
}

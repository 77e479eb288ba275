package engine_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// bomb makes a module with a handler that does nothing, and with other functions. typed functions have the type
// typ; void ones have () -> ().
func bomb(typ []byte, typed []byte, void ...[]byte) []byte {
	types := [][]byte{signature(nil, []byte{typeI64}), signature(nil, nil)}
	funcs := []byte{0}
	bodies := [][]byte{function(nil, []byte{opI64Const, 0})}
	if typ != nil {
		types = append(types, typ)
		funcs = append(funcs, 2)
		bodies = append(bodies, typed)
	}
	funcs = append(funcs, many(len(void), 1)...)
	bodies = append(bodies, void...)
	return assemble(section(1, types...), append([]byte{3}, counted(leb(len(funcs)), funcs)...), section(5, []byte{0, 1}),
		section(7, exported("memory", 2, 0), exported("handle", 0, 0)), section(10, bodies...))
}

// Small files that would keep the compiler busy for hours, or use all of the host's memory, are refused. The
// test runs in its own process, to measure the memory.
func TestBombs(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	const n = 60_000
	i32s := many(1000, typeI32)
	get := func(i int) []byte { return append([]byte{opLocalGet}, leb(i)...) }
	all := func(each func(i int) []byte, n int) (d []byte) {
		for i := range n {
			d = append(d, each(i)...)
		}
		return d
	}
	flag := [][]byte{locals(1, typeI32)}
	tests := []struct {
		name string
		wasm []byte
		want string
	}{
		{"locals", bomb(nil, nil, slices.Repeat([][]byte{function([][]byte{locals(50_000, typeI32)})}, 100)...), "too many locals for the size of the code"},
		{"locals of a type that is not known", bomb(nil, nil, slices.Repeat([][]byte{
			function([][]byte{append(leb(50_000), 0x63, 0x70)}),
		}, 100)...), "typed references are not supported"},
		{"branches", bomb(nil, nil, function(flag, many(2*n, opLocalGet, 0, opBrIf, 0))), "compiling it takes more than"},
		{"loops one after another", bomb(nil, nil, function(flag, many(n, opLoop, typeVoid, opLocalGet, 0, opBrIf, 0, opEnd))), "compiling it takes more than"},
		{"loops in loops", bomb(nil, nil, function(nil, many(n, opLoop, typeVoid), many(n, opEnd))), "compiling it takes more than"},
		{"many functions with many loops", bomb(nil, nil, slices.Repeat([][]byte{
			function(flag, many(n/10, opLoop, typeVoid, opLocalGet, 0, opBrIf, 0, opEnd)),
		}, 10)...), "compiling it takes more than"},
		{"a branch to many places", bomb(nil, nil, function(nil, []byte{opI32Const, 0, opBrTable}, leb(3*n), many(3*n+1, 0))), "compiling it takes more than"},
		{"wide calls", bomb(signature(i32s, i32s), function(nil, all(get, 1000)),
			function(nil, many(1000, opI32Const, 0), many(n, opCall, 1), many(1000, opDrop))), "compiling it takes more than"},
		{"wide branches", bomb(signature(nil, i32s), function(nil, many(1000, opI32Const, 0), many(n, opI32Const, 0, opBrIf, 0))), "compiling it takes more than"},
		{"many locals in many loops", bomb(nil, nil, function([][]byte{locals(2000, typeI32)}, many(1000, opLoop, typeVoid),
			all(func(i int) []byte { return slices.Concat(get(i), []byte{opI32Const, 1, opI32Add, opLocalSet}, leb(i)) }, 2000),
			many(1000, opLocalGet, 0, opBrIf, 0, opEnd))), "compiling it takes more than"},
		{"locals behind ifs", bomb(nil, nil, function([][]byte{locals(10_000, typeI64)}, many(4000, opI32Const, 0, opIf, typeVoid, opEnd),
			all(func(i int) []byte { return append(get(i), opDrop) }, 10_000))), "compiling it takes more than"},
		{"fills of nothing", bomb(nil, nil, function([][]byte{locals(1, typeI64)},
			many(800_000, opI32Const, 0, opI32Const, 0, opI32Const, 0, 0xfc, 11, 0), get(0), []byte{opDrop})), "compiling it takes more than"},
		{"wide branches that are never reached", bomb(signature(nil, i32s),
			function(nil, []byte{opUnreachable, opBrTable}, leb(5_000_000), many(5_000_001, 0))), "compiling it takes more than"},
		{"tables", assemble(section(4, slices.Repeat([][]byte{{0x70, 0, 0x80, 0x80, 0x40}}, 1000)...), section(5, []byte{0, 1}),
			section(7, exported("memory", 2, 0), exported("handle", 0, 0))), "at most 1048576"},
	}
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: compiler})
	cfg := engine.Config{CompileMemory: 128 << 20, CompileTime: 200 * time.Millisecond}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := e.Load(t.Context(), tt.wasm, cfg)
			var refused *engine.RefusedError
			if !errors.As(err, &refused) || !strings.Contains(refused.Reason, tt.want) {
				t.Errorf("a module of %d bytes: %v", len(tt.wasm), err)
			}
		})
	}
	healthy(t, e)
}

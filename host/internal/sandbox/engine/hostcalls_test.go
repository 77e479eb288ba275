package engine_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// insistent makes a guest that repeats one host call forever. The parameters are i32, except for those listed
// in i64s. The guest has 62 MiB of memory, which begins with data.
func insistent(module, name string, i64s []int, args []int32, data []byte) []byte {
	params := many(len(args), typeI32)
	code := []byte{opLoop, typeVoid}
	for i, v := range args {
		op := byte(opI32Const)
		if slices.Contains(i64s, i) {
			params[i], op = typeI64, opI64Const
		}
		code = append(append(code, op), sleb(v)...)
	}
	code = append(code, opCall, 0, opDrop, opBr, 0, opEnd, opI64Const, 0)
	return assemble(section(1, signature(nil, []byte{typeI64}), signature(params, []byte{typeI32})), section(2, imported(module, name, 1)),
		section(3, []byte{0}), section(5, append([]byte{0}, leb(1000)...)), section(7, exported("memory", 2, 0), exported("handle", 0, 1)),
		section(10, function(nil, code)), section(11, slices.Concat([]byte{0, opI32Const, 0, opEnd}, counted(data))))
}

// A host call ends soon, or at the run's deadline, whatever its arguments are. A guest can make thousands of
// calls before its next yield.
func TestHostCallsEndInTime(t *testing.T) {
	const timeout = 100 * time.Millisecond
	var vectors []byte
	for range 1024 {
		vectors = binary.LittleEndian.AppendUint32(vectors, 8<<10)
		vectors = binary.LittleEndian.AppendUint32(vectors, 1<<20)
	}
	head := []byte("GET https://example.com/\n")
	for i := 0; len(head) < 60<<10; i++ {
		head = fmt.Appendf(head, "%x:\n", i)
	}
	head = append(head, "and no header"...)
	const wasi = "wasi_snapshot_preview1"
	e := newEngine(t, engine.Options{})
	for _, tt := range []struct {
		what string
		wasm []byte
	}{
		{"a path as long as memory", insistent(wasi, "path_open", []int{5, 6}, []int32{3, 0, 0, 60 << 20, 0, 0, 0, 0, 0}, nil)},
		{"a thousand million empty lines", insistent(wasi, "fd_write", nil, []int32{2, 0, 1024, 2 << 20}, append(vectors, many(1<<20, '\n')...))},
		{"random numbers", insistent(wasi, "random_get", nil, []int32{0, 16 << 10}, nil)},
		{"a large section", slices.Concat(insistent(abi.Module, "attribute_read", nil, []int32{0, 9, 0, 0}, []byte("section.x")),
			[]byte{0}, counted([]byte("\x01x"), many(32<<20, 'x')))},
		{"a request of thousands of headers", insistent(abi.Module, "http_send", nil, []int32{0, int32(len(head)), 0, 0}, head)},
		{"a call with a long name", insistent(abi.Module, "call_start", []int{6}, []int32{0, 64 << 10, 0, 0, 0, 0, 0}, nil)},
		{"a message of thousands of headers", insistent(abi.Module, "message_send", nil, []int32{0, int32(len(head)), 0, 0}, head)},
	} {
		t.Run(tt.what, func(t *testing.T) {
			m := started(t, e, tt.wasm, engine.Config{Timeout: timeout, HTTP: slowServer{}, Send: []string{"q"}})
			if r := run(m, ""); r.End.Cause != abi.Timeout || r.Duration > timeout+late {
				t.Errorf("%+v after %s", r.End, r.Duration)
			}
		})
	}
}

package rewrite_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func withSize(b []byte) []byte { return append(binary.AppendUvarint(nil, uint64(len(b))), b...) }
func text(s string) []byte     { return withSize([]byte(s)) }

// part makes a section from its id and its body, and list one from its items.
func part(id byte, body []byte) []byte { return append([]byte{id}, withSize(body)...) }

func list(id byte, items ...[]byte) []byte {
	return part(id, append(binary.AppendUvarint(nil, uint64(len(items))), slices.Concat(items...)...))
}

func componentOf(sections ...[]byte) []byte {
	return append([]byte("\x00asm\x0d\x00\x01\x00"), slices.Concat(sections...)...)
}

// importing makes the sections that import an interface, and lower one of its functions with the given options.
func importing(iface, function string, options ...byte) []byte {
	return slices.Concat(
		list(10, slices.Concat([]byte{0}, text(iface), []byte{5, 0})),
		list(6, append([]byte{1, 0, 0}, text(function)...)),
		list(8, append([]byte{1, 0, 0}, withSize(options)...)))
}

// runs is a core module whose export "run" returns 0.
var runs = asm([]byte{1, 1, 0x60, 0, 1, 0x7f}, oneFunc, []byte{7, 1, 3, 'r', 'u', 'n', 0, 0}, []byte{10, 1, 4, 0, 0x41, 0, 0x0b})

var instantiate = list(2, []byte{0, 0, 0}) // the first module, without arguments

// exporting makes the sections that export a module's function "run" as that of an interface.
func exporting(iface string, module []byte) []byte {
	return slices.Concat(part(1, module), instantiate,
		list(6, append([]byte{0, 0, 1, 0}, text("run")...)),
		list(8, []byte{0, 0, 0, 0, 0}),
		list(5, slices.Concat([]byte{1, 1, 0}, text("run"), []byte{1, 0})),
		list(11, slices.Concat([]byte{0}, text(iface), []byte{5, 0, 0})))
}

// bare makes a core module that imports a function () -> ().
func bare(module, function string) []byte {
	return append(asm(typeVoid), list(2, slices.Concat(text(module), text(function), []byte{0, 0}))...)
}

var oneMemory = asm([]byte{5, 1, 0, 1})

var componentRefusals = []struct {
	name string
	wasm []byte
	want []string
}{
	{"WASI 0.3", componentOf(importing("wasi:cli/stdout@0.3.0", "write-via-stream")), []string{"wasi:cli/stdout@0.3.0", "WASI 0.3", "wasm32-wasip2"}},
	{"entry of WASI 0.3", componentOf(exporting("wasi:cli/run@0.3.0-rc-2026-03-15", runs)), []string{"WASI 0.3"}},
	{"core module of WASI 0.3", bare("wasi:cli/exit@0.3.0", "exit"), []string{"WASI 0.3"}},
	{"async option", componentOf(importing("wasi:cli/stdout@0.2.0", "get-stdout", 6)), []string{"async", "WASI 0.3"}},
	{"task.return", componentOf(list(8, []byte{9, 1, 0, 0})), []string{"async", "WASI 0.3"}},
	{"draft", componentOf(importing("wasi:io/poll@0.2.0-rc-2023-10-18", "poll")), []string{"draft", "newer toolchain"}},
	{"Spin", componentOf(importing("spin:postgres/postgres@4.0.0", "query")), []string{"belongs to Spin", "crate postgres"}},
	{"old Spin", componentOf(importing("fermyon:spin/key-value@2.0.0", "get")), []string{"belongs to Spin", "stored values"}},
	{"Spin in a core module", bare("fermyon:spin/variables@2.0.0", "get"), []string{"belongs to Spin", "environment"}},
	{"trigger of Spin", componentOf(exporting("fermyon:spin/inbound-redis", runs)), []string{"belongs to Spin", "export wasi:cli/run"}},
	{"wasmCloud", componentOf(importing("wasmcloud:messaging/consumer@0.2.0", "publish")), []string{"belongs to wasmCloud", "send messages"}},
	{"proposal", componentOf(importing("wasi:keyvalue/store@0.2.0-draft", "open")), []string{"wasi:keyvalue/store", "not part of WASI 0.2", "stored values"}},
	{"own interface", componentOf(importing("shop:orders/prices", "get")), []string{"shop:orders/prices", "link other code"}},
	{"later function", componentOf(importing("wasi:cli/stdout@0.2.99", "flush")), []string{"flush", "0.2.12"}},
	{"composed", componentOf(part(4, componentOf(part(1, runs)))), []string{"composed", "one component"}},
	{"nested twice", componentOf(part(4, componentOf(part(4, componentOf())))), []string{"composed"}},
	{"two memories", componentOf(part(1, oneMemory), part(1, oneMemory)), []string{"composed"}},
	{"two instances", componentOf(part(1, runs), instantiate, instantiate), []string{"composed"}},
	{"Go", componentOf(part(1, wasmsection.Append(asm(), "go:buildid", nil))), []string{"Go code", "guesthand build"}},
	{"TinyGo", componentOf(part(1, wasmsection.Append(asm(), "producers", text("TinyGo")))), []string{"Go code"}},
	{"shared memory", componentOf(part(1, asm([]byte{5, 1, 3, 1, 1}))), []string{"threads are not supported", "-pthread"}},
	{"thread.spawn", componentOf(list(8, []byte{0x40, 0})), []string{"threads are not supported"}},
	{"exceptions", componentOf(part(1, asm(typeVoid, []byte{13, 1, 0, 0})), instantiate), []string{"exceptions are not supported", "-fno-exceptions"}},
	{"UTF-16", componentOf(importing("wasi:cli/stdout@0.2.0", "get-stdout", 1)), []string{"UTF-16", "utf8"}},
	{"other signature", bare("wasi:cli/exit@0.2.0", "exit"), []string{"wasi:cli/exit#exit is declared as () -> ()", "(i32) -> ()"}},
	{"other entry", componentOf(exporting("wasi:cli/run@0.2.0", asm(typeVoid, oneFunc, []byte{7, 1, 3, 'r', 'u', 'n', 0, 0}, oneBody))), []string{"wasi:cli/run has the type () -> ()"}},
	{"no exports", componentOf(), []string{"exports nothing", "incomplete"}},
	{"other export of WASI", componentOf(exporting("wasi:cli/exit@0.2.0", runs)), []string{"wasi:cli/exit@0.2.0, which cannot take a message"}},
	{"wrapped handle", componentOf(part(1, bytes.Replace(runs, []byte("\x07\x07\x01\x03run"), []byte("\x07\x0a\x01\x06handle"), 1)), instantiate), []string{"--skip-wit-component"}},
	{"cut", componentOf(part(1, runs))[:20], []string{"incomplete"}},
	{"all memory", componentOf(part(1, asm([]byte{5, 1, 0, 0x80, 0x80, 4}))), []string{"no room for the adapter"}},
	{"missing argument", componentOf(part(1, bare("a", "b")), instantiate), []string{"nothing is given for the import a.b"}},
	{"missing item", componentOf(instantiate), []string{"item 0 does not exist"}},
}

func TestComponentRefusals(t *testing.T) {
	flatten(t, componentOf(exporting("wasi:cli/run@0.2.0", runs)))
	for _, test := range componentRefusals {
		_, err := rewrite.Flatten(test.wasm, testAdapter(t))
		if err == nil {
			t.Errorf("%s: accepted", test.name)
			continue
		}
		for _, want := range test.want {
			if got := rewrite.Explain(err); !strings.Contains(got, want) {
				t.Errorf("%s: %q does not mention %q", test.name, got, want)
			}
		}
	}
}

// bounded returns components with n of each thing that has a bound.
var bounded = []struct {
	name    string
	maximum int
	make    func(n int) []byte
}{
	{"core modules", 1000, func(n int) []byte {
		return componentOf(exporting("wasi:cli/run@0.2.0", runs), bytes.Repeat(part(1, runs), n-1))
	}},
	{"items", 1_000_000, func(n int) []byte { // the export takes 6
		return componentOf(exporting("wasi:cli/run@0.2.0", runs), list(8, slices.Repeat([][]byte{{2, 0}}, n-6)...))
	}},
	{"sections", 1_000_000, func(n int) []byte {
		return componentOf(exporting("wasi:cli/run@0.2.0", runs), bytes.Repeat(list(7), n-6))
	}},
	{"bytes", 1000, func(n int) []byte {
		return componentOf(exporting("wasi:cli/run@0.2.0"+strings.Repeat("0", n-18), runs))
	}},
}

func TestComponentBounds(t *testing.T) {
	for _, test := range bounded {
		if got := notesOf(t, flatten(t, test.make(test.maximum)), "_start"); !slices.Equal(got, []uint32{900}) {
			t.Errorf("%d %s: got %v", test.maximum, test.name, got)
		}
		_, err := rewrite.Flatten(test.make(test.maximum+1), testAdapter(t))
		if err == nil || !strings.Contains(rewrite.Explain(err), fmt.Sprint("may have ", test.maximum, " ", test.name)) {
			t.Errorf("one more than %d %s: got %v", test.maximum, test.name, err)
		}
	}
}

package engine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	if os.Getenv(beCompiler) != "" {
		if err := engine.ServeCompiler(os.Stdin, os.Stdout); err != nil {
			panic(err)
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(tests)
}

var quiet = slog.New(slog.NewTextHandler(io.Discard, nil))

// wat returns a small guest from testdata.
func wat(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name+".wasm"))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// plainEnv is an environment variable. If it is set, the tests run as on the least capable system: wazero
// checks the deadlines, and every message starts an instance. TestPlain sets it.
const plainEnv = "GUESTHAND_TEST_PLAIN_ENGINE"

var plain = os.Getenv(plainEnv) != ""

func newEngine(t testing.TB, o engine.Options) *engine.Engine {
	t.Helper()
	if o.Logger == nil {
		o.Logger = quiet
	}
	e, err := engine.New(o)
	if err != nil {
		t.Fatal(err)
	}
	if plain {
		engine.NotUnderstood(e)
		engine.CompileUnread(e)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := e.Close(ctx); err != nil {
			t.Errorf("close engine: %v", err)
		}
	})
	return e
}

// cachingEngine is newEngine for guests that take seconds to compile. All tests share their compiled code.
func cachingEngine(t testing.TB, o engine.Options) *engine.Engine {
	t.Helper()
	data := t.TempDir()
	hosttest.ShareCache(t, data)
	o.CacheDir = filepath.Join(data, "cache")
	if !plain { // a host takes only code that a compiler process has made, so it would compile the module again
		o.Compiler = compiler
	}
	return newEngine(t, o)
}

func load(t testing.TB, e *engine.Engine, wasm []byte, cfg engine.Config) *engine.Module {
	t.Helper()
	if cfg.StartTimeout == 0 { // a busy machine may need more than the default to start Python
		cfg.StartTimeout = time.Minute
	}
	m, err := e.Load(t.Context(), wasm, cfg)
	if err != nil {
		t.Fatalf("load: %v", err)
	}
	t.Cleanup(m.Close)
	return m
}

func run(m *engine.Module, payload string) engine.Result {
	c := engine.Call{Input: engine.Input{Payload: []byte(payload)}}
	return m.Run(&c)
}

// healthy fails unless another module of the same engine can still run a message.
func healthy(t testing.TB, e *engine.Engine) {
	t.Helper()
	m := load(t, e, wat(t, "echo"), engine.Config{})
	if r := run(m, "still here"); r.End.Cause != abi.Returned || string(r.Output) != "still here" {
		t.Fatalf("the engine did not survive: %+v", r)
	}
}

func TestEcho(t *testing.T) {
	e := newEngine(t, engine.Options{})
	m := load(t, e, wat(t, "echo"), engine.Config{Job: "echo"})
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{0, 1, 999, 1000, 1001, 70000, 1 << 20} {
		payload := bytes.Repeat([]byte{'x'}, n)
		r := run(m, string(payload))
		if r.End.Cause != abi.Returned || r.End.Outcome.Kind != abi.Success || !bytes.Equal(r.Output, payload) {
			t.Errorf("%d bytes: %+v, %d bytes of output", n, r.End, len(r.Output))
		}
		if r.Memory != 64<<10 || r.Started.IsZero() || r.Duration <= 0 {
			t.Errorf("%d bytes: memory %d, started %v, took %v", n, r.Memory, r.Started, r.Duration)
		}
	}
	if r := run(m, string(make([]byte, 1<<20+1))); r.End.Outcome.Kind != abi.Permanent {
		t.Errorf("a result over the limit: %+v", r.End)
	}
}

// handler makes a native module whose handle consists of the given instructions.
func handler(code string) []byte {
	sections := []string{
		"\x01\x01\x60\x00\x01\x7e", "\x03\x01\x00", "\x05\x01\x00\x01",
		"\x07\x02\x06memory\x02\x00\x06handle\x00\x00",
		"\x0a\x01" + string(rune(len(code)+2)) + "\x00" + code + "\x0b",
	}
	wasm := []byte("\x00asm\x01\x00\x00\x00")
	for _, s := range sections {
		wasm = append(append(wasm, s[0], byte(len(s)-1)), s[1:]...)
	}
	return wasm
}

func TestRefused(t *testing.T) {
	echo := wat(t, "echo")
	tests := []struct {
		name string
		wasm []byte // nil: testdata/refused/name.wasm
		want string
	}{
		{"empty file", []byte{}, "the file is empty: it must be a WebAssembly module"},
		{"garbage", []byte("hello\x00"), "this is not a WebAssembly module: it begins with 68 65 6c 6c, and modules begin with 00 61 73 6d"},
		{"source", []byte("package main\n"), "this is not a WebAssembly module but text: compile the source first"},
		{"program", []byte("\x7fELF\x02"), "this is a program for Linux: compile it for WebAssembly, in Go with GOOS=wasip1 GOARCH=wasm, elsewhere for wasm32-wasip1"},
		{"gzip", []byte("\x1f\x8b\x08"), "this is compressed with gzip: unpack it"},
		{"cut in a section", echo[:len(echo)-30], "the file is incomplete or damaged: section 10: offset 0x97: count 62 is larger than the section: malformed module"},
		{"text", []byte("  (module (memory 1))"), "this is WebAssembly text: translate it first, with wat2wasm for example"},
		{"five bytes", echo[:5], "the file ends after 5 bytes: it is incomplete"},
		{"component", []byte("\x00asm\x0d\x00\x01\x00"), "the component exports nothing, so it has no main function or the file is incomplete; " +
			"it must export wasi:cli/run, which reads the message from standard input, or wasi:http/incoming-handler, which gets it as a POST"},
		{"version 2", []byte("\x00asm\x02\x00\x00\x00"), "the module's format version is unknown: it must be a core module of version 1, or a component for WASI 0.2"},
		{"header only", echo[:8], "the module exports neither handle nor _start: a native module must export handle: () -> i64, and a command _start: () -> ()"},
		{"no_entry", nil, "the module exports neither handle nor _start: a native module must export handle: () -> i64, and a command _start: () -> (); " +
			`if run takes the messages, write function = "run" under [handlers.JOB]`},
		{"unwrapped", nil, "the module is only the core of a component: wrap it with wasm-tools component new"},
		{"program_handle", nil, "the module is built as a program, and handle cannot be called in one: build a library, " +
			"in Go and TinyGo with -buildmode=c-shared, in C with -mexec-model=reactor, in Rust as a cdylib"},
		{"no_memory", nil, "the module has no memory: export one under the name memory"},
		{"hidden_memory", nil, "the module's memory is not exported: export it under the name memory"},
		{"handle_i32", nil, "the exported function handle has the type () -> i32: it must be () -> i64"},
		{"handle_param", nil, "the exported function handle has the type (i32, i32) -> i64: it must be () -> i64"},
		{"handle_global", nil, "the export handle is a global: it must be a function () -> i64"},
		{"initialize_param", nil, "the exported function _initialize has the type (i32) -> (): it must be () -> ()"},
		{"start_param", nil, "the exported function _start has the type (i32) -> (): it must be () -> ()"},
		{"unknown_module", nil, "the import spin.go is unknown: import only from guesthand_v1, extism:host/env and wasi_snapshot_preview1, or env.abort"},
		{"unknown_name", nil, "the import guesthand_v1.payload_len is unknown: the functions of guesthand_v1 are attribute_read, call_start, call_wait, error_write, http_body_read, " +
			"http_body_size, http_header_read, http_send, http_start, http_wait, kv_create, kv_delete, kv_get, kv_put, log_write, " +
			"message_send, payload_read, payload_size, remaining, result_write, signal_await, state_read, state_write"},
		{"wrong_import", nil, "the import guesthand_v1.payload_size is declared as () -> i64: its type is () -> i32"},
		{"unknown_wasi", nil, "the import wasi_snapshot_preview1.sock_open is unknown: WASI preview 1 has no such function"},
		{"unknown_env", nil, "the import env.console_log is unknown: compilers import undefined functions from env, so link the library that defines console_log"},
		{"emscripten", nil, "the import env.__syscall_getcwd is unknown: Emscripten offers it in browsers, so link with -sPURE_WASI"},
		{"setjmp", []byte("\x00asm\x01\x00\x00\x00\x01\x04\x01\x60\x00\x00\x02\x10\x01\x03env\x08invoke_v\x00\x00\x07\x0a\x01\x06_start\x00\x00"),
			"the import env.invoke_v is unknown: Emscripten needs it for setjmp and exceptions, which are not supported; build with -sSUPPORT_LONGJMP=0 and -fno-exceptions"},
		{"unstable", nil, "the module is made for WASI's obsolete first snapshot: compile for wasi_snapshot_preview1 (wasip1); it imports wasi_unstable.proc_exit"},
		{"gojs", nil, "the module is made for a browser: compile with GOOS=wasip1 GOARCH=wasm; it imports gojs.runtime.ticks"},
		{"exceptions", nil, "WebAssembly's exceptions are not supported: in C++ use -fno-exceptions in place of -fwasm-exceptions, " +
			"in Rust -C panic=abort, and in Emscripten -sSUPPORT_LONGJMP=0"},
		{"collection", []byte("\x00asm\x01\x00\x00\x00\x01\x03\x01\x5f\x00"), "WebAssembly's garbage-collected types are not supported: " +
			"give wasm-opt --disable-gc; a language that needs them, such as Kotlin or Dart, cannot run here"},
		{"typed references", []byte("\x00asm\x01\x00\x00\x00\x01\x06\x01\x60\x01\x63\x00\x00"), "WebAssembly's typed references are not supported: " +
			"give wasm-opt --disable-gc; a language that needs them, such as Kotlin or Dart, cannot run here"},
		{"threads", nil, "WebAssembly's threads are not supported: leave out -pthread and -matomics, and choose a target without -threads in its name"},
		{"host_yield", nil, "the module is beyond what this host allows: import section: import from guesthand_host, which is reserved for the host"},
		{"import_memory", nil, "the import env.memory is a memory, but only functions can be imported: define it in the module"},
		{"import_table", nil, "the import env.table is a table, but only functions can be imported: define it in the module"},
		{"import_global", nil, "the import env.g is a global, but only functions can be imported: define it in the module"},
		{"big_memory", nil, "the module needs 125 MiB of memory to start, and the limit is 64 MiB: raise memory under [handlers.JOB]"},
		{"big_table", nil, "the module is beyond what this host allows: table section: table of 100000000 entries: at most 1048576 are allowed"},
		{"memory64", nil, "WebAssembly's 64-bit memories are not supported: choose a target that begins with wasm32, and leave out Emscripten's -sMEMORY64"},
		{"extism_user", nil, "the import extism:host/user.lookup belongs to the application that the plug-in was made for: " +
			"use functions of extism:host/env and guesthand_v1 instead"},
		{"extism_none", nil, "the plug-in exports no function () -> i32 that takes the messages: export one, " +
			"or write function = NAME under [handlers.JOB] if another one does"},
		{"extism_name", nil, "the import extism:host/env.input is unknown: the functions of extism:host/env are alloc, config_get, error_get, error_set, free, " +
			"get_log_level, http_headers, http_request, http_status_code, input_length, input_load_u64, input_load_u8, input_offset, " +
			"input_set, length, length_unsafe, load_u64, load_u8, log_debug, log_error, log_info, log_trace, log_warn, memory_bytes, " +
			"output_length, output_offset, output_set, reset, store_u64, store_u8, var_get, var_set"},
	}
	e := newEngine(t, engine.Options{})
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			wasm := tt.wasm
			if wasm == nil {
				wasm = wat(t, "refused/"+tt.name)
			}
			_, err := e.Load(t.Context(), wasm, engine.Config{})
			var refused *engine.RefusedError
			if !errors.As(err, &refused) || refused.Reason != tt.want {
				t.Errorf("load: %v\nwant: %s", err, tt.want)
			}
			info, err := e.Inspect(wasm)
			if tt.name == "big_memory" { // a handler's settings may allow it
				if err != nil || info.MinMemory != 125<<20 || !strings.Contains(info.Warning, "needs 125 MiB of memory") {
					t.Errorf("inspect: %+v, %v", info, err)
				}
				return
			}
			if !errors.As(err, &refused) || refused.Reason != tt.want {
				t.Errorf("inspect: %v\nwant: %s", err, tt.want)
			}
			if len(info.Digest) != 64 || info.Size != len(wasm) {
				t.Errorf("inspect does not describe the file: %+v", info)
			}
		})
	}
	healthy(t, e)
}

// The error names a WebAssembly proposal that the engine does not support.
func TestFeatures(t *testing.T) {
	if plain {
		t.Skip("the rewriter names them")
	}
	e := newEngine(t, engine.Options{})
	for code, feature := range map[string]string{
		"\x12\x00":         "tail calls",
		"\xfd\x80\x02":     "relaxed SIMD instructions",
		"\xfe\x03\x00":     "atomic instructions",
		"\x06\x40\x0b":     "exceptions",
		"\xfc\x13":         "wide arithmetic instructions",
		"\x02\x63\x00\x0b": "typed references",
	} {
		_, err := e.Load(t.Context(), handler(code), engine.Config{})
		_, inspected := e.Inspect(handler(code))
		want := "WebAssembly's " + feature + " are not supported: "
		if got := fmt.Sprint(err); !strings.HasPrefix(got, want) || got == want || fmt.Sprint(inspected) != got {
			t.Errorf("%v; inspect: %v\nwant %s", err, inspected, want)
		}
	}
}

// The beginning of a file is refused with a reason. Some beginnings are complete modules, for example without
// data, and those run.
func TestHalfAFile(t *testing.T) {
	e := newEngine(t, engine.Options{})
	whole := wat(t, "hazard")
	for n := range whole {
		m, err := e.Load(t.Context(), whole[:n], engine.Config{})
		var refused *engine.RefusedError
		if err != nil {
			if !errors.As(err, &refused) || refused.Reason == "" {
				t.Errorf("%d bytes: %v", n, err)
			}
			continue
		}
		if r := run(m, "u"); r.End.Cause != abi.Trap {
			t.Errorf("%d of %d bytes were loaded and do not run: %+v", n, len(whole), r.End)
		}
		m.Close()
	}
}

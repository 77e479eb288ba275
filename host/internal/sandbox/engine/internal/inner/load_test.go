package inner_test

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

var (
	//go:embed testdata/guest.wasm
	guest []byte
	//go:embed testdata/sibling.wasm
	sibling []byte
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	if slices.Contains(os.Args, "compiler") {
		if err := engine.ServeCompiler(os.Stdin, os.Stdout); err != nil {
			log.Fatal(err)
		}
		return
	}
	os.Exit(tests.Run())
}

func newEngine(t testing.TB, o engine.Options) *engine.Engine {
	t.Helper()
	o.Logger = slog.New(slog.DiscardHandler)
	e, err := engine.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return e
}

func sized(b string) string { return string(binary.AppendUvarint(nil, uint64(len(b)))) + b }

// carrying returns the guest with inner modules.
func carrying(modules ...[]byte) []byte {
	wasm := slices.Clone(guest)
	for n, m := range modules {
		wasm = append(wasm, "\x00"+sized(sized(rewrite.InnerSection+strconv.Itoa(n))+string(m))...)
	}
	return wasm
}

func started(t testing.TB, cfg engine.Config, modules ...[]byte) *engine.Module {
	t.Helper()
	cfg.Result = 4 * page
	m, err := newEngine(t, engine.Options{}).Load(t.Context(), carrying(modules...), cfg)
	if err == nil {
		err = m.Start(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// The ids of sections.
const types, tables, memories, globals, start, code, data = 1, 4, 5, 6, 8, 10, 11

// with returns an inner module that only traps, with some sections replaced or added.
func with(changed map[byte]string) []byte {
	slots := "\x60" + sized(strings.Repeat("\x7e", rewrite.InnerSlots)) + sized(strings.Repeat("\x7e", rewrite.InnerResults))
	sections := [data + 1]string{types: "\x02" + slots + "\x60\x00\x00", 2: "\x01\x0fguesthand_inner\x04back\x00\x00",
		3: "\x02\x00\x01", memories: "\x01\x00\x00", 7: "\x01\x05enter\x00\x01", code: bodies("")}
	for id, body := range changed {
		sections[id] = body
	}
	wasm := []byte(rewrite.Header)
	for id, body := range sections {
		if body != "" {
			wasm = append(append(wasm, byte(id)), sized(body)...)
		}
	}
	return wasm
}

// bodies returns the code section for with: the export, and a function with the given code.
func bodies(second string) string { return "\x02\x03\x00\x00\x0b" + sized("\x00"+second+"\x0b") }

var malformed = []struct {
	name string
	wasm []byte
	want string
}{
	{"empty", nil, "not a core module"},
	{"a guest", guest, "import only"},
	{"another export", bytes.Replace(sibling, []byte("enter"), []byte("other"), 1), "export only"},
	{"own memory", with(map[byte]string{memories: "\x01\x00\x01"}), "one memory"},
	{"no memory", with(map[byte]string{memories: ""}), "one memory"},
	{"shared memory", with(map[byte]string{memories: "\x01\x03\x00\x01"}), "threads"},
	{"start", with(map[byte]string{start: "\x02"}), "no start function"},
	{"data", with(map[byte]string{data: "\x01\x01\x01x"}), "no state"},
	{"a reference in a global", with(map[byte]string{globals: "\x01\x70\x01\xd0\x70\x0b"}), "no state"},
	{"table.set", with(map[byte]string{tables: "\x01\x70\x00\x01", code: bodies("\x41\x00\xd0\x70\x26\x00")}), "no state"},
	{"two tables", with(map[byte]string{tables: "\x02\x70\x00\x01\x70\x00\x01"}), "one table"},
	{"the host's counter", with(map[byte]string{code: bodies("\x41\x00\x24\x00")}), "global 0 does not exist"},
	{"unknown code", with(map[byte]string{code: bodies("\xff")}), "opcode 0xff"},
	{"wrong types", with(map[byte]string{code: bodies("\x6a")}), "not a valid module"},
}

func wantRefusal(t *testing.T, name string, err error, want string) {
	t.Helper()
	if r, ok := errors.AsType[*engine.RefusedError](err); !ok || !strings.Contains(r.Reason, want) {
		t.Errorf("%s: Load() = %v, want a refusal with %q", name, err, want)
	}
}

func TestRefused(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for _, tc := range malformed {
		_, err := e.Load(t.Context(), carrying(with(nil), tc.wasm), engine.Config{})
		wantRefusal(t, tc.name, err, "inner module 1: ")
		wantRefusal(t, tc.name, err, tc.want)
	}
	_, err := e.Load(t.Context(), carrying(slices.Repeat([][]byte{sibling}, rewrite.MaxInner+1)...), engine.Config{})
	wantRefusal(t, "too many", err, "more than 64")
	_, err = e.Load(t.Context(), with(map[byte]string{7: "\x01\x06_start\x00\x02"}), engine.Config{})
	wantRefusal(t, "a guest with the import", err, "guesthand_inner.back is unknown")
}

func TestTableCountsAsMemory(t *testing.T) {
	m := started(t, engine.Config{Memory: 4 << 20}, with(map[byte]string{tables: "\x01\x70\x00\x80\x80\x40"}))
	if _, r := usual().run(t, m); r.End.Cause != abi.Memory {
		t.Errorf("a table of 8 MiB: %+v, want the cause memory", r.End)
	}
}

// The compiler process tries inner modules too, and they share its time.
func TestCompileTime(t *testing.T) {
	e := newEngine(t, engine.Options{CacheDir: t.TempDir(), Compiler: func() *exec.Cmd { return exec.Command(os.Args[0], "compiler") }})
	bomb := with(map[byte]string{code: bodies(strings.Repeat("\x03\x40", 60_000) + strings.Repeat("\x0b", 60_000))})
	_, err := e.Load(t.Context(), carrying(slices.Repeat([][]byte{bomb}, 50)...), engine.Config{CompileTime: 5 * time.Second})
	wantRefusal(t, "bombs", err, "inner module 0: compiling it takes more than 99ms")
}

// A section is refused, or its code stays in the memory that it is given.
func FuzzSection(f *testing.F) {
	f.Add(sibling)
	for _, tc := range malformed {
		f.Add(tc.wasm)
	}
	e := newEngine(f, engine.Options{})
	f.Fuzz(func(t *testing.T, wasm []byte) {
		m, err := e.Load(t.Context(), carrying(wasm), engine.Config{Timeout: 20 * time.Millisecond, Result: 4 * page})
		if err != nil {
			wantRefusal(t, "section", err, "inner module 0: ")
			return
		}
		defer m.Close()
		_, r := usual().run(t, m)
		notTheHost(t, r)
		for i, b := range r.Output {
			if b != 0 && i >= 1024 && i/page != 1 {
				t.Fatalf("the sibling has written to %d", i)
			}
		}
	})
}

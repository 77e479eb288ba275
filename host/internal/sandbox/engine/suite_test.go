package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// These tests run the core WebAssembly test suite, in the form that is part of wazero's module. Each module is loaded
// in the same way as a handler, and also with plain wazero. Everything that can be observed must be the same.

// suitePages limits the memory of a module. Plain wazero clears the memory that it allocates, which would take
// seconds for 4 GiB.
const suitePages = 1024

type suiteFile struct{ Commands []suiteCommand }

type suiteCommand struct {
	Type, Name, Filename, As string
	ModuleType               string `json:"module_type"`
	Line                     int
	Action                   suiteAction
}

type suiteAction struct {
	Type, Field, Module string
	Args                []suiteValue
}

type suiteValue struct {
	Type  string
	Lane  string `json:"lane_type"`
	Value any    // a decimal number as text; for a vector a list of them
}

func (c suiteCommand) isText() bool {
	return c.ModuleType == "text" || strings.HasSuffix(c.Filename, ".wat")
}

// bits returns the value in the form that wazero uses.
func (v suiteValue) bits(t *testing.T) []uint64 {
	parse := func(v any) uint64 {
		if v == "null" {
			return 0
		}
		n, err := strconv.ParseUint(v.(string), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if v.Type != "v128" {
		return []uint64{parse(v.Value)}
	}
	lanes := v.Value.([]any)
	width := 128 / len(lanes)
	bits := make([]uint64, 2)
	for i, lane := range lanes {
		bits[i*width/64] |= parse(lane) << (i * width % 64)
	}
	return bits
}

func (a suiteAction) arguments(t *testing.T) []uint64 {
	var args []uint64
	for _, v := range a.Args {
		args = append(args, v.bits(t)...)
	}
	return args
}

// suiteFiles returns the suite's directory and files, and the module that the suite's modules import.
func suiteFiles(t *testing.T) (dir string, files []string, spectest []byte) {
	t.Helper()
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/tetratelabs/wazero").Output()
	if err != nil {
		t.Skipf("wazero's module is not found: %v", err)
	}
	root := filepath.Join(strings.TrimSpace(string(out)), "internal/integration_test/spectest")
	dir = filepath.Join(root, "v2/testdata")
	files, err = filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		t.Fatal(err)
	}
	spectest, err = os.ReadFile(filepath.Join(root, "testdata/spectest.wasm"))
	if errors.Is(err, fs.ErrNotExist) || len(files) == 0 {
		t.Skip("wazero's module comes without its tests, as in a vendor directory")
	} else if err != nil {
		t.Fatal(err)
	}
	return dir, files, spectest
}

func readJSON(t *testing.T, path string) (f suiteFile) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &f)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// suiteWorld is a set of instances that can import each other. They belong to engine, or to plain wazero if
// engine is nil.
type suiteWorld struct {
	runtime   wazero.Runtime
	engine    *Engine
	instances map[api.Module]*instance // empty for plain wazero
}

func newSuiteWorld(t *testing.T, spectest []byte, throughEngine bool) *suiteWorld {
	w := &suiteWorld{instances: map[api.Module]*instance{}}
	if throughEngine {
		e, err := New(Options{Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		e.codes.Every = 3 // nearly every function yields
		w.engine, w.runtime = e, e.codes.Metered.Runtime
		t.Cleanup(func() {
			for _, inst := range w.instances {
				inst.Close()
			}
			if err := e.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
	} else {
		w.runtime = wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfig().WithMemoryLimitPages(suitePages))
		t.Cleanup(func() { w.runtime.Close(context.Background()) })
	}
	if _, err := w.runtime.InstantiateWithConfig(t.Context(), spectest, wazero.NewModuleConfig().WithName("spectest")); err != nil {
		t.Fatal(err)
	}
	return w
}

// prepare loads a module like Engine.Load, but without the checks for handlers.
func (w *suiteWorld) prepare(wasm []byte) (*Module, error) {
	core, _, err := rewrite.Strip(wasm)
	if err != nil {
		return nil, err
	}
	l := &check.Module{Core: core}
	if l.Outline, err = rewrite.ReadOutline(core); err != nil {
		return nil, err
	}
	cfg := Config{Memory: suitePages * pageSize}.withDefaults()
	if mem := l.Outline.Memory; mem != nil && mem.Min > cfg.Memory {
		return nil, fmt.Errorf("the module needs %s of memory to start", sizeText(mem.Min))
	}
	c, err := loadCode(context.Background(), w.engine, l, compile.Settings{CallDepth: cfg.CallDepth, Level: rewrite.AnyCode})
	if err != nil {
		return nil, err
	}
	if c.Machine.ClosesOnDone {
		return nil, fmt.Errorf("not metered: %s", c.Note)
	}
	info := ModuleInfo{Dialect: Native}
	for _, ex := range l.Outline.Exports {
		if ex.Kind == rewrite.KindFunction {
			info.Entry = ex.Name // any function, because an instance must have an entry
		}
	}
	m := newModule(w.engine, cfg, newProgram(l, &info, c, nil), info)
	m.program.initializers = nil
	return m, nil
}

// load makes an instance, and registers it under a name for imports.
func (w *suiteWorld) load(wasm []byte, name string) (api.Module, error) {
	if w.engine == nil {
		config := wazero.NewModuleConfig().WithName(name).WithStartFunctions()
		return w.runtime.InstantiateWithConfig(context.Background(), wasm, config)
	}
	m, err := w.prepare(wasm)
	if err != nil {
		return nil, err
	}
	m.program.wazeroConfig = m.program.wazeroConfig.WithName(name)
	var c Call
	c.prepare(m)
	c.run.watchdog.begin(time.Now(), time.Minute)
	inst := newInstance(m)
	if err := inst.initialize(&c); err != nil && err.Error() != "the export  is missing" {
		inst.Close()
		return nil, err
	}
	w.instances[inst.mod] = inst
	return inst.mod, nil
}

// call calls a function. It returns everything that can be observed: the results or the trap, the first
// globals, and the memory.
func (w *suiteWorld) call(mod api.Module, function string, args []uint64, globals int) string {
	f := mod.ExportedFunction(function)
	if f == nil {
		return "no function"
	}
	var c Call
	ctx := context.Background()
	if inst := w.instances[mod]; inst != nil {
		c.prepare(inst.m)
		c.run.watchdog.begin(time.Now(), time.Minute)
		ctx = c.guestContext()
	}
	results, err := f.Call(ctx, slices.Clone(args)...)
	if err != nil {
		for mod := range w.instances { // the error unwound their calls
			if depth, ok := mod.ExportedGlobal(rewrite.CallsName).(api.MutableGlobal); ok {
				depth.Set(0)
			}
		}
	}
	return shown(f, results, err, &c) + state(mod, globals)
}

func shown(f api.Function, results []uint64, err error, c *Call) string {
	if c.run.ending.forced && c.run.ending.forcedEnd.Cause == abi.Limit {
		return "stack overflow"
	}
	if err != nil {
		text, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "wasm error: "), "\n")
		return strings.TrimSuffix(text, " (recovered by wazero)")
	}
	for i, typ := range f.Definition().ResultTypes() {
		if typ == typeFuncref && len(results) == 1 {
			results[i] = min(results[i], 1) // an address, which differs
		}
	}
	return fmt.Sprintf("%x", results)
}

// typeFuncref is a value type for which wazero's api has no name.
const typeFuncref = 0x70

var suiteSeed = maphash.MakeSeed()

// state describes the module's own globals and its memory.
func state(mod api.Module, globals int) string {
	var text strings.Builder
	for i := range globals {
		g := mod.(experimental.InternalModule).Global(i)
		value := g.Get()
		if g.Type() == typeFuncref {
			value = min(value, 1)
		}
		fmt.Fprintf(&text, " %x", value)
	}
	memory := mod.Memory()
	if reflect.ValueOf(memory).IsNil() { // without a memory, wazero returns an interface that holds a nil pointer
		return text.String()
	}
	pages, _ := memory.Grow(0)
	b, _ := memory.Read(0, min(memory.Size(), 1<<20))
	fmt.Fprintf(&text, " %d pages %x", pages, maphash.Bytes(suiteSeed, b))
	return text.String()
}

// TestSuite runs the core WebAssembly tests.
func TestSuite(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	dir, files, spectest := suiteFiles(t)
	for _, path := range files {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".json"), func(t *testing.T) {
			plain, ours := newSuiteWorld(t, spectest, false), newSuiteWorld(t, spectest, true)
			runSuite(t, dir, readJSON(t, path).Commands, plain, ours)
		})
	}
}

// readOwnGlobals are the modules whose constants read a global of their own. That is invalid in WebAssembly 2.0, and valid since 3.0.
var readOwnGlobals = []string{"data.9.wasm", "data.10.wasm", "elem.10.wasm", "elem.11.wasm", "global.18.wasm", "global.19.wasm", "global.20.wasm"}

func runSuite(t *testing.T, dir string, commands []suiteCommand, plain, ours *suiteWorld) {
	type pair [2]api.Module
	var current pair
	named := map[string]pair{}
	for i, c := range commands {
		switch c.Type {
		case "module", "assert_malformed", "assert_invalid", "assert_unlinkable", "assert_uninstantiable":
			if c.isText() {
				continue
			}
			wasm, err := os.ReadFile(filepath.Join(dir, c.Filename))
			if err != nil {
				t.Fatal(err)
			}
			name := registeredAs(commands[i:])
			want, wantErr := plain.load(wasm, name)
			got, err := ours.load(wasm, name)
			if (err == nil) != (wantErr == nil || slices.Contains(readOwnGlobals, c.Filename)) {
				t.Errorf("line %d: %s %s: %v, plain wazero: %v", c.Line, c.Type, c.Filename, err, wantErr)
			}
			if c.Type == "module" {
				current = pair{want, got}
			}
			if c.Type == "module" && c.Name != "" {
				named[c.Name] = current
			}
		case "action", "assert_return", "assert_trap", "assert_exhaustion":
			mods := current
			if c.Action.Module != "" {
				mods = named[c.Action.Module]
			}
			if c.Action.Type != "invoke" || mods[0] == nil || mods[1] == nil {
				continue
			}
			globals := mods[0].(experimental.InternalModule).NumGlobal()
			args := c.Action.arguments(t)
			want, got := plain.call(mods[0], c.Action.Field, args, globals), ours.call(mods[1], c.Action.Field, args, globals)
			if got != want {
				t.Errorf("line %d: %s(%x): %s, plain wazero: %s", c.Line, c.Action.Field, args, got, want)
			}
		}
	}
}

// registeredAs returns the name under which later modules import the module of the first command.
func registeredAs(commands []suiteCommand) string {
	for _, c := range commands[1:] {
		switch {
		case c.Type == "register" && (c.Name == "" || c.Name == commands[0].Name):
			return c.As
		case c.Type == "module" && commands[0].Name == "":
			return ""
		}
	}
	return ""
}

// TestSuiteRestored runs calls of the suite as messages that share an instance. Each call must have the same
// result as on a new instance of plain wazero.
func TestSuiteRestored(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	dir, files, spectest := suiteFiles(t)
	for _, path := range files {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".json"), func(t *testing.T) {
			plain, ours := newSuiteWorld(t, spectest, false), newSuiteWorld(t, spectest, true)
			commands := readJSON(t, path).Commands
			for i, c := range commands {
				if c.Type == "module" && !c.isText() {
					compareRestored(t, filepath.Join(dir, c.Filename), callsOf(commands[i:]), plain, ours)
				}
			}
		})
	}
}

// callsOf returns the calls of the module that the first command makes.
func callsOf(commands []suiteCommand) (calls []suiteAction) {
	for _, c := range commands[1:] {
		switch {
		case c.Type == "module":
			return calls
		case c.Action.Type == "invoke" && c.Action.Module == "" && c.Type != "assert_exhaustion":
			calls = append(calls, c.Action)
		}
	}
	return calls
}

func compareRestored(t *testing.T, path string, calls []suiteAction, plain, ours *suiteWorld) {
	const maximum = 20 // calls of one module
	if len(calls) == 0 {
		return
	}
	wasm, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	m, err := ours.prepare(wasm)
	if err != nil {
		t.Fatalf("load %s: %v", path, err)
	}
	defer m.Close()
	needsOthers := slices.ContainsFunc(m.program.outline.Imports, func(im rewrite.Import) bool {
		return im.Module != "spectest" || im.Kind != rewrite.KindFunction
	})
	if needsOthers || m.Start(t.Context()) != nil {
		return
	}
	hasMemory := m.program.outline.Memory != nil && m.program.outline.Memory.Min > 0
	if m.program.code.NoImage == "" && hasMemory && runtime.GOOS == "linux" && m.images.current() == nil {
		t.Errorf("%s: no memory image: %s", filepath.Base(path), m.Info().NoImage)
	}
	compiled, err := plain.runtime.CompileModule(t.Context(), wasm)
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	random.Shuffle(len(calls), func(i, j int) { calls[i], calls[j] = calls[j], calls[i] })
	for _, call := range calls[:min(maximum, len(calls))] {
		config := wazero.NewModuleConfig().WithName("").WithStartFunctions()
		mod, err := plain.runtime.InstantiateModule(t.Context(), compiled, config)
		if err != nil {
			t.Fatal(err)
		}
		args, globals := call.arguments(t), mod.(experimental.InternalModule).NumGlobal()
		want := plain.call(mod, call.Field, args, globals)
		mod.Close(t.Context())
		for range 1 + random.IntN(3) {
			before := calls[random.IntN(len(calls))]
			ours.message(t, m, before.Field, before.arguments(t), 0)
		}
		if got := ours.message(t, m, call.Field, args, globals); got != want {
			t.Errorf("%s: %s(%x): %s, on a new instance: %s", filepath.Base(path), call.Field, args, got, want)
		}
	}
}

// message does the same as Module.Run, but with any function.
func (w *suiteWorld) message(t *testing.T, m *Module, function string, args []uint64, globals int) string {
	var c Call
	c.prepare(m)
	c.run.watchdog.begin(time.Now(), time.Minute)
	inst, _ := m.pool.enter()
	if inst == nil {
		var end abi.End
		if inst, end = m.supply.reserveAndCreate(&c); inst == nil {
			t.Fatal(end.Text)
		}
	}
	c.run.starting = false
	inst.runs++
	f := inst.mod.ExportedFunction(function)
	results, err := f.Call(c.guestContext(), slices.Clone(args)...)
	text := shown(f, results, err, &c) + state(inst.mod, globals)
	c.finish()
	m.pool.leave(inst, err == nil && inst.mayServeAgain(&abi.End{Cause: abi.Returned}))
	return text
}

package rewrite_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/maphash"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

var (
	compileAll = flag.Bool("compile-all", false, "compile large guests too, instead of interpreting them")
	generated  = flag.Int("generated", 60, "number of generated modules")
)

// interpretFrom is the size, in bytes, from which guests are interpreted. The results are the same, and
// compiling each of them four times would take most of a minute.
const interpretFrom = 48 << 10

var hashSeed = maphash.MakeSeed()

// errLong ends calls that would take long, or that would never end without counters.
var errLong = errors.New("runs long")

// longRun is the number of yields after which a call is ended and left out.
const longRun = 500

// world is what one instance sees of its host. Each instance has its own, and they all begin the same.
type world struct {
	payload []byte
	stdin   bytes.Reader
	trace   []string
	yields  int
}

type worldKey struct{}

// constant is a source of random numbers that always returns the same bytes.
type constant struct{}

func (constant) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(7 * i)
	}
	return len(b), nil
}

// stub answers every import that does not belong to WASI.
func stub(def api.FunctionDefinition) api.GoModuleFunction {
	_, name, _ := def.Import()
	return api.GoModuleFunc(func(ctx context.Context, m api.Module, stack []uint64) {
		w := ctx.Value(worldKey{}).(*world)
		for i, t := range def.ParamTypes() {
			if t == api.ValueTypeI32 {
				stack[i] = uint64(uint32(stack[i])) // the upper half is undefined
			}
		}
		if len(w.trace) < 1000 {
			w.trace = append(w.trace, fmt.Sprint(name, stack[:len(def.ParamTypes())]))
		}
		switch {
		case len(def.ResultTypes()) == 0:
		case name == "payload_size" && len(def.ParamTypes()) == 0:
			stack[0] = uint64(len(w.payload))
		case name == "payload_read" && len(def.ParamTypes()) == 3:
			rest := w.payload[min(int(uint32(stack[2])), len(w.payload)):]
			rest = rest[:min(len(rest), int(uint32(stack[1])))]
			m.Memory().Write(uint32(stack[0]), rest)
			stack[0] = uint64(len(rest))
		case strings.HasSuffix(name, "_write"):
			stack[0] = 0
		case def.ResultTypes()[0] == api.ValueTypeI32:
			stack[0] = 0xffffffff
		default:
			stack[0] = 1000
		}
	})
}

// lab runs the variants of one guest and compares them.
type lab struct {
	t     *testing.T
	rt    wazero.Runtime
	core  []byte
	facts facts
}

// newLab returns nil if the guest needs an import that the lab does not have.
func newLab(t *testing.T, core []byte) *lab {
	t.Helper()
	config := wazero.NewRuntimeConfig()
	if len(core) >= interpretFrom && !*compileAll {
		config = wazero.NewRuntimeConfigInterpreter()
	}
	config = config.WithMemoryLimitPages(512)
	l := &lab{t: t, rt: wazero.NewRuntimeWithConfig(t.Context(), config), core: core, facts: inspect(t, core)}
	t.Cleanup(func() { l.rt.Close(context.WithoutCancel(t.Context())) })
	stubs := map[string]wazero.HostModuleBuilder{}
	builder := func(module string) wazero.HostModuleBuilder {
		if stubs[module] == nil {
			stubs[module] = l.rt.NewHostModuleBuilder(module)
			if module == wasi_snapshot_preview1.ModuleName {
				wasi_snapshot_preview1.NewFunctionExporter().ExportFunctions(stubs[module])
			}
		}
		return stubs[module]
	}
	for _, imp := range l.facts.Imports {
		switch {
		case imp.Module == "env" && imp.Kind == rewrite.KindGlobal:
		case imp.Kind != rewrite.KindFunction:
			return nil
		}
	}
	compiled, err := l.rt.CompileModule(t.Context(), core)
	if err != nil {
		return nil
	}
	for _, def := range compiled.ImportedFunctions() {
		module, name, _ := def.Import()
		if b := builder(module); module != wasi_snapshot_preview1.ModuleName {
			b.NewFunctionBuilder().WithGoModuleFunction(stub(def), def.ParamTypes(), def.ResultTypes()).Export(name)
		}
	}
	builder(rewrite.YieldModule).
		NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(labYield), nil, nil).Export(rewrite.YieldName).
		NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(
		func(context.Context, api.Module, []uint64) { panic(errDepth) }), nil, nil).Export(rewrite.DepthName)
	for _, imp := range l.facts.Imports {
		if imp.Module == "env" && imp.Kind == rewrite.KindGlobal {
			delete(stubs, "env")
			if _, err := l.rt.InstantiateWithConfig(t.Context(), envModule, wazero.NewModuleConfig().WithName("env")); err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	for _, b := range stubs {
		if _, err := b.Instantiate(t.Context()); err != nil {
			return nil // the guest imports, for example, a function that WASI does not have
		}
	}
	return l
}

func labYield(ctx context.Context, _ api.Module, _ []uint64) {
	w := ctx.Value(worldKey{}).(*world)
	if w.yields++; w.yields > longRun {
		panic(errLong)
	}
}

// instance is one instance of a variant, in its own world.
type instance struct {
	l   *lab
	ctx context.Context
	w   *world
	m   api.Module
}

// instantiate makes an instance. Of the guest's code it runs only the start section.
func (l *lab) instantiate(wasm, image []byte) (*instance, error) {
	w := &world{}
	ctx := context.WithValue(l.t.Context(), worldKey{}, w)
	if image != nil {
		ctx = experimental.WithMemoryAllocator(ctx, &imageMemory{image: image})
	}
	// Clock and random numbers are constant, because a restored instance must see the same values again.
	config := wazero.NewModuleConfig().WithName("").WithStartFunctions().WithStdin(&w.stdin).
		WithRandSource(constant{}).
		WithWalltime(func() (int64, int32) { return 1e9, 0 }, sys.ClockResolution(1)).
		WithNanotime(func() int64 { return 1e6 }, sys.ClockResolution(1))
	m, err := l.rt.InstantiateWithConfig(ctx, wasm, config)
	return &instance{l, ctx, w, m}, err
}

func (in *instance) call(export string, args ...uint64) ([]uint64, error) {
	in.w.yields = 0
	return in.m.ExportedFunction(export).Call(in.ctx, args...)
}

// initialize calls _initialize if the guest exports it.
func (in *instance) initialize() error {
	if f := in.m.ExportedFunction("_initialize"); f != nil && len(f.Definition().ParamTypes()) == 0 {
		_, err := in.call("_initialize")
		return err
	}
	return nil
}

// step is one call in a script.
type step struct {
	export  string
	args    []uint64
	payload string
}

// observe makes a call. It returns a description of everything that can be seen afterwards.
func (in *instance) observe(s step) (string, error) {
	in.w.payload = []byte(s.payload)
	in.w.stdin.Reset(in.w.payload)
	in.w.trace = nil
	res, err := in.call(s.export, slices.Clone(s.args)...)
	return fmt.Sprintf("%x, %s, %s, %x", res, firstLine(err), in.state(), in.w.trace), err
}

// state describes the memory and the original module's globals.
func (in *instance) state() string {
	var b strings.Builder
	inner := in.m.(experimental.InternalModule)
	for i := range in.l.globals() {
		g := inner.Global(i)
		if g.Type() == api.ValueTypeExternref || g.Type() == 0x70 {
			continue // an address, which differs between instances
		}
		fmt.Fprintf(&b, "%x ", g.Get())
	}
	if mem := in.m.Memory(); in.l.facts.Memory != nil {
		all, _ := mem.Read(0, mem.Size())
		fmt.Fprintf(&b, "memory %d %x", mem.Size(), maphash.Bytes(hashSeed, all))
	}
	return b.String()
}

// globals is the number of globals up to the last mutable one.
func (l *lab) globals() int {
	n := 0
	for _, g := range l.facts.Globals {
		n = max(n, int(g.Index)+1)
	}
	return n
}

func (in *instance) closed() bool { return in.m.IsClosed() }

var payloads = []string{"", "echo\nhello\nworld", "sum\n12345", "fail\nretry-after\n30000\nbusy", "state"}

// script lists the calls to make: every exported function, with several arguments and payloads.
func (l *lab) script(m api.Module) []step {
	values := []uint64{0, 1, 7, 100, 0x12345, 0xffffffff, 1 << 40}
	rounds := len(payloads)
	if len(l.core) > 1<<20 {
		rounds = 2
	}
	var steps []step
	defs := m.ExportedFunctionDefinitions()
	for _, name := range slices.Sorted(maps.Keys(defs)) {
		def := defs[name]
		if name == "_initialize" || strings.HasPrefix(name, rewrite.ReservedPrefix) ||
			!callable(def.ParamTypes()) || !callable(def.ResultTypes()) {
			continue
		}
		for i := range rounds {
			args := make([]uint64, len(def.ParamTypes()))
			for j := range args {
				args[j] = values[(i+3*j)%len(values)]
				if t := def.ParamTypes()[j]; t == api.ValueTypeI32 || t == api.ValueTypeF32 {
					args[j] = uint64(uint32(args[j]))
				}
			}
			steps = append(steps, step{name, args, payloads[i]})
		}
	}
	return steps
}

func callable(types []api.ValueType) bool {
	return !slices.ContainsFunc(types, func(t api.ValueType) bool {
		return t < api.ValueTypeF64 || t > api.ValueTypeI32
	})
}

// differ runs one guest in all its forms: unchanged, metered, detached, made from the state of another
// instance, and restored. It fails unless they all show the same. It returns the number of compared calls,
// including the instantiation.
func differ(t *testing.T, core []byte, every int32) int {
	l := newLab(t, core)
	if l == nil {
		return 0
	}
	o := rewrite.Options{Every: every, MaxDepth: 500, ExportGlobals: true, LazyTable: 1}
	metered := meter(t, core, o)
	start := func(wasm []byte) (*instance, error) {
		in, err := l.instantiate(wasm, nil)
		if err == nil {
			err = in.initialize()
		}
		return in, err
	}
	first, err := start(metered)
	if err != nil {
		if !errors.Is(err, errLong) && !errors.Is(err, errDepth) {
			if _, plainErr := start(core); cause(plainErr) != cause(err) {
				t.Fatalf("metered module does not start: %v; plain module: %v", err, plainErr)
			}
		}
		return 1
	}
	begun := first.state()
	variants := map[string]*instance{"metered": first}
	if variants["plain"], err = start(core); err != nil {
		t.Fatal(err)
	}
	var s state
	var image []byte
	if len(l.facts.NoRestore) == 0 {
		s, image = stateOf(l.facts, first.m)
	}
	altered := false
	if g := first.m.ExportedGlobal(rewrite.AlteredName); g != nil {
		altered = g.Get() != 0
	} else if l.facts.Alters {
		t.Error("the global for alterations is not exported")
	}
	if len(l.facts.NoDetach) == 0 {
		detached := o
		detached.Detach = true
		wasm := meter(t, core, detached)
		variants["detached"] = l.detached(wasm)
		if !altered {
			variants["later"] = l.later(wasm, s, image)
		}
	}
	for name, in := range variants {
		if got := in.state(); got != begun {
			t.Fatalf("%s starts with %s, want %s", name, got, begun)
		}
	}
	script, want := l.record(metered, l.script(first.m))
	for name, in := range variants {
		l.replay(name, in, script, want)
	}
	l.again(first, script, want, s, image)
	return 1 + len(script)
}

// cause returns the error's text without the index of the start function, which Meter changes.
func cause(err error) string {
	line := firstLine(err)
	return line[strings.Index(line, "failed")+1:]
}

func (l *lab) detached(wasm []byte) *instance {
	in, err := l.instantiate(wasm, append(dataImage(l.facts), 0)) // not nil
	if err == nil && l.facts.Start {
		_, err = in.call(rewrite.StartName)
	}
	if err == nil {
		err = in.initialize()
	}
	if err != nil {
		l.t.Fatalf("detached: %v", err)
	}
	return in
}

// later makes a detached instance that continues from the state of another one.
func (l *lab) later(wasm []byte, s state, image []byte) *instance {
	in, err := l.instantiate(wasm, append(image, 0))
	if err != nil {
		l.t.Fatalf("detached: %v", err)
	}
	if l.facts.Memory != nil {
		in.m.Memory().Grow(s.pages - uint32(l.facts.Memory.Min>>16))
	}
	restore(l.t, l.facts, in.m, s, image)
	return in
}

// record removes the calls that take long from the script, and returns what the others show.
func (l *lab) record(metered []byte, script []step) (kept []step, want []string) {
	for {
		in, err := l.instantiate(metered, nil)
		if err == nil {
			err = in.initialize()
		}
		if err != nil {
			l.t.Fatal(err)
		}
		want = want[:0]
		long := -1
		for i, s := range script {
			got, err := in.observe(s)
			if err != nil && (errors.Is(err, errLong) || errors.Is(err, errDepth) || strings.Contains(err.Error(), "stack overflow")) {
				long = i
				break
			}
			want = append(want, got)
			if in.closed() {
				return script[:i+1], want
			}
		}
		if long < 0 {
			return script, want
		}
		left := slices.Clone(script[:long])
		for _, s := range script[long+1:] {
			if s.export != script[long].export {
				left = append(left, s)
			}
		}
		script = left
	}
}

func (l *lab) replay(name string, in *instance, script []step, want []string) {
	l.t.Helper()
	for i, s := range script {
		if got, _ := in.observe(s); got != want[i] {
			l.t.Fatalf("%s: %s%x %q shows\n%s, metered shows\n%s", name, s.export, s.args, s.payload, got, want[i])
		}
	}
}

// again restores the instance, if that is possible, and runs the script once more.
func (l *lab) again(in *instance, script []step, want []string, s state, image []byte) {
	l.t.Helper()
	if in.closed() || len(l.facts.NoRestore) > 0 {
		return
	}
	if l.facts.Memory != nil && in.m.Memory().Size()>>16 != s.pages {
		return
	}
	if g := in.m.ExportedGlobal(rewrite.AlteredName); g != nil && g.Get() != 0 {
		return
	}
	restore(l.t, l.facts, in.m, s, image)
	l.replay("restored", in, script, want)
}

// tree returns every guest of this repository, by path.
func tree(t testing.TB) map[string][]byte {
	t.Helper()
	root := filepath.Join("..", "..", "..", "..", "..")
	guests := map[string][]byte{}
	for _, dir := range []string{"abi", "cmd", "host", "plugins/examples"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".wasm" {
				return err
			}
			b, err := os.ReadFile(path)
			// The tests of flattening cover what cannot run without it.
			if !rewrite.NeedsFlattening(b) && filepath.Base(path) != "adapter.wasm" && filepath.Base(filepath.Dir(path)) != "flatten" {
				guests[path] = b
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(guests) < 50 {
		t.Fatalf("only %d guests", len(guests))
	}
	return guests
}

func TestTreeKeepsResults(t *testing.T) {
	for path, wasm := range tree(t) {
		t.Run(strings.TrimLeft(path, "./"), func(t *testing.T) {
			core, _, err := rewrite.Strip(wasm)
			if err == nil {
				_, err = rewrite.Read(core)
			}
			if err != nil {
				if !strings.Contains(path, "refused") {
					t.Fatal(err)
				}
				return
			}
			// imports.wasm needs a script's memory and table, so it cannot run alone.
			if n := differ(t, core, 1000); n == 0 && !strings.Contains(path, "refused") && filepath.Base(path) != "imports.wasm" {
				t.Error("nothing compared")
			}
		})
	}
}

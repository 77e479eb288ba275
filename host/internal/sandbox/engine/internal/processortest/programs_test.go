package processortest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const (
	soakEnv = "GUESTHAND_PROGRAMS_FOR" // for how long TestNewPrograms tries seeds
	seedEnv = "GUESTHAND_TEST_SEED"    // its first seed
	// batch is the number of seeds that share an engine, and a line of the log. Wrong machine code can end the process, and that
	// line then tells where to look.
	batch = 200
)

func TestGeneratedPrograms(t *testing.T) {
	count := uint64(200)
	if testing.Short() { // also under the emulator
		count = 24
	}
	// On arm64, the first of these programs counts the bits of a negative byte. The second takes a bitmask while no register is free.
	comparePrograms(t, append(seedsFrom(0, count), 1799567926119741, 1799567926119871))
}

func seedsFrom(first, count uint64) (seeds []uint64) {
	for n := range count {
		seeds = append(seeds, first+n)
	}
	return seeds
}

func TestNewPrograms(t *testing.T) {
	if os.Getenv(soakEnv) == "" {
		t.Skip("make soak-programs runs it")
	}
	end := time.Now().Add(must(time.ParseDuration(os.Getenv(soakEnv))))
	first := must(strconv.ParseUint(cmp.Or(os.Getenv(seedEnv), fmt.Sprint(time.Now().UnixMicro())), 10, 64))
	seed := first
	for ; seed == first || time.Now().Before(end); seed += batch {
		t.Run(fmt.Sprint("from ", seed), func(t *testing.T) { comparePrograms(t, seedsFrom(seed, batch)) })
	}
	t.Logf("compared %d programs on %s", seed-first, runtime.GOARCH)
}

func TestNewProgramsOnArm64(t *testing.T) {
	if os.Getenv(soakEnv) == "" {
		t.Skip("make soak-programs runs it")
	}
	line := append(onArm64(t, "test", "-c", "-vet=off", "."), "-test.v", "-test.run=^TestNewPrograms$")
	c := exec.CommandContext(t.Context(), line[0], line[1:]...)
	c.Stdout, c.Stderr = t.Output(), t.Output()
	if err := c.Run(); err != nil {
		t.Errorf("under the emulator: %v", err)
	}
}

// comparePrograms gives each seed's program to wazero's interpreter, and then to the compiler, on one of the ways that lead there.
func comparePrograms(t *testing.T, seeds []uint64) {
	interpreter := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	defer interpreter.Close(t.Context())
	e := must(engine.New(engine.Options{}))
	defer e.Close(t.Context())
	all := instructions(t, interpreter)
	for _, seed := range seeds {
		expecting := newProgram(seed, all).encode()
		want, err := callOnce(t, interpreter, expecting(0), "digest")
		if err != nil {
			t.Fatalf("seed %d, in the interpreter: %v", seed, err)
		}
		wasm := expecting(want)
		switch seed % 4 {
		case 0:
			err = runInEngine(t, e, wasm, false)
		case 1:
			err = runInEngine(t, e, wasm, true)
		case 2:
			err = runInEngine(t, e, asComponent(wasm), false)
		case 3:
			err = runWithManyYields(t, wasm)
		}
		if err != nil {
			t.Errorf("on %s, a result differs from the interpreter's: %v\nrepeat it: %s=%d make soak-programs T=1s",
				runtime.GOARCH, err, seedEnv, seed)
		}
	}
}

func callOnce(t *testing.T, r wazero.Runtime, wasm []byte, export string) (uint64, error) {
	m, err := r.Instantiate(t.Context(), wasm)
	if err != nil {
		return 0, err
	}
	defer m.Close(t.Context())
	results, err := m.ExportedFunction(export).Call(t.Context())
	if err != nil {
		return 0, err
	}
	return results[0], nil
}

// runWithManyYields calls the host at nearly every charge, where the registers must survive. In the engine, few programs
// run long enough to yield.
func runWithManyYields(t *testing.T, wasm []byte) error {
	r := wazero.NewRuntime(t.Context())
	defer r.Close(t.Context())
	host := r.NewHostModuleBuilder(rewrite.YieldModule)
	must(host.NewFunctionBuilder().WithFunc(func() {}).Export(rewrite.YieldName).Instantiate(t.Context()))
	_, err := callOnce(t, r, must(must(rewrite.Read(wasm)).Meter(rewrite.Options{Every: 3})), "run")
	return err
}

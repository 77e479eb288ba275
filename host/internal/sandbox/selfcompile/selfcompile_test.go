package selfcompile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	if clearedEnvironment { // a compiler process has reached main, and running the tests there would start more processes
		os.Exit(4)
	}
	os.Exit(tests.Run())
}

// earlierInit names what another package's initialization does in a compiler process.
const earlierInit = "GUESTHAND_TEST_EARLIER_INIT"

// clearedEnvironment is true in a compiler process whose earlier initialization has cleared the environment.
var clearedEnvironment bool

// Variables are initialized before the init function runs, so this one stands for another package.
var _ = func() bool {
	switch os.Getenv(earlierInit) {
	case "print":
		fmt.Println("a library says hello")
	case "fail":
		os.Exit(3)
	case "exit":
		os.Exit(0)
	case "clear the environment":
		os.Clearenv()
		clearedEnvironment = true
	case "rename the process":
		os.Args[0] = "another name"
	}
	return true
}()

// module returns a handler whose code is that many nested loops.
func module(loops int) []byte {
	sized := func(b []byte) []byte { return append(binary.AppendUvarint(nil, uint64(len(b))), b...) }
	body := slices.Concat([]byte{0}, bytes.Repeat([]byte{0x03, 0x40}, loops), bytes.Repeat([]byte{0x0b}, loops), []byte{0x42, 0, 0x0b})
	return slices.Concat([]byte("\x00asm\x01\x00\x00\x00"+"\x01\x05\x01\x60\x00\x01\x7e"+"\x03\x02\x01\x00"+"\x05\x03\x01\x00\x01"+
		"\x07\x13\x02\x06memory\x02\x00\x06handle\x00\x00"+"\x0a"), sized(append([]byte{1}, sized(body)...)))
}

// load loads a module in an engine that uses Command, and returns the engine's log.
func load(t *testing.T, wasm []byte, cfg engine.Config) (string, error) {
	t.Helper()
	probed.Store(false)
	var log bytes.Buffer
	e, err := engine.New(engine.Options{CacheDir: t.TempDir(), Compiler: Command, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	_, loadErr := e.Load(t.Context(), wasm, cfg)
	if err := e.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	return log.String(), loadErr
}

func TestLimitsHold(t *testing.T) {
	_, err := load(t, module(20000), engine.Config{CompileTime: time.Millisecond, NoOptimize: true})
	if got := engine.CauseOf(err); got != startfail.CompileTime {
		t.Errorf("Load() of a slow module = %v with cause %d, want a refusal for compile_time", err, got)
	}
}

func TestEarlierInitFunctions(t *testing.T) {
	for does, wantWarning := range map[string]string{
		"": "", "print": "", "clear the environment": "", "rename the process": "", "fail": "exit status 3", "exit": "it ended early",
	} {
		t.Setenv(earlierInit, does)
		log, err := load(t, module(1), engine.Config{})
		if err != nil {
			t.Errorf("an earlier init does %q: Load() = %v, want nil", does, err)
		}
		fellBack := strings.Contains(log, "without limits")
		if fellBack != (wantWarning != "") || !strings.Contains(log, wantWarning) {
			t.Errorf("an earlier init does %q: the log is %q, want the warning %q", does, log, wantWarning)
		}
		if probed.Load() == fellBack {
			t.Errorf("an earlier init does %q: probed = %t, want %t", does, fellBack, !fellBack)
		}
	}
}

func TestPluginStartsNoProcess(t *testing.T) {
	if onlyRuntimeCallers() {
		t.Error("onlyRuntimeCallers() = true in a test function, want false")
	}
	inPlugin = true
	defer func() { inPlugin = false }()
	if err := Command().Start(); err == nil || !strings.Contains(err.Error(), "not part of a Go executable") {
		t.Errorf("Start() = %v, want an error that the host is not part of a Go executable", err)
	}
}

func TestIsExecutable(t *testing.T) {
	for mode, want := range map[string]bool{"exe": true, "pie": true, "c-shared": false, "c-archive": false, "plugin": false} {
		info := &debug.BuildInfo{Settings: []debug.BuildSetting{{Key: "other", Value: "exe"}, {Key: "-buildmode", Value: mode}}}
		if got := isExecutable(info); got != want {
			t.Errorf("isExecutable(-buildmode=%s) = %t, want %t", mode, got, want)
		}
	}
}

// A program's own tests may run a host with a simulated clock, which cannot wait for a process.
func TestNoProcessWithASimulatedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := Command().Err; !strings.Contains(fmt.Sprint(err), "simulated clock") {
			t.Errorf("Command() in a bubble has the error %v, want one about the clock", err)
		}
	})
	if err := Command().Err; err != nil {
		t.Errorf("Command() outside a bubble has the error %v, want none", err)
	}
}

package engine

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// LimitsFor returns a line for the handler's section of the configuration, for each limit that is too low for a module or
// leaves it little room. It compiles nothing. start is nil if the module has not started.
func LimitsFor(wasm []byte, cfg Config, start *StartInfo) (lines []string) {
	cfg = cfg.withDefaults()
	size := func(key string, n, step uint64) {
		lines = append(lines, fmt.Sprintf("%s = %q", key, strings.ReplaceAll(sizeText(roundUp(n, step)), " ", "")))
	}
	duration := func(key string, d time.Duration) {
		lines = append(lines, fmt.Sprintf(`%s = "%ds"`, key, roundUp(d, 10*time.Second)/time.Second))
	}
	if start == nil {
		start = &StartInfo{}
		if l, err := check.Split(wasm); err == nil && l.Read() == nil && l.Outline.Memory != nil {
			start.Memory = l.Outline.Memory.Min * 5 / 4 // a start usually grows the initial memory
		}
	}
	if start.Memory > cfg.Memory*3/4 {
		size("memory", min(start.Memory*3/2, 1<<32), 64<<20)
	}
	if start.Took > cfg.StartTimeout/2 {
		duration("start_timeout", 3*start.Took)
	}
	memory, cpu := compile.Enough(rewrite.SizesOf(wasm))
	memory = max(memory, 8*uint64(len(wasm))) // the plug-in directory refuses a file over an eighth of compile_memory
	if memory > cfg.CompileMemory {
		size("compile_memory", memory, 512<<20)
	}
	if cpu > cfg.CompileTime {
		duration("compile_time", cpu)
	}
	return lines
}

func roundUp[T uint64 | time.Duration](n, step T) T { return (n + step - 1) / step * step }

// withLimits adds all the limits that a module needs to a refusal, so that the operator need not find them one at a time.
func withLimits(err error, wasm []byte, cfg Config) error {
	if r, ok := errors.AsType[*RefusedError](err); ok {
		if lines := LimitsFor(wasm, cfg, nil); len(lines) > 0 {
			r.Reason += " (it needs " + strings.Join(lines, ", ") + ")"
		}
	}
	return err
}

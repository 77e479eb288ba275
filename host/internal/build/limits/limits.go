// Package limits finds the limits that a module needs, for `build` and `check`.
package limits

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/engine"
)

// Starter starts a module once.
type Starter func(engine.Config) (*engine.StartInfo, error)

// startOverLimit matches how the host and the interpreters say that a start has reached a limit.
var startOverLimit = regexp.MustCompile(`\((memory|start_timeout)\)|MemoryError|out of memory`)

// Measure starts a module again with higher limits, if it has failed at one. It returns nil if that does not help.
func Measure(cfg engine.Config, failure string, start Starter) *engine.StartInfo {
	if !startOverLimit.MatchString(failure) {
		return nil
	}
	cfg.Memory = max(4*cfg.Memory, 1<<30)
	cfg.StartTimeout = 2*cfg.StartTimeout + 30*time.Second
	info, err := start(cfg)
	if err != nil {
		return nil // the first failure stands
	}
	return info
}

// Section returns a handler's section of the configuration with the limits to raise, or "" if there are none.
func Section(wasm []byte, cfg engine.Config, start *engine.StartInfo) string {
	lines := engine.LimitsFor(wasm, cfg, start)
	if len(lines) == 0 {
		return ""
	}
	return "[" + Table(cfg.Job) + "]\n" + strings.Join(lines, "\n")
}

// Table returns the name of a handler's table in the configuration.
func Table(job string) string {
	if !bareKey.MatchString(job) {
		job = strconv.Quote(job)
	}
	return "handlers." + job
}

var bareKey = regexp.MustCompile(`^[\w-]+$`)

// Heading comes before a Section.
const Heading = "the module needs these limits in the configuration:\n"

// Start loads a module and starts it once.
func Start(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config) (*engine.StartInfo, error) {
	m, err := e.Load(ctx, wasm, cfg)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	err = m.Start(ctx)
	return m.Info().Start, err
}

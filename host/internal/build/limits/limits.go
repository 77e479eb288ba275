// Package limits finds out which limits a module needs in the configuration. The commands `build` and `check` use it.
package limits

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Starter starts a module once with the given settings.
type Starter func(engine.Config) (*engine.StartInfo, error)

// Reached reports whether a start has failed because it has reached the handler's memory limit or its start_timeout.
func Reached(failure error) bool {
	cause := engine.CauseOf(failure)
	return cause == startfail.Memory || cause == startfail.Timeout
}

// Measure finds out what a start needs if the start has failed at a limit of cfg: it starts the module again with higher
// limits. It returns nil if failure has another cause, or if the higher limits do not help.
func Measure(cfg engine.Config, failure error, start Starter) *engine.StartInfo {
	if !Reached(failure) {
		return nil
	}
	cfg.Memory = max(4*cfg.Memory, 1<<30)
	cfg.StartTimeout = 2*cfg.StartTimeout + 30*time.Second
	info, err := start(cfg)
	if err != nil {
		return nil // the caller reports the first failure
	}
	return info
}

// Section returns a handler's TOML table with the limits that the module needs raised, or "" if the limits in cfg are
// enough.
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

var bareKey = lazy.Regexp(`^[\w-]+$`)

// Heading is the line that introduces a Section to the user.
const Heading = "the module needs these limits in the configuration:\n"

// Start loads a module, starts it once, and returns the time and the memory that the start took.
func Start(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config) (*engine.StartInfo, error) {
	info, _, err := StartAndAsk(ctx, e, wasm, cfg)
	return info, err
}

// StartAndAsk is Start that also returns what the program has declared.
func StartAndAsk(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config) (*engine.StartInfo, declared.Program, error) {
	m, err := e.Load(ctx, wasm, cfg)
	if err != nil {
		return nil, nil, err
	}
	defer m.Close()
	err = m.Start(ctx)
	return m.Info().Start, m.Program(), err
}

package build

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/build/limits"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// trial starts a linked module, and decides whether a failed start fails the build. A handler's settings often exist only
// where the host runs. So a start that merely lacks its settings leads to a warning, not to an error.
type trial struct {
	Request
	builder Builder
	module  Module
	// start loads a module and runs its top level once. Tests replace it.
	start func(ctx context.Context, wasm []byte, cfg engine.Config) (*engine.StartInfo, error)
	// program is what the module has declared in a complete start.
	program declared.Program
}

// trialOutcome is what a trial has found. After an error, only its field measured is valid.
type trialOutcome struct {
	measured  *engine.StartInfo // the time and memory of a complete start, or nil if no such start has succeeded
	obstacles []report.Obstacle
}

func newTrial(r Request, l linked) *trial {
	t := &trial{Request: r, builder: l.builder, module: l.module}
	t.start = func(ctx context.Context, wasm []byte, cfg engine.Config) (*engine.StartInfo, error) {
		info, program, err := limits.StartAndAsk(ctx, r.Engine, wasm, withDatabase(cfg))
		if err == nil {
			t.program = program
		}
		return info, err
	}
	return t
}

// canStart reports whether the build may run the module's top level. A worker instance connects to its servers while it
// starts, and a build has no servers.
func (t *trial) canStart() bool {
	return !t.SkipStart && t.Config.Instances != engine.Worker && !t.module.NeedsWorker
}

func (t *trial) hasSettings() bool { return len(t.Config.Values)+len(t.Config.Secrets) > 0 }

func (t *trial) run(ctx context.Context) (trialOutcome, error) {
	if !t.canStart() {
		return trialOutcome{}, nil
	}
	t.Progress.Step("starting the module")
	if t.module.IsApplication && !t.hasSettings() {
		return t.startNewApplication(ctx)
	}
	measured, err := t.start(ctx, t.module.Wasm, t.Config)
	if err == nil {
		return trialOutcome{measured: measured}, nil
	}
	measured = limits.Measure(t.Config, err, func(raised engine.Config) (*engine.StartInfo, error) {
		t.Progress.Step("starting the module with higher limits")
		return t.start(ctx, t.module.Wasm, raised)
	})
	return trialOutcome{measured: measured}, t.judgeFailure(ctx, err, measured)
}

// startNewApplication starts an application whose handler has no settings yet, with generous limits. Most applications
// need their settings and servers to start, so only a mistake in the source fails the build.
func (t *trial) startNewApplication(ctx context.Context) (trialOutcome, error) {
	raised := t.Config
	raised.Memory = max(raised.Memory, 1<<30)
	raised.StartTimeout = max(raised.StartTimeout, 5*time.Minute)
	measured, err := t.start(ctx, t.module.Wasm, raised)
	if err == nil {
		return trialOutcome{measured: measured}, nil
	}
	_, loaded := errors.AsType[*engine.StartError](err)
	diagnosis := t.diagnose(ctx, raised, err)
	if !loaded || diagnosis.Mistake || diagnosis.Unsupported {
		return trialOutcome{}, t.fail(err, "")
	}
	obstacle := report.Obstacle{What: "without settings and servers, " + err.Error(),
		Remedy: "complete the configuration below, and run guesthand check"}
	return trialOutcome{obstacles: []report.Obstacle{obstacle}}, nil
}

// judgeFailure returns the error that ends the build, or nil if the module is written in spite of a failed start. measured
// describes a start that has succeeded with higher limits, or is nil.
func (t *trial) judgeFailure(ctx context.Context, err error, measured *engine.StartInfo) error {
	mayDifferOnHost := t.module.OpaqueStart && !t.hasSettings()
	if measured != nil {
		if mayDifferOnHost { // the report has the limits, in case the host's configuration lacks them too
			return nil
		}
		return t.fail(err, "set the limits above, or use --no-start")
	}
	diagnosis := t.diagnose(ctx, t.Config, err)
	failure, loaded := errors.AsType[*engine.StartError](err)
	if loaded && (mayDifferOnHost || t.lacksSettings(ctx, failure, diagnosis)) {
		t.Log.Warn(fmt.Sprintf("the module is built, but did not start without its environment: %s\n"+
			"on the host, give it config and secrets under [handlers.%s], with secrets_at_start = true", err, t.Config.Job))
		return nil
	}
	return t.fail(err, cmp.Or(diagnosis.Hint, t.ConfigHint))
}

func (t *trial) fail(err error, hint string) error {
	return &Error{fmt.Errorf("%s: %w", t.File, err), hint}
}

// diagnose asks the interpreter about the exception with which a start under cfg has failed. It returns the zero Diagnosis
// if no exception is to blame, or if the interpreter gives no answer.
func (t *trial) diagnose(ctx context.Context, cfg engine.Config, failure error) Diagnosis {
	_, loaded := errors.AsType[*engine.StartError](failure)
	if !loaded || engine.CauseOf(failure) != startfail.Other {
		return Diagnosis{}
	}
	diagnosis, err := t.builder.Diagnose(ctx, withDatabase(cfg))
	if err != nil { // for example, the script exits instead of throwing
		t.Log.Debug("could not diagnose the failed start", logkey.Error, err)
		return Diagnosis{}
	}
	return diagnosis
}

// placeholderHost is a host name that no server can have (RFC 2606).
const placeholderHost = "placeholder.invalid"

// lacksSettings reports whether a start has failed because the handler has no settings, and so lacks an environment variable.
// Packages look for many variables that they do not need. So unless the engine blames one variable, lacksSettings starts
// the module again with a placeholder in every missing variable, and sees whether the failure changes.
func (t *trial) lacksSettings(ctx context.Context, failure *engine.StartError, diagnosis Diagnosis) bool {
	if t.hasSettings() || len(failure.Unset) == 0 || diagnosis.Mistake {
		return false
	}
	if failure.Blamed != "" {
		return true
	}
	t.Log.Warn("the module did not start; trying again with placeholders for the environment variables that it looked for")
	for _, placeholder := range []string{"https://" + placeholderHost, "1"} {
		cfg := t.Config
		cfg.Values = map[string]string{}
		for _, name := range failure.Unset {
			cfg.Values[name] = placeholder
		}
		_, err := t.start(ctx, t.module.Wasm, cfg)
		if err == nil {
			return true
		}
		// The variables make no difference, or a placeholder has only stopped the start before the missing function.
		if err.Error() == failure.Error() || diagnosis.Unsupported {
			return false
		}
		next := t.diagnose(ctx, cfg, err)
		if diagnosis.FileSystem && next.FileSystem { // another file is missing now, so a variable holds the path
			return true
		}
		// A script that rejects the placeholder may have stopped before it reached the original failure.
		rejected := next.InvalidValue || strings.Contains(err.Error(), placeholderHost)
		if !diagnosis.FileSystem && !rejected {
			return true
		}
	}
	return !diagnosis.FileSystem
}

// withDatabase grants the capability sql if cfg lacks it. The top level can then open a connection to a database that only
// the host's configuration names. A start contacts no database server.
func withDatabase(cfg engine.Config) engine.Config {
	if cfg.Grants["sql"] == nil {
		grants := map[string]drivers.Settings{}
		maps.Copy(grants, cfg.Grants)
		grants["sql"] = drivers.Settings{"answer": "1MiB"}
		cfg.Grants = grants
	}
	return cfg
}

// The limits of a probe. A probe gets more memory if the handler has more, and probeTime is added to twice the handler's
// start_timeout.
const (
	probeMemory = 1 << 30
	probeTime   = 2 * time.Minute
	probeResult = 64 << 20
)

// ErrTooSlow is the error of a step of the build that has run out of time.
var ErrTooSlow = errors.New("this machine is too slow or too busy for the build")

// AtLimit reports whether a step has failed for lack of time or memory. The build must then fail, because a module without
// that step's result would depend on the machine.
func AtLimit(err error) bool { return limits.Reached(err) || errors.Is(err, ErrTooSlow) }

// Probe runs a variant of a module that examines its own start, for Builder.Diagnose and Builder.DryRun. It starts the
// variant with generous limits, sends it one empty message, and decodes the message's result as JSON into answer.
func Probe(ctx context.Context, e *engine.Engine, variant Module, cfg engine.Config, answer any) (*engine.StartInfo, error) {
	cfg.Memory = max(cfg.Memory, probeMemory)
	started, result, err := runOnce(ctx, e, variant.marked(), cfg)
	if err != nil {
		return nil, err
	}
	return started, json.Unmarshal(result, answer)
}

// Ask is Probe for a module that runs only the runtime's code, and returns the result as it is. It first tries the handler's own
// memory limit, because the handler's start then shares the interpreter's start with it.
func Ask(ctx context.Context, e *engine.Engine, wasm []byte, handler engine.Config) ([]byte, error) {
	cfg := engine.Config{Job: handler.Job, Memory: handler.Memory, CallDepth: handler.CallDepth, NoOptimize: handler.NoOptimize,
		CompileMemory: handler.CompileMemory, CompileTime: handler.CompileTime}
	_, result, err := runOnce(ctx, e, wasm, cfg)
	if limits.Reached(err) && cfg.Memory < probeMemory {
		cfg.Memory = probeMemory
		_, result, err = runOnce(ctx, e, wasm, cfg)
	}
	return result, err
}

func runOnce(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config) (*engine.StartInfo, []byte, error) {
	cfg.Instances = engine.Fresh
	cfg.Result = probeResult
	cfg.Timeout = probeTime
	cfg.StartTimeout = 2*cfg.StartTimeout + probeTime
	m, err := e.Load(ctx, wasm, cfg)
	if err != nil {
		return nil, nil, err
	}
	defer m.Close()
	if err := m.Start(ctx); err != nil {
		return nil, nil, err
	}
	call := &engine.Call{Input: engine.Input{Logger: slog.New(slog.DiscardHandler)}}
	defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
	result := m.Run(call)
	if result.End.Cause == abi.Timeout {
		return nil, nil, fmt.Errorf("%w: %s", ErrTooSlow, result.End.Text)
	}
	if result.End.Word() != abi.Success.String() {
		return nil, nil, errors.New(result.End.Text)
	}
	return m.Info().Start, result.Output, nil
}

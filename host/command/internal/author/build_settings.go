package author

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/engine"
	script "github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/golang"
	"github.com/guesthand/guesthand/host/internal/build/limits"
	"github.com/guesthand/guesthand/host/internal/build/python"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// startBuilt starts the module that was built from file. Settings often exist only where the host runs. So if the handler
// has none here, and its top level needs some, that is only a warning. It returns the module to write.
func startBuilt(ctx context.Context, g *cli.Globals, e *engine.Engine, log *slog.Logger, wasm []byte,
	file, out string) ([]byte, error) {
	script.Doing(ctx, "starting the module")
	cfg, hint := startConfig(g, out)
	if cfg.Instances == engine.Worker || golang.IsWorker(wasm) {
		report.From(ctx).SetLimits(engine.LimitsFor(wasm, cfg, nil))
		log.Info("a worker instance needs its servers to start; try it with guesthand check")
		return wasm, nil
	}
	if isNewApplication(ctx, file, cfg) {
		return wasm, tryApplication(ctx, e, wasm, cfg, file)
	}
	start, err := startOnce(ctx, e, wasm, cfg)
	if err != nil {
		start = limits.Measure(cfg, err.Error(), func(raised engine.Config) (*engine.StartInfo, error) {
			script.Doing(ctx, "starting the module with higher limits")
			return startOnce(ctx, e, wasm, raised)
		})
	}
	report.From(ctx).SetLimits(engine.LimitsFor(wasm, cfg, start))
	if err == nil {
		return wasm, nil
	}
	var failed *engine.StartError
	if errors.As(err, &failed) {
		if lighter := withLighterStart(ctx, e, wasm, cfg, failed, start); lighter != nil {
			return lighter, nil
		}
	}
	if start != nil { // only its limits are in the way
		if filepath.Ext(file) == ".go" && len(cfg.Values)+len(cfg.Secrets) == 0 { // as below, the host may have other settings
			return wasm, nil
		}
		return nil, cli.Fail(cli.ExitNotFine, "set the limits above, or use --no-start", fmt.Errorf("%s: %w", file, err))
	}
	if failed != nil && len(cfg.Values)+len(cfg.Secrets) == 0 &&
		(filepath.Ext(file) == ".go" || lacksSettings(ctx, e, log, wasm, cfg, failed)) { // Go does not tell what it reads
		log.Warn(fmt.Sprintf("the module is built, but did not start without its environment: %s\n"+
			"on the host, give it config and secrets under [handlers.%s], with secrets_at_start = true", err, cfg.Job))
		return wasm, nil
	}
	return nil, cli.Fail(cli.ExitNotFine, cmp.Or(python.MissingPackage(err), missingFile(err, file), hint), fmt.Errorf("%s: %w", file, err))
}

// fileError matches the errors of a script that has used the disk.
var fileError = regexp.MustCompile(`\b(FileNotFoundError|PermissionError|ENOENT|EROFS)\b|Read-only file system`)

// missingFile returns a hint if a script in Python cannot start because of a file, or "".
func missingFile(err error, script string) string {
	if filepath.Ext(script) != ".py" || !fileError.MatchString(err.Error()) {
		return ""
	}
	return "a handler can write only in /tmp, and reads only the files of its module; add those with --include PATH"
}

// mistakes are errors of scripts that no setting repairs.
var mistakes = regexp.MustCompile(`\b(ModuleNotFound|Import|Name|Reference)Error\b|the script (has|exports) no `)

// lacksSettings reports whether a start has failed for want of an environment variable. Packages look for many that they
// do not need. So unless the error names one, it must change when they all have a value.
func lacksSettings(ctx context.Context, e *engine.Engine, log *slog.Logger, wasm []byte, cfg engine.Config,
	failed *engine.StartError) bool {
	if len(failed.Unset) == 0 || mistakes.MatchString(failed.Text) {
		return false
	}
	if failed.Blamed != "" {
		return true
	}
	log.Warn("the module did not start; trying again with placeholders for the environment variables that it looked for")
	onDisk := fileError.MatchString(failed.Text)
	for _, placeholder := range []string{"https://placeholder.invalid", "1"} {
		cfg.Values = map[string]string{}
		for _, name := range failed.Unset {
			cfg.Values[name] = placeholder
		}
		switch _, err := startOnce(ctx, e, wasm, cfg); {
		case err == nil:
			return true
		case err.Error() == failed.Text:
			return false
		case onDisk && fileError.MatchString(err.Error()): // a variable has the path
			return true
		case !onDisk && !badPlaceholder.MatchString(err.Error()):
			return true
		}
	}
	return !onDisk
}

// badPlaceholder matches an error that a placeholder itself has caused, perhaps before the script came to the first one.
var badPlaceholder = regexp.MustCompile(`placeholder\.invalid|JSON|ValueError`)

// optionalSteps are the parts of a start in Python that can be too much for the handler's limits, the least needed first.
// Each has a module that shows it, and a section that skips it with a warning. Django's checks import all views.
var optionalSteps = []struct{ module, skip string }{
	{"py._rehearsal", "python.skip_preparations"},
	{"py.django.core.checks", "celery.skip_checks"},
	{"py._patch_celery", "celery.stand_in"},
}

// withLighterStart is for a module that has not started. It returns one that starts without some optionalSteps, or nil.
// whole is the start with higher limits, or nil. If only memory was short, a host that gives enough skips nothing.
func withLighterStart(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config, failed *engine.StartError,
	whole *engine.StartInfo) []byte {
	if !overLimit.MatchString(failed.Text) {
		return nil
	}
	enough := "none"
	if whole != nil && whole.Memory > cfg.Memory && whole.Took < cfg.StartTimeout {
		enough = fmt.Sprint(whole.Memory * 5 / 4)
	}
	for _, step := range optionalSteps {
		if !bytes.Contains(wasm, []byte(step.module)) {
			continue
		}
		wasm = python.AppendSection(slices.Clip(wasm), step.skip, []byte(enough))
		if _, err := startOnce(ctx, e, wasm, cfg); err == nil {
			return wasm
		}
	}
	return nil
}

var overLimit = regexp.MustCompile(`(?i)memory|timeout|deadline`)

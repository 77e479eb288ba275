package author

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// isNewApplication reports whether a script has BullMQ's Workers, and its handler has no settings yet.
func isNewApplication(ctx context.Context, file string, cfg engine.Config) bool {
	return slices.Contains(javascript.Extensions, filepath.Ext(file)) && len(cfg.Values)+len(cfg.Secrets) == 0 &&
		strings.Contains(report.From(ctx).Config(cfg.Job), `instances = "worker"`)
}

// tryApplication starts such a script once, with generous limits. Most need their settings and servers for that, so only a
// mistake in the script is an error.
func tryApplication(ctx context.Context, e *engine.Engine, wasm []byte, cfg engine.Config, file string) error {
	raised := cfg
	raised.Memory = max(cfg.Memory, 1<<30)
	raised.StartTimeout = max(cfg.StartTimeout, 5*time.Minute)
	start, err := startOnce(ctx, e, wasm, raised)
	if err == nil {
		report.From(ctx).SetLimits(engine.LimitsFor(wasm, cfg, start))
		return nil
	}
	report.From(ctx).SetLimits(engine.LimitsFor(wasm, cfg, nil))
	failed, ok := errors.AsType[*engine.StartError](err)
	if !ok || mistakes.MatchString(failed.Text) || strings.Contains(failed.Text, " is not supported: ") {
		return cli.Fail(cli.ExitNotFine, "", fmt.Errorf("%s: %w", file, err))
	}
	report.From(ctx).AddObstacle(report.Obstacle{What: "without settings and servers, " + err.Error(),
		Remedy: "complete the configuration below, and run guesthand check"})
	return nil
}

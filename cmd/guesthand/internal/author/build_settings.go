package author

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
	"github.com/guesthand/guesthand/host/engine"
)

// startBuilt starts the module that was built from file. Settings often exist only where the host runs. So if the handler
// has none here, and its top level needs some, that is only a warning.
func startBuilt(ctx context.Context, g *cli.Globals, e *engine.Engine, log *slog.Logger, wasm []byte,
	file, out string) error {
	doing(ctx, "starting the module")
	cfg, hint := startConfig(g, out)
	err := startOnce(ctx, e, wasm, cfg)
	if err == nil {
		return nil
	}
	var failed *engine.StartError
	if errors.As(err, &failed) && len(cfg.Values)+len(cfg.Secrets) == 0 &&
		(filepath.Ext(file) == ".go" || lacksSettings(ctx, e, log, wasm, cfg, failed)) { // Go does not tell what it reads
		log.Warn(fmt.Sprintf("the module is built, but did not start without its environment: %s\n"+
			"on the host, give it config and secrets under [handlers.%s], with secrets_at_start = true", err, cfg.Job))
		return nil
	}
	return cli.Fail(cli.ExitNotFine, cmp.Or(missingPackage(err), hint), fmt.Errorf("%s: %w", file, err))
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
	cfg.Values = map[string]string{}
	for _, name := range failed.Unset {
		cfg.Values[name] = "https://placeholder.invalid"
	}
	err := startOnce(ctx, e, wasm, cfg)
	return err == nil || err.Error() != failed.Text
}

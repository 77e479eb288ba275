package author

import (
	"log/slog"
	"os"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// cacheDir returns the directory in which the engine caches compiled modules, so that the next command starts faster. That
// is the host's cache if c has an existing data directory, and the user's cache otherwise.
func cacheDir(c *config.Config) string {
	if c != nil && !config.IsProject(c) {
		if _, err := os.Stat(c.Data); err == nil {
			return host.CacheDir(c)
		}
	}
	return cli.UserCacheDir()
}

// engineOptions returns the engine's options for a command that runs a handler as the host would. c may be nil.
func engineOptions(c *config.Config, log *slog.Logger) engine.Options {
	return engine.Options{CacheDir: cacheDir(c), OtherCacheDir: cli.UserCacheDir(), Logger: log, Compiler: cli.CompilerProcess}
}

// userEngine returns an engine for a command that must write nothing to the data directory, and that must also work if the
// configuration is invalid. The engine only reads the host's cache. If g is nil, userEngine reads no configuration.
func userEngine(g *cli.Globals, log *slog.Logger) (*engine.Engine, error) {
	o := engineOptions(nil, log)
	if g == nil {
		return engine.New(o)
	}
	if c, err := g.LoadIfThere(); err == nil {
		o.OtherCacheDir = cacheDir(c)
	}
	return engine.New(o)
}

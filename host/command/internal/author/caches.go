package author

import (
	"log/slog"
	"os"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
)

// cacheDir returns the directory for compiled modules, so that the next command starts faster.
func cacheDir(c *config.Config) string {
	if c != nil {
		if _, err := os.Stat(c.Data); err == nil {
			return host.CacheDir(c)
		}
	}
	return cli.UserCacheDir()
}

// engineOptions are for a command that runs a handler as the host would. c may be nil.
func engineOptions(c *config.Config, log *slog.Logger) engine.Options {
	return engine.Options{CacheDir: cacheDir(c), OtherCacheDir: cli.UserCacheDir(), Logger: log, Compiler: cli.CompilerProcess}
}

// userEngine is for a command that writes nothing to the data directory, and also works if the configuration is wrong.
// If g is nil, it reads no configuration.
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

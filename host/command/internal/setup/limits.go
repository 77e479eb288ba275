package setup

import (
	"context"
	"os"
	"sync"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/build/limits"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// limitsCheck finds the limits that the modules of a plug-in directory need.
type limitsCheck struct {
	engine   *engine.Engine
	config   *config.Config
	settings sync.Map // the engine.Config of each job that the directory has tried to load
	failures sync.Map // the error of each job whose module the directory has refused
}

// load is the function Load of plugindir.Options. It remembers the settings of each job.
func (l *limitsCheck) load(ctx context.Context, wasm []byte, cfg engine.Config) (*engine.Module, error) {
	l.settings.Store(cfg.Job, cfg)
	return l.engine.Load(ctx, wasm, cfg)
}

// noteChange is the function OnChange of plugindir.Options. A job's status has only the text of its error.
func (l *limitsCheck) noteChange(c plugindir.Change) { l.failures.Store(c.Job, c.Err) }

// of returns a warning with the limits to raise, or nothing.
func (l *limitsCheck) of(ctx context.Context, d *plugindir.Directory, s plugindir.Status) []Finding {
	cfg, tried := l.settings.Load(s.Job)
	if !tried { // its file may have been too large
		h, err := l.config.Handler(s.Job, nil)
		info, statErr := os.Stat(s.File)
		if err != nil || statErr != nil || !info.Mode().IsRegular() {
			return nil // the status has that error
		}
		cfg = plugindir.EngineConfig(h)
	}
	wasm, err := bounded.Module.Read(s.File)
	if err != nil {
		return nil // the status has this error too
	}
	noted, _ := l.failures.Load(s.Job)
	failure, _ := noted.(error) // nil if the module has started
	start := limits.Measure(cfg.(engine.Config), failure, func(cfg engine.Config) (*engine.StartInfo, error) {
		return limits.Start(ctx, l.engine, wasm, cfg)
	})
	if plugin, _ := d.Acquire(s.Job); plugin != nil {
		start = plugin.Start()
		plugin.Release()
	}
	if section := limits.Section(wasm, cfg.(engine.Config), start); section != "" {
		return []Finding{{"plugin", s.File, "warning", limits.Heading + section}}
	}
	return nil
}

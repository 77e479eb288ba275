package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/build/limits"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// offlineFindings is findings for check --offline.
func offlineFindings(ctx context.Context, g *cli.Globals) ([]Finding, error) {
	c, err := g.LoadOffline()
	if err != nil {
		return nil, err
	}
	all := append(configFindings(c), Finding{"config", c.File, "ok", "offline: secrets, brokers, databases and deployed versions are not checked"})
	for _, i := range c.Unchecked {
		i.Text, _, _ = strings.Cut("not checked: "+i.Text, "; ") // the remedy after it is for the host
		all = append(all, Finding{"config", i.Key, "warning", i.String()})
	}
	jobs, found, err := offlinePlugins(ctx, c)
	if err != nil {
		return nil, err
	}
	all = slices.Concat(all, found, checkHistory(ctx, c, true))
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		handler := c.Queues[name].Handler
		if _, exists := jobs[handler]; !exists && handler != "" {
			all = append(all, Finding{"queue", name, "warning", fmt.Sprintf("its handler %s is not among the checked modules", handler)})
		}
	}
	for _, text := range vet.Reach(c, jobs) {
		all = append(all, Finding{"config", c.File, "warning", text})
	}
	return all, nil
}

// offlinePlugins is checkPlugins without the host's cache, its databases and its deployed versions.
func offlinePlugins(ctx context.Context, c *config.Config) (map[string]config.Handler, []Finding, error) {
	if _, err := os.Stat(c.Plugins); errors.Is(err, fs.ErrNotExist) { // git keeps no empty folder
		return nil, []Finding{{"plugin", c.Plugins, "warning", "the plug-in directory does not exist here, so no module is checked"}}, nil
	}
	log := slog.New(slog.DiscardHandler)
	e, err := engine.New(engine.Options{CacheDir: cli.UserCacheDir(), Logger: log, Compiler: cli.CompilerProcess})
	if err != nil {
		return nil, nil, err
	}
	defer e.Close(ctx)
	needed := limitsCheck{engine: e, config: c}
	d, err := plugindir.Open(plugindir.Options{Dir: c.Plugins, Load: needed.loadOffline, Config: func() *config.Config { return c },
		Logger: log, OnChange: needed.noteChange, Engine: e, OnDemand: true})
	if err != nil {
		return nil, []Finding{{"plugin", c.Plugins, "error", err.Error()}}, nil
	}
	defer d.Close()
	if err := d.Load(ctx); err != nil {
		return nil, nil, err
	}
	var found []Finding
	jobs := d.Handlers()
	for _, s := range d.Status() {
		noted, _ := needed.failures.Load(s.Job)
		failure, _ := noted.(error)
		skipped, ok := errors.AsType[notStartedError](failure)
		if !ok {
			found = append(found, checkModule(ctx, &needed, d, s)...)
			continue
		}
		found = append(found, Finding{"plugin", s.File, "ok", skipped.Error()})
		if jobs[s.Job], err = c.Handler(s.Job, nil); err != nil {
			return nil, nil, err
		}
	}
	return jobs, slices.Concat(found, checkFiles(c, d), checkSenders(c, jobs)), nil
}

// notStartedError stops the loading of a module whose start needs what an offline check lacks.
type notStartedError struct{ reason string }

func (e notStartedError) Error() string { return "compiled, but not started, because " + e.reason }

// loadOffline is load for an offline check. It compiles every module, but returns only one that may start.
func (l *limitsCheck) loadOffline(ctx context.Context, wasm []byte, cfg engine.Config) (*engine.Module, error) {
	m, err := l.load(ctx, wasm, cfg)
	if reason := whyNoStart(l.config, cfg); err == nil && reason != "" {
		m.Close()
		return nil, notStartedError{reason}
	}
	return m, err
}

func whyNoStart(c *config.Config, cfg engine.Config) string {
	own := limits.Table(cfg.Job) + "."
	switch {
	case cfg.Instances == engine.Worker:
		return "a worker instance may connect to servers while it starts"
	case cfg.SecretsAtStart && len(cfg.Secrets) > 0:
		return "its start reads secrets"
	case slices.ContainsFunc(c.Unchecked, func(i config.Issue) bool { return strings.HasPrefix(i.Key, own) }):
		return "this machine lacks what some of its settings refer to"
	}
	return ""
}

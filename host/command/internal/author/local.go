// Package author has the commands that build a handler and try it without a broker.
package author

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

// localModule is a module that a command runs itself, with the settings that a host would give it.
type localModule struct {
	*engine.Module
	handler   config.Handler
	resources host.Resources
	close     func()
	around    func(run func()) // calls each run; a profile replaces it
}

// openModule loads a module. commit is as for run. The caller must call close.
func openModule(ctx context.Context, file string, c *config.Config, handler config.Handler,
	commit bool, o engine.Options) (*localModule, error) {
	wasm, err := bounded.Module.Read(file)
	if err != nil {
		return nil, cli.Fail(cli.ExitUsage, "", err)
	}
	return loadModule(ctx, file, wasm, c, handler, commit, o)
}

// loadModule is openModule for a file that was read.
func loadModule(ctx context.Context, file string, wasm []byte, c *config.Config, handler config.Handler,
	commit bool, o engine.Options) (*localModule, error) {
	log := o.Logger
	resources, err := host.OpenResources(cmp.Or(c, config.Defaults()), log)
	if err != nil {
		return nil, err
	}
	e, err := engine.New(o)
	if err != nil {
		resources.Close()
		return nil, err
	}
	granted, closeHTTP := plugindir.WithHTTP(plugindir.EngineConfig(handler), handler, nil)
	closeAll := func() {
		defer resources.Close() // a worker instance uses these while it stops
		defer closeHTTP()
		if err := e.Close(context.WithoutCancel(ctx)); err != nil {
			log.Warn("could not close the engine", logkey.Error, err)
		}
	}
	if granted.Instances == engine.Worker {
		if granted.Home, err = cli.TrialHome(ctx, resources, handler, commit, log); err != nil {
			closeAll()
			return nil, err
		}
	}
	m, err := e.Load(ctx, wasm, granted)
	if err != nil {
		closeAll()
		var refused *engine.RefusedError
		if errors.As(err, &refused) {
			return nil, cli.Fail(cli.ExitUsage, "guesthand inspect explains a module", fmt.Errorf("%s: %w", file, err))
		}
		return nil, err
	}
	return &localModule{m, handler, resources, func() { m.Close(); closeAll() }, func(run func()) { run() }}, nil
}

// run runs one message. Its stored values begin empty. What it writes to a database stays only if commit is true. used is nil
// unless the handler has one.
func (m *localModule) run(ctx context.Context, in engine.Input, commit bool) (r engine.Result, used *databaseUse, err error) {
	if in.Bucket = m.Config().Home.Bucket; in.Bucket == nil {
		if in.Bucket, err = cli.MemoryBucket(ctx, m.handler); err != nil {
			return r, nil, err
		}
	}
	trial, err := m.resources.Try(ctx, m.handler, commit)
	if err != nil {
		return r, nil, err
	}
	seen := &statements{Observer: refusals{in.Logger, in.StandIn}}
	in.Observer, in.Seat = seen, trial.Seat
	call := engine.Call{Input: in}
	defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
	m.around(func() { r = m.Run(&call) })
	if trial.Seat == nil {
		return r, nil, nil
	}
	used = &databaseUse{Name: trial.Name, RolledBack: trial.End(&r.End), Statements: seen.shown(m.handler), More: seen.more, asked: commit}
	return r, used, nil
}

// plainLog writes log lines for a person who tests a module: the level, the text and what else is said, but not what
// is the same in all lines.
type plainLog struct {
	w      io.Writer
	level  slog.Level
	prefix string
}

func (l plainLog) Enabled(_ context.Context, level slog.Level) bool { return level >= l.level }
func (l plainLog) WithAttrs([]slog.Attr) slog.Handler               { return l }
func (l plainLog) WithGroup(string) slog.Handler                    { return l }

func (l plainLog) Handle(_ context.Context, r slog.Record) error {
	line := l.prefix + r.Level.String() + " " + r.Message
	r.Attrs(func(a slog.Attr) bool {
		if !slices.Contains([]string{logkey.Job, logkey.ID, logkey.Attempt, "stream"}, a.Key) {
			line += " " + a.String()
		}
		return true
	})
	_, err := fmt.Fprintln(l.w, strings.ReplaceAll(cli.PrintableLines(line), "\n", "\n  "+l.prefix))
	return err
}

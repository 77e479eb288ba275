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
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/kvstage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/kv"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// localModule is a module that a command runs itself, with the settings that a host would give it.
type localModule struct {
	*engine.Module
	handler   config.Handler
	resources host.Resources
	close     func()
	around    func(run func()) // wraps each run; the command profile replaces it to record the run
}

// openModule reads and loads a module. commit says whether the handler's database writes are kept. The caller must call
// close on the result.
func openModule(ctx context.Context, file string, c *config.Config, handler config.Handler,
	commit bool, o engine.Options) (*localModule, error) {
	wasm, err := bounded.Module.Read(file)
	if err != nil {
		return nil, cli.Fail(cli.ExitUsage, "", err)
	}
	return loadModule(ctx, file, wasm, c, handler, commit, o)
}

// loadModule is openModule for a module whose file the caller has already read.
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
		defer resources.Close() // a worker instance still uses the resources while it stops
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

// message is what a local run gets.
type message struct {
	engine.Input
	listed  *standin.StandIn // the calls of a sample; may be nil
	members []cohort.Member  // of its cohort; nil if they are unknown
	signals map[string]string
}

// run runs one message. The handler's key-value store begins empty. The handler's database writes are kept only if commit is
// true. used is nil unless the handler has a database.
func (m *localModule) run(ctx context.Context, local message, commit bool) (r engine.Result, used *databaseUse, err error) {
	in, durable := local.Input, m.handler.Durable != nil
	in.StandIn = standin.Host{Listed: local.listed, Headers: in.Headers, Members: local.members, Durable: durable, Signals: local.signals}
	if durable {
		in.Record, in.Sample = cmp.Or(in.Record, new(engine.Record)), true
	}
	in.Bucket = m.Config().Home.Bucket
	if in.Bucket == nil {
		if in.Bucket, err = cli.MemoryBucket(ctx, m.handler); err != nil {
			return r, nil, err
		}
	}
	bucket := &kvstage.Bucket{Bucket: in.Bucket}
	if in.Bucket != nil { // the next message of a worker instance finds the values
		in.Bucket = bucket
		defer func() { err = errors.Join(err, bucket.Apply(context.WithoutCancel(ctx), verdictOf(r.End))) }()
	}
	trial, err := m.resources.Try(ctx, m.handler, commit)
	if err != nil {
		return r, nil, err
	}
	seen := &statements{Observer: errorResponseLogger{in.Logger, in.StandIn}}
	in.Observer = seen
	in.Seat = trial.Seat
	call := engine.Call{Input: in}
	defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
	m.around(func() { r = m.Run(&call) })
	if durable && len(in.Record.Sleeps) > 0 {
		in.Logger.Info("skipped the sleeps for which a host would end the run", "sleeps", drivers.Abridge(fmt.Sprint(in.Record.Sleeps), 200))
	}
	if trial.Seat == nil {
		return r, nil, nil
	}
	used = &databaseUse{Name: trial.Name, RolledBack: trial.End(&r.End), Statements: seen.shown(m.handler), More: seen.more, asked: commit}
	return r, used, nil
}

// plainLog is a slog.Handler for a person who tests a module. It writes the level, the message and the attributes, but
// leaves out the attributes that are the same in every line.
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

// verdictOf returns what becomes of a message that runs only once.
func verdictOf(end abi.End) kv.Verdict {
	if end.Word() == abi.Success.String() {
		return kv.Success
	}
	return kv.Dead
}

package serve

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
)

// reloader reads the configuration of a running host again, for SIGHUP and for the API. It does one reload at a time.
type reloader struct {
	load     func(envDirs ...string) (*config.Config, error)
	host     *host.Host
	api      *admin.Server
	notifier *notifier
	log      *slog.Logger
	level    *slog.LevelVar
	asked    chan chan reloadOutcome
	stopped  <-chan struct{} // closed when run takes no more requests
}

type reloadOutcome struct {
	done admin.Reloaded
	err  error
}

// run reloads for each signal and each request, until ctx ends.
func (r *reloader) run(ctx context.Context, signalled <-chan struct{}) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-signalled:
			r.reload(ctx)
		case answer := <-r.asked:
			answer <- r.reload(ctx)
		}
	}
}

// ask requests a reload and waits for it. A reload that has begun goes on if ctx ends, so that it is never half applied.
func (r *reloader) ask(ctx context.Context) (admin.Reloaded, error) {
	answer := make(chan reloadOutcome, 1)
	select {
	case r.asked <- answer:
		o := <-answer
		return o.done, o.err
	case <-r.stopped:
		return admin.Reloaded{}, fmt.Errorf("the host is stopping: %w", drivers.ErrClosed)
	case <-ctx.Done():
		return admin.Reloaded{}, ctx.Err()
	}
}

func (r *reloader) reload(ctx context.Context) reloadOutcome {
	r.notifier.reloading()
	defer func() {
		if ctx.Err() == nil {
			r.notifier.ready()
		}
	}()
	r.log.Info("reloading")
	c, err := r.load()
	if err != nil {
		r.log.Error("could not reload, keeping the old configuration", "error", err)
		return reloadOutcome{err: err}
	}
	logWarnings(r.log, c)
	applied, restart, errs := r.host.Reload(ctx, c)
	r.api.SetTokens(r.host.Config().Admin)
	setLevel(r.level, c.Log.Level)
	done := admin.Reloaded{Applied: applied, NeedsRestart: restart}
	for _, err := range errs {
		r.log.Error("reload: could not apply a change", "error", err)
		done.Errors = append(done.Errors, err.Error())
	}
	r.log.Info("reloaded", "applied", applied, "needs_restart", restart)
	return reloadOutcome{done: done}
}

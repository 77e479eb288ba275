package host

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Resources are what the handlers of a configuration share through their capabilities: its databases. Commands use them
// without a Host. Each can Check and Migrate itself.
type Resources struct{ All resources.Set }

// ErrResourceUnreachable is wrapped by the errors of a resource that cannot be reached.
var ErrResourceUnreachable = capability.ErrUnreachable

// OpenResources does not connect yet. Close must follow.
func OpenResources(c *config.Config, log *slog.Logger) (Resources, error) {
	all, err := resources.OpenAll(c, log)
	return Resources{all}, err
}

// Close follows when all trials have ended.
func (r Resources) Close() { r.All.Close() }

// Trial is the use of a resource by a run that has no queue. Nothing remembers its message. The run's Observer may read the
// bodies of the calls that go to the resource.
type Trial struct {
	Seat engine.Seat // for the run's Input; nil if the handler has no resource
	Name string      // of the resource

	commit bool
	whole  bool // the run's writes stay only if it succeeds
}

// Try prepares a run of a handler. Its writes stay only if commit is true. End must follow the run.
func (r Resources) Try(ctx context.Context, h config.Handler, commit bool) (Trial, error) {
	o, grant, err := r.All.Of(&h)
	if o == nil {
		return Trial{}, err
	}
	if _, err := o.Check(ctx, false); err != nil {
		return Trial{}, fmt.Errorf("%s: %w", o, err)
	}
	seat := o.AwaitSeat(ctx)
	if seat == nil {
		return Trial{}, ctx.Err()
	}
	v := capability.Visit{Job: h.Job, Grant: grant, Timeout: h.Timeout, Durable: h.Durable != nil, RollBack: !commit, Watched: true}
	if _, err = seat.Enter(ctx, v); err != nil {
		seat.Leave()
		return Trial{}, fmt.Errorf("%s: %w", o, err)
	}
	seat.Begin()
	return Trial{seat, o.Name, commit, o.Commits(grant, v.Durable)}, nil
}

// End follows the run, and changes its end if the commit fails. It reports whether none of the run's writes stay.
func (t Trial) End(end *abi.End) (rolledBack bool) {
	if t.Seat == nil {
		return false
	}
	defer t.Seat.Leave()
	succeeded := end.Cause == abi.Returned && end.Outcome.Kind == abi.Success
	if succeeded {
		if failed := t.Seat.Commit(nil); failed != nil {
			*end, succeeded = *failed, false
		}
	}
	return !t.commit || t.whole && !succeeded
}

// TrialHome is Try for what a worker instance does without a message. Its messages are only logged, and it has no bucket.
func (r Resources) TrialHome(h config.Handler, commit bool, log *slog.Logger) (engine.Home, error) {
	home, err := r.home(h, commit)
	home.Send = func(_ context.Context, s engine.Send) error {
		log.Info("background work would send a message", logkey.Queue, s.Queue, "to", s.Message.Job)
		return nil
	}
	return home, err
}

func (r Resources) home(h config.Handler, commit bool) (engine.Home, error) {
	at, grant, err := r.All.Of(&h)
	if at == nil {
		return engine.Home{}, err
	}
	v := capability.Visit{Job: h.Job, Grant: grant, Timeout: h.Timeout, RollBack: !commit}
	return engine.Home{Seat: func() engine.Seat { return at.WorkerSeat(v) }, Commits: at.Commits(grant, false)}, nil
}

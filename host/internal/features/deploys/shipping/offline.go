package shipping

import (
	"context"
	"log/slog"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
)

// The folders of Dir that commands read too.
const (
	piecesDir   = "pieces"
	deployedDir = "deployed"
)

// Deployed returns the versions that a host on this data directory last got from the store, by job. They take the place of the
// jobs' files. It changes nothing and needs no broker, so commands can call it beside a running host.
func Deployed(ctx context.Context, c *config.Config) (map[string]*plugindir.Assignment, error) {
	if !c.Store.Handlers {
		return nil, nil
	}
	kept := contentsOnDisk(c)
	all := map[string]*plugindir.Assignment{}
	add := func(r record.Record) {
		if r.UsesFile {
			return
		}
		all[r.Job] = &plugindir.Assignment{}
		if v, ok := r.Version(r.Serving); ok {
			all[r.Job].Resolve = resolverOf(r.Job, r.Owner)
			all[r.Job].Read = func(ctx context.Context) (module, sidecar []byte, err error) { return kept.read(ctx, v) }
		}
	}
	_, err := catalog.Open(ctx, catalog.Options{Keys: seal.KeysOf(c), Own: bucketIn(c, deployedDir),
		Changed: add, Logger: slog.New(slog.DiscardHandler)})
	return all, err
}

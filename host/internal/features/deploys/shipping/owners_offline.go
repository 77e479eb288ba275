package shipping

import (
	"context"
	"log/slog"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
)

// OwnersOnDisk returns the owners that a host on this data directory last got from the store. Like Deployed, it is for commands.
func OwnersOnDisk(ctx context.Context, c *config.Config) (*Owners, error) {
	owners := &Owners{config: func() *config.Config { return c }}
	if !c.Store.Handlers {
		return owners, nil
	}
	_, err := catalog.Open(ctx, catalog.Options{Keys: seal.KeysOf(c), Own: bucketIn(c, deployedDir), Changed: owners.note,
		Logger: slog.New(slog.DiscardHandler)})
	return owners, err
}

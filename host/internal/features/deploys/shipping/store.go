package shipping

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/modules"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

// store is what hosts share. Without [store] handlers, each part has a nil store.
type store struct {
	keys    seal.Keys
	board   cas.ReadBucket
	catalog *catalog.Catalog
	modules modules.Store
	audit   audit
	log     *slog.Logger
}

// newStore returns a store that has no catalog yet. own has the pieces on this host's disk.
func newStore(c *config.Config, o Options, own *filebucket.Bucket) *store {
	st := &store{keys: seal.KeysOf(c), board: o.Bucket(drivers.BucketOptions{Name: catalog.BucketName}), log: o.Plugins.Logger}
	shared := o.Bucket(modulesBucket(c))
	st.modules = modules.Store{Pieces: pieces.Source{Own: own, Shared: shared}, Board: st.board, Keys: st.keys, Needed: st.needed}
	return st
}

func modulesBucket(c *config.Config) drivers.BucketOptions {
	return drivers.BucketOptions{Name: modules.BucketName, MaxBytes: cmp.Or(c.Store.HandlersMax, defaultRoom), Expendable: true, LeaveRoom: true}
}

// poll reads the changes of other hosts.
func (st *store) poll(ctx context.Context) {
	failed := false
	for wait := tick; clock.Sleep(ctx, wait); {
		err := st.catalog.Follow(ctx)
		wait = tick
		if err != nil {
			wait = troubleTick
		}
		if err != nil && !failed && ctx.Err() == nil {
			st.log.Warn("cannot read the deployed handlers, so the host serves what it has; trying again", logkey.Error, err)
		}
		failed = err != nil
	}
}

// needed implements modules.Store.Needed.
func (st *store) needed(ctx context.Context) (ids []string, err error) {
	if err := st.catalog.Poll(ctx, false); err != nil {
		return nil, err
	}
	for _, t := range st.catalog.Troubles() {
		if !t.Repaired { // this host cannot know what the records need that it cannot read
			return nil, fmt.Errorf("%w: %s", modules.ErrBusy, t.Text)
		}
	}
	for _, r := range st.catalog.All() {
		ids = append(ids, record.IDs(r.Versions...)...)
	}
	return ids, nil
}

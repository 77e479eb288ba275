package operations

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/fleet/brokers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// Merges returns the feature.Importing.Merge of each bucket that has one.
func Merges() map[string]func(moved, present []byte) ([]byte, error) {
	all := map[string]func(moved, present []byte) ([]byte, error){}
	for _, store := range features.Stores() {
		if store.Import.Merge != nil {
			all[store.Bucket] = store.Import.Merge
		}
	}
	return all
}

// JoinStores is the step of an import between the values and the messages. It returns when all hosts of the cluster know what was paused,
// cancelled and erased. data is as in feature.Move.
func JoinStores(ctx context.Context, from, to drivers.KeyValue, data []string, log *slog.Logger) error {
	m := feature.Move{Data: data,
		From: func(name string) cas.ReadBucket {
			return brokers.BucketOf(from, drivers.BucketOptions{Name: name, Existing: true})
		},
		To: func(name string) cas.ReadBucket { return brokers.BucketOf(to, drivers.BucketOptions{Name: name}) }}
	for _, store := range features.Stores() {
		if store.Import.Join == nil {
			continue
		}
		if err := store.Import.Join(ctx, m); err != nil {
			return fmt.Errorf("join the %s: %w", store.Name, err)
		}
	}
	answers, err := membership.New(membership.Options{Bucket: m.To(membership.Bucket), ID: rand.Text(), Logger: log}).Ask(ctx, ask.Question{ReadLists: true})
	if err != nil {
		return fmt.Errorf("tell the hosts what is paused and cancelled: %w", err)
	}
	if slices.ContainsFunc(answers, func(a membership.Answer) bool { return a.Value == nil }) { // an older host cannot confirm, but reads by itself
		clock.Sleep(ctx, sharedlist.ReadEvery+sharedlist.StoreTime)
	}
	return ctx.Err()
}

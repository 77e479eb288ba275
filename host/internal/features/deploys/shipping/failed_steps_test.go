package shipping_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// joinWith starts the only host of a fleet. o has the parts that the test wants to fail.
func (f *fleet) joinWith(o shipping.Options) *host {
	t := f.t
	h := &host{t: t, fleet: f, dir: t.TempDir()}
	c := checktest.Must(config.Parse(filepath.Join(h.dir, "config.toml"), []byte("brokers.b.driver = 'memory'\nqueues.q.broker = 'b'"),
		os.LookupEnv, []*drivers.Kind{&memdriver.Kind}))(t)
	c.Store, c.Plans = config.Store{Key: "the key of all hosts", Handlers: true}, plansOf(t, f.plans)
	h.config.Store(c)
	checktest.OK(t, "making the plug-in directory", os.MkdirAll(c.Plugins, 0o700))
	e := checktest.Must(engine.New(engine.Options{Logger: h.log.Logger()}))(t)
	o.ID, o.Name, o.Stores, o.Bucket, o.Peers = "a", "a", &h.stores, f.bucket, h.peers
	o.Leftover = func(context.Context, string) (string, error) { return "", nil }
	o.Plugins = plugindir.Options{Dir: c.Plugins, Engine: e, Config: h.config.Load, Logger: h.log.Logger()}
	h.Shipper = checktest.Must(shipping.Open(t.Context(), o))(t)
	checktest.OK(t, "Sync()", h.Sync(t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- h.Run(t.Context()) }()
	t.Cleanup(func() {
		checktest.OK(t, "Run()", <-ended)
		h.Close()
		checktest.OK(t, "closing the engine", e.Close(context.Background()))
	})
	return h
}

// A backup has brought back the values of a removed handler, whose customer may have been erased.
func TestValuesOfAnEarlierOwnerAreDeletedAfterAFailure(t *testing.T) {
	f := planning(t)
	var failNext atomic.Bool
	var cleared atomic.Int32
	a := f.joinWith(shipping.Options{ClearValues: func(context.Context, string, string) error {
		if failNext.Swap(false) {
			return drivers.ErrClosed
		}
		cleared.Add(1)
		return nil
	}})
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})
	backup := f.board.Snapshot()
	checktest.Must(a.Remove(t.Context(), "job", shipping.Removal{}))(t)
	a.deployInPlan('B', shipping.Upload{Customer: "bolt"})
	before := cleared.Load()
	failNext.Store(true)
	f.board.Restore(backup)
	hosttest.Eventually(t, patience, "a second try to delete the restored values", func() bool { return cleared.Load() > before })
}

// A move without the spent budget would give the customer a new one.
func TestHandlerKeepsItsPlanIfItsBudgetCannotMove(t *testing.T) {
	f := planning(t)
	f.plans = "plans.basic.customer.limits = [{ cpu = '1m/d' }]\nplans.gold.customer.limits = [{ cpu = '1h/d' }]"
	var limiter atomic.Pointer[limit.Limiter]
	a := f.joinWith(shipping.Options{Limiter: limiter.Load})
	a.deployInPlan('A', shipping.Upload{Customer: "acme"})

	var budgets shippingtest.Bucket
	budgets.Hook(func(string, string) error { return errors.New("the store is down") })
	limiter.Store(limit.New(limit.Options{Bucket: &budgets, Lease: time.Minute, Logger: slog.New(slog.DiscardHandler)}))
	if err := a.Move(t.Context(), a.Owners.All()[0], "gold", time.Now()); err == nil || !strings.Contains(err.Error(), "move the budgets of job") {
		t.Errorf("Move() = %v, want that it could not move the budgets", err)
	}
	checktest.Equal(t, "the plan after the failed move", a.Owners.Of("job").Plan, "basic")
}

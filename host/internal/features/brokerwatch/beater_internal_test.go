package brokerwatch

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestWhichBrokersHaveARestoreCounter(t *testing.T) {
	const text = `
brokers = { store = { driver = "values" }, own = { driver = "values" }, foreign = { driver = "values" }, plain = { driver = "plain" } }
queues = { a = { broker = "own" }, b = { broker = "foreign", create = false }, c = { broker = "plain" }, d = { broker = "store" } }
store = { broker = "store" }`
	kinds := []*drivers.Kind{{Name: "values", Values: true}, {Name: "plain"}}
	c := checktest.Must(config.Parse("config.toml", []byte(text), os.LookupEnv, kinds))(t)
	w := newWatch(&feature.Site{Config: func() *config.Config { return c }, Log: slog.New(slog.DiscardHandler),
		Lists: &sharedlist.Set{RestoreCounter: func(broker string) *restores.Counter {
			return map[bool]*restores.Counter{true: restores.New(nil, nil)}[broker != "plain"]
		}}})
	checktest.Equal(t, "the brokers", slices.Sorted(maps.Keys(w.counters)), []string{"own", "store"})
	checktest.Equal(t, "whether they are optional", []bool{w.counters["own"].optional, w.counters["store"].optional}, []bool{true, false})
}

func TestABrokerThatRefusesIsRarelyAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var bucket shippingtest.Bucket
		var log strings.Builder
		var refusal, away error
		requests := 0
		bucket.Hook(func(string, string) error { requests++; return refusal })
		p := &beater{Counter: restores.New(&bucket, nil), optional: true, log: slog.New(slog.NewTextHandler(&log, nil))}
		pass := func(d time.Duration) int {
			requests = 0
			for range d / lookEvery {
				time.Sleep(lookEvery)
				if err := p.look(t.Context(), func(context.Context) error { return away }); err != nil && !errors.Is(err, refusal) {
					t.Fatal(err)
				}
			}
			return requests
		}
		refusal = errors.New("no permission")
		checktest.Equal(t, "the requests in the first hour", pass(time.Hour), 5)
		checktest.Equal(t, "the warnings", strings.Count(log.String(), "WARN"), 1)
		refusal = nil
		pass(longestRest)
		checktest.Equal(t, "the requests in a minute with the permission", pass(time.Minute), 12)
		refusal, away = errors.New("no connection"), errors.New("no connection")
		checktest.Equal(t, "the requests in a minute while the broker is away", pass(time.Minute), 12)
	})
}

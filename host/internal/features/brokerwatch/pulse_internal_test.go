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
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestHostsNoticeThatTheirBrokerHasGoneBack(t *testing.T) {
	for _, fault := range []string{"restored", "emptied", "emptied, and a new host is first"} {
		synctest.Test(t, func(t *testing.T) {
			d := stagetest.Must(memdriver.Kind.Open(t.Context(), drivers.Settings{}, drivers.OpenOptions{}))(t)
			defer d.Close(t.Context())
			bucket := stagetest.Must(d.(drivers.KeyValue).OpenBucket(t.Context(), drivers.BucketOptions{Name: "hosts"}))(t)
			newHost := func() *pulse { return &pulse{bucket: bucket.(cas.ReadBucket), log: slog.New(slog.DiscardHandler)} }
			hosts := []*pulse{newHost(), newHost()}
			pass := func(rounds int) {
				for range rounds {
					time.Sleep(lookEvery)
					for _, h := range hosts {
						stagetest.OK(t, "beat()", h.beat(t.Context()))
					}
				}
			}
			report := func(want *gap) {
				t.Helper()
				for _, h := range hosts {
					stagetest.Equal(t, fault+": the gap", h.recentGap(), want)
				}
			}
			pass(3)
			backup, want := stagetest.Must(bucket.Get(t.Context(), []byte(pulseKey)))(t), gap{From: time.Now().UTC()}
			pass(3)
			report(nil)

			if fault == "restored" {
				stagetest.OK(t, "Put()", bucket.Put(t.Context(), []byte(pulseKey), backup, 0))
			} else {
				stagetest.OK(t, "Delete()", bucket.Delete(t.Context(), []byte(pulseKey)))
				want.From = time.Time{}
			}
			if fault == "emptied, and a new host is first" {
				hosts = append([]*pulse{newHost()}, hosts...)
			}
			want.Noticed = time.Now().Add(lookEvery).UTC()
			pass(2)
			hosts = append(hosts, newHost())
			pass(1)
			report(&want)
			pass(int(gapLasts / lookEvery))
			report(nil)
		})
	}
}

func TestWhichBrokersHaveAPulse(t *testing.T) {
	const text = `
brokers = { store = { driver = "values" }, own = { driver = "values" }, foreign = { driver = "values" }, plain = { driver = "plain" } }
queues = { a = { broker = "own" }, b = { broker = "foreign", create = false }, c = { broker = "plain" }, d = { broker = "store" } }
store = { broker = "store" }`
	kinds := []*drivers.Kind{{Name: "values", Values: true}, {Name: "plain"}}
	c := stagetest.Must(config.Parse("config.toml", []byte(text), os.LookupEnv, kinds))(t)
	w := newWatch(&feature.Site{Config: func() *config.Config { return c }, Log: slog.New(slog.DiscardHandler),
		Bucket: func(string, drivers.BucketOptions) feature.Bucket { return nil }})
	stagetest.Equal(t, "the brokers", slices.Sorted(maps.Keys(w.pulses)), []string{"own", "store"})
	stagetest.Equal(t, "whether they are optional", []bool{w.pulses["own"].optional, w.pulses["store"].optional}, []bool{true, false})
}

func TestABrokerThatRefusesIsRarelyAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var bucket shippingtest.Bucket
		var log strings.Builder
		var refusal, away error
		requests := 0
		bucket.Hook(func(string, string) error { requests++; return refusal })
		p := &pulse{bucket: &bucket, optional: true, log: slog.New(slog.NewTextHandler(&log, nil))}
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
		stagetest.Equal(t, "the requests in the first hour", pass(time.Hour), 5)
		stagetest.Equal(t, "the warnings", strings.Count(log.String(), "WARN"), 1)
		refusal = nil
		pass(longestRest)
		stagetest.Equal(t, "the requests in a minute with the permission", pass(time.Minute), 12)
		refusal, away = errors.New("no connection"), errors.New("no connection")
		stagetest.Equal(t, "the requests in a minute while the broker is away", pass(time.Minute), 12)
	})
}

package brokerwatch

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/internal/stage/stagetest"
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

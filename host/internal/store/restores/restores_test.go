package restores

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

const lookEvery = 5 * time.Second

var errDown = errors.New("the broker is down")

func TestHostsNoticeThatTheirBrokerHasGoneBack(t *testing.T) {
	for _, fault := range []string{"restored", "emptied", "emptied, and a new host is first"} {
		synctest.Test(t, func(t *testing.T) {
			d := checktest.Must(memdriver.Kind.Open(t.Context(), drivers.Settings{}, drivers.OpenOptions{}))(t)
			defer d.Close(t.Context())
			bucket := checktest.Must(d.(drivers.KeyValue).OpenBucket(t.Context(), drivers.BucketOptions{Name: "hosts"}))(t)
			newHost := func() *Counter { return New(bucket.(cas.ReadBucket), slog.New(slog.DiscardHandler)) }
			hosts := []*Counter{newHost(), newHost()}
			pass := func(rounds int) {
				for range rounds {
					time.Sleep(lookEvery)
					for _, h := range hosts {
						checktest.OK(t, "Beat()", h.Beat(t.Context()))
					}
				}
			}
			report := func(want Gap) {
				t.Helper()
				for _, h := range hosts {
					checktest.Equal(t, fault+": the gap", h.Gap(), want)
				}
			}
			pass(3)
			backup, want := checktest.Must(bucket.Get(t.Context(), []byte(Key)))(t), Gap{From: time.Now().UTC()}
			pass(3)
			report(Gap{})

			if fault == "restored" {
				checktest.OK(t, "Put()", bucket.Put(t.Context(), []byte(Key), backup, 0))
			} else {
				checktest.OK(t, "Delete()", bucket.Delete(t.Context(), []byte(Key)))
				want.From = time.Time{}
			}
			if fault == "emptied, and a new host is first" {
				hosts = append([]*Counter{newHost()}, hosts...)
			}
			want.Noticed = time.Now().Add(lookEvery).UTC()
			pass(2)
			hosts = append(hosts, newHost())
			pass(1)
			report(want)
			checktest.Equal(t, "whether it is recent", want.Recent(), true)
			pass(int(GapLasts / lookEvery))
			checktest.Equal(t, "whether it is recent after an hour", hosts[0].Gap().Recent(), false)
		})
	}
}

// Only host b has seen the beat after the backup. So host a notices nothing, and beats on the restored counter before b looks.
func TestGapBeginsAtTheBackupIfAnotherHostHasGoneOn(t *testing.T) {
	for _, olderHost := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var bucket shippingtest.Bucket
			a, b := New(&bucket, slog.New(slog.DiscardHandler)), New(&bucket, slog.New(slog.DiscardHandler))
			beat := func(p *Counter) time.Time {
				time.Sleep(lookEvery)
				checktest.OK(t, "Beat()", p.Beat(t.Context()))
				return time.Now().UTC()
			}
			want := beat(a)
			backup := bucket.Snapshot()
			beat(b) // it only reads
			lost := beat(b)
			bucket.Restore(backup)
			beat(a)
			if olderHost { // it writes no "before", so the lost beat is the earliest time that b knows
				bucket.Restore(map[string][]byte{Key: bytes.Replace(bucket.Snapshot()[Key], []byte(`"before"`), []byte(`"unknown"`), 1)})
				want = lost
			}
			beat(b)
			checktest.Equal(t, "the beginning of the gap", b.Gap().From, want)
		})
	}
}

func TestCounterThatCannotBeReadIsLeftAlone(t *testing.T) {
	for text, want := range map[string]string{`{"format":2}`: "the restore counter", "{": "the restore counter: unexpected end", "{}": errDown.Error()} {
		var b shippingtest.Bucket
		b.Restore(map[string][]byte{Key: []byte(text)})
		b.Hook(func(call, _ string) error {
			return map[bool]error{true: errDown}[text == "{}" && strings.EqualFold(call, "get")]
		})
		if err := New(&b, nil).Beat(t.Context()); err == nil || !strings.Contains(err.Error(), want) ||
			string(b.Snapshot()[Key]) != text {
			t.Errorf("Beat() on %s = %v, and leaves %s; want %q", text, err, b.Snapshot()[Key], want)
		}
	}
}

func TestCheckWritesOnlyAfterALoss(t *testing.T) {
	var b shippingtest.Bucket
	p := New(&b, slog.New(slog.DiscardHandler))
	checktest.OK(t, "Beat()", p.Beat(t.Context()))
	backup := b.Snapshot()
	checktest.OK(t, "Check()", p.Check(t.Context()))
	checktest.Equal(t, "the values after Check()", b.Snapshot(), backup)
	checktest.OK(t, "Beat()", p.Beat(t.Context()))
	b.Restore(backup)
	checktest.OK(t, "Check()", p.Check(t.Context()))
	other := New(&b, slog.New(slog.DiscardHandler))
	checktest.OK(t, "Check()", other.Check(t.Context()))
	checktest.Equal(t, "whether another host finds the gap", other.Gap().Recent() && other.Gap().Equal(p.Gap()), true)
}

func TestLostBeatThatAnotherHostHasRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var bucket shippingtest.Bucket
		a, b := New(&bucket, slog.New(slog.DiscardHandler)), New(&bucket, nil)
		checktest.OK(t, "Beat()", errors.Join(b.Beat(t.Context()), a.Check(t.Context())))
		backup := bucket.Snapshot()
		checktest.OK(t, "Beat()", a.Beat(t.Context()))
		bucket.Restore(backup)
		time.Sleep(time.Second)
		checktest.OK(t, "Beat()", errors.Join(b.Beat(t.Context()), a.Check(t.Context())))
		checktest.Equal(t, "whether the loss is noticed", a.Gap().Recent(), true)
	})
}

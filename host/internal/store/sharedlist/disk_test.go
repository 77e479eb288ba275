package sharedlist_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

func (h *host) beat(times int) {
	for range times {
		time.Sleep(5 * time.Second)
		checktest.OK(h.t, "Beat()", h.restoreCounter.Beat(h.t.Context()))
	}
}

func TestWhatStoppedHostsWriteBack(t *testing.T) {
	// The backup has "kept ended". The disk of older has "kept ended brief" too, and that of latest has "kept later".
	type site struct {
		*shippingtest.Bucket
		t             *testing.T
		older, latest *host
	}
	restart := func(s site, h *host) *host { return open(s.t, s.Bucket, h.set.Data) }
	for name, tc := range map[string]struct {
		before func(s site) // the start of latest
		want   string
	}{
		"alone":                     {func(site) {}, "kept later"},
		"after an older disk":       {func(s site) { restart(s, s.older).read() }, "kept later"},
		"after an empty disk":       {func(s site) { h := start(s.t, s.Bucket); h.beat(50); h.do("+new") }, "kept later new"},
		"after a change of its own": {func(s site) { restart(s, s.latest).do("-later") }, "kept"},
		"killed when it had noticed": {func(s site) {
			checktest.OK(s.t, "Check()", restart(s, s.latest).restoreCounter.Check(s.t.Context()))
		}, "kept later"},
		"at another store": {func(s site) { s.Restore(map[string][]byte{}); start(s.t, s.Bucket).do("+other") }, "other"},
		"at another store that was restored": {func(s site) {
			s.Restore(map[string][]byte{})
			h := start(s.t, s.Bucket)
			backup := s.Snapshot()
			h.do("+other")
			s.Restore(backup)
			h.read()
		}, "other"},
		"at an empty store": {func(s site) { s.Restore(map[string][]byte{}) }, ""},
		"with the disk of the last release": {func(s site) {
			const text = `{"all":[{"name":"stale","at":"2000-01-01T00:00:09Z"}],"revisions":[946684809001]}`
			for _, h := range []*host{s.older, s.latest} {
				checktest.OK(s.t, "removing", os.Remove(h.set.File("b", restores.Key)))
				checktest.OK(s.t, "writing", os.WriteFile(h.set.File("b", kind.Key), []byte(text), 0o600))
			}
		}, "kept ended"},
		"an older host's resume after the repair": {func(s site) {
			restart(s, s.latest).read()
			restart(s, s.older).read()
			writeAsOlder(s.t, s.Bucket, "{}")
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &shippingtest.Bucket{}
				s := site{b, t, start(t, b), start(t, b)}
				s.latest.do("+kept", "+ended")
				backup := b.Snapshot()
				s.older.do("+brief")
				s.latest.do("-brief", "-ended", "+later")
				time.Sleep(time.Second)
				b.Restore(backup)
				tc.before(s)
				h := restart(s, s.latest)
				h.read()
				checktest.Equal(t, "the copies that the host has used", h.got, []string{tc.want})
				checktest.Equal(t, "the copies of later starts", []string{restart(s, s.older).read(), start(t, b).read()}, []string{tc.want, tc.want})
			})
		})
	}
}

func TestCopyFromLongBeforeTheBackupAddsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &shippingtest.Bucket{}
		away, h := start(t, b), start(t, b)
		away.do("+ended")
		writeAsOlder(t, b, "{}")
		h.read()
		h.beat(20)
		backup := b.Snapshot()
		h.do("+later")
		b.Restore(backup)
		open(t, b, h.set.Data).read()
		checktest.Equal(t, "the list", open(t, b, away.set.Data).read(), "later")
	})
}

func TestHostUsesItsDiskUntilItCanWriteBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &shippingtest.Bucket{}
		h := start(t, b)
		backup := b.Snapshot()
		h.do("+later")
		b.Restore(backup)
		b.Hook(func(_, key string) error { return map[bool]error{true: errDown}[key == kind.Key] })
		h = open(t, b, h.set.Data)
		checktest.Equal(t, "Refresh() fails", h.Refresh(t.Context()) != nil, true)
		b.Hook(nil)
		h.read()
		checktest.Equal(t, "the copies", h.got, []string{"later from the disk", "later"})
	})
}

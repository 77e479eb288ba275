package sharedlist_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/restores"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

type pause struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

type pauses struct {
	All []pause `json:"all,omitempty"`
}

var kind = sharedlist.Kind[pauses]{Name: "pauses", Key: "list", Merge: func(l *pauses, own pauses, until time.Time) {
	l.All = sharedlist.Entries(l.All, own.All, until, func(p pause) time.Time { return p.At })
}}

var errDown = errors.New("the broker is down")

func (l pauses) String() string {
	var names []string
	for _, p := range l.All {
		names = append(names, p.Name)
	}
	return strings.Join(names, " ")
}

// host has one list. It reads it only when the test says so.
type host struct {
	*sharedlist.List[pauses]
	t              *testing.T
	set            *sharedlist.Set
	restoreCounter *restores.Counter
	log            checktest.Log
	got            []string // by Changed
}

func open(t *testing.T, b *shippingtest.Bucket, data string) *host {
	h := &host{t: t}
	h.set = &sharedlist.Set{Data: data, Log: h.log.Logger(), Bucket: func(string, bool) cas.ReadBucket { return b },
		RestoreCounter: func(string) *restores.Counter { return h.restoreCounter }}
	h.restoreCounter = restores.Open(b, h.set.File("b", restores.Key), h.log.Logger())
	h.List = sharedlist.Open(h.set, sharedlist.Options[pauses]{Kind: kind, Broker: "b", Changed: func(l pauses, fromDisk bool) {
		h.got = append(h.got, l.String()+map[bool]string{true: " from the disk"}[fromDisk])
	}})
	return h
}

func start(t *testing.T, b *shippingtest.Bucket) *host {
	h := open(t, b, t.TempDir())
	checktest.OK(t, "Beat()", h.restoreCounter.Beat(t.Context()))
	h.read()
	return h
}

func (h *host) read() string {
	h.t.Helper()
	checktest.OK(h.t, "Refresh()", h.set.Refresh(h.t.Context()))
	return h.Now().String()
}

// do begins the pause +NAME, or ends -NAME.
func (h *host) do(changes ...string) {
	h.t.Helper()
	for _, c := range changes {
		time.Sleep(time.Second)
		checktest.OK(h.t, "Change()", h.Change(h.t.Context(), func(l *pauses) error {
			if l.All = slices.DeleteFunc(l.All, func(p pause) bool { return p.Name == c[1:] }); c[0] == '+' {
				l.All = append(l.All, pause{c[1:], time.Now().UTC()})
			}
			return nil
		}))
	}
}

// writeAsOlder changes the list as a host does that knows no revisions.
func writeAsOlder(t *testing.T, b *shippingtest.Bucket, text string) {
	checktest.OK(t, "Change()", sharedlist.Keyed{Key: kind.Key, Bucket: b}.Change(t.Context(),
		func([]byte) ([]byte, error) { return []byte(text), nil }))
}

func TestWhatHostsWriteBack(t *testing.T) {
	// In each case, a and b know the pauses "kept" and "ended" at the backup. restore puts that backup back.
	type site struct {
		a, b    *host
		bucket  *shippingtest.Bucket
		restore func()
	}
	for name, tc := range map[string]struct {
		steps func(t *testing.T, s site)
		want  string
	}{
		"a pause, and the end of one": {func(_ *testing.T, s site) { s.a.do("+later", "-ended"); s.b.read(); s.restore() }, "kept later"},
		"to an emptied broker":        {func(_ *testing.T, s site) { s.a.do("-ended"); s.bucket.Restore(map[string][]byte{}) }, "kept"},
		"a host that lags adds nothing": {func(_ *testing.T, s site) {
			s.a.do("+later")
			s.b.read()
			s.a.do("-later")
			s.restore()
			s.a.read()
		}, "kept ended"},
		"a host that lags is first": {func(_ *testing.T, s site) {
			s.a.do("+later")
			s.b.read()
			s.a.do("-later", "+last")
			s.restore()
			s.b.read()
		}, "kept ended last"},
		"a resume after the restore holds": {func(_ *testing.T, s site) { s.a.do("+later"); s.b.read(); s.restore(); s.a.do("-later") },
			"kept ended"},
		"a new host changes the old list": {func(t *testing.T, s site) {
			s.a.do("+later", "-ended", "+last", "+latest")
			s.restore()
			c := start(t, s.bucket)
			c.do("+new")
			s.a.read()
			checktest.Equal(t, "the new host's copy", c.read(), "kept later last latest new")
		}, "kept later last latest new"},
		"a fast clock has made a revision": {func(t *testing.T, s site) {
			ahead := fmt.Sprintf(`"revisions":[%d]}`, time.Now().Add(time.Hour).UnixMilli())
			writeAsOlder(t, s.bucket, `{"all":[{"name":"fast","at":"2000-01-01T00:00:00Z"}],`+ahead)
			s.a.read()
			s.a.do("+later", "+last", "+latest")
			s.restore()
			start(t, s.bucket).do("+new")
			s.a.read()
		}, "fast later last latest new"},
		"an older host's resume is not a loss": {func(t *testing.T, s site) { writeAsOlder(t, s.bucket, "{}") }, ""},
		"nor is it after a restore": {func(t *testing.T, s site) {
			checktest.OK(t, "Beat()", s.a.restoreCounter.Beat(t.Context()))
			checktest.OK(t, "Beat()", s.a.restoreCounter.Beat(t.Context()))
			s.restore()
			for _, h := range []*host{s.a, s.b} {
				checktest.OK(t, "Check()", h.restoreCounter.Check(t.Context()))
				checktest.Equal(t, "whether the restore is noticed", h.restoreCounter.Gap().Recent(), true)
				h.read()
			}
			writeAsOlder(t, s.bucket, "{}")
		}, ""},
		"a host that was away for long adds nothing": {func(_ *testing.T, s site) {
			s.a.do("-ended")
			for range 20 {
				s.a.do("+other", "-other")
			}
			backup := s.bucket.Snapshot()
			s.a.do("+later")
			s.bucket.Restore(backup)
			s.a.read()
		}, "kept later"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bucket := &shippingtest.Bucket{}
				s := site{a: start(t, bucket), b: start(t, bucket), bucket: bucket}
				s.a.do("+kept", "+ended")
				s.b.read()
				backup := bucket.Snapshot()
				s.restore = func() { time.Sleep(time.Second); bucket.Restore(backup) }
				tc.steps(t, s)
				s.a.read()
				checktest.Equal(t, "the copies", []string{s.b.read(), s.a.read(), start(t, bucket).read()}, slices.Repeat([]string{tc.want}, 3))
			})
		})
	}
}

func TestHostNeverUsesTheRestoredList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &shippingtest.Bucket{}
		h := start(t, b)
		backup := b.Snapshot()
		h.do("+later")
		b.Restore(backup)
		for _, key := range []string{restores.Key, kind.Key} {
			b.Hook(func(_, k string) error { return map[bool]error{true: errDown}[k == key] })
			checktest.Equal(t, "Refresh() fails at the key "+key, errors.Is(h.Refresh(t.Context()), errDown), true)
		}
		b.Hook(nil)
		h.read()
		checktest.Equal(t, "the copies", h.got, []string{"", "later", "later"})
	})
}

func TestStartWithoutTheBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, data := &shippingtest.Bucket{}, t.TempDir()
		open(t, b, data).do("+first")
		start(t, b).do("-first", "+second")
		b.Hook(func(string, string) error { return errDown })
		h := open(t, b, data)
		checktest.Equal(t, "Refresh() fails", errors.Is(h.set.Refresh(t.Context()), errDown), true)
		began := time.Now()
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { h.set.Run(ctx) })
		time.Sleep(time.Minute + time.Second)
		checktest.Equal(t, "the failures", h.set.Failures(), map[string]sharedlist.Failure{"b": {Lists: []string{"pauses"}, Err: errDown, Since: began}})
		checktest.Equal(t, "the warnings", strings.Count(h.log.String(), "uses its last copy"), 1)
		b.Hook(nil)
		time.Sleep(sharedlist.ReadEvery)
		stop()
		running.Wait()
		checktest.Equal(t, "the copies", h.got, []string{"first from the disk", "second"})
		checktest.Equal(t, "the failures afterwards", len(h.set.Failures()), 0)
	})
}

func TestListIsReadOnlyAfterAChange(t *testing.T) {
	b := &shippingtest.Bucket{}
	h := start(t, b)
	put := func(key, value string) { checktest.OK(t, "Put()", b.Put(t.Context(), []byte(key), []byte(value), 0)) }
	put(restores.Key, `{"format":2}`) // which must not stop the list
	put("list", `{"format":2}`)
	h.read()
	put("list.version", "1")
	if err := h.Refresh(t.Context()); err == nil || !strings.Contains(err.Error(), "the list of pauses has format 2") {
		t.Errorf("Refresh() = %v, want the error for a newer format", err)
	}
	put("list", `{"all":[{"name":"first"}]}`)
	checktest.Equal(t, "the copy", h.read(), "first")
	put("list", `{`)
	checktest.Equal(t, "the copy with the same version", h.read(), "first")
	put("list.version", "2")
	checktest.Equal(t, "Refresh() of a damaged list fails", h.Refresh(t.Context()) != nil, true)
}

func TestGaugeOfAList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, board := &shippingtest.Bucket{}, &fill.Board{}
		h := start(t, b)
		h.Gauge = board.Add(fill.Store{Name: "pauses"})
		h.do("+first", "-unknown")
		const stored = `{"all":[{"name":"first","at":"2000-01-01T00:00:01Z"}],"revisions":[946684801000]}`
		checktest.Equal(t, "the stored list", string(b.Snapshot()["list"]), stored)
		checktest.Equal(t, "Size()", checktest.Must(h.Size(t.Context()))(t), drivers.BucketSize{Bytes: int64(len(stored)), MaxBytes: sharedlist.MaxBytes})
		err := h.Change(t.Context(), func(*pauses) error { return fmt.Errorf("no room: %w", drivers.ErrQuota) })
		checktest.Equal(t, "the error, and the problems", []any{errors.Is(err, drivers.ErrQuota), len(board.Problems())}, []any{true, 1})
	})
}

func TestImportJoinsTwoLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := &shippingtest.Bucket{}, &shippingtest.Bucket{}
		placeIn := func(b *shippingtest.Bucket) sharedlist.Place {
			return sharedlist.Keyed{Key: kind.Key, Bucket: b, Existing: b}
		}
		checktest.OK(t, "Import() of no list", kind.Import(t.Context(), placeIn(from), placeIn(to)))
		checktest.Equal(t, "the stored bytes", to.Size(), 0)
		cluster := start(t, to)
		cluster.do("+present")
		start(t, from).do("+moved")
		for range 2 {
			checktest.OK(t, "Import()", kind.Import(t.Context(), placeIn(from), placeIn(to)))
		}
		checktest.Equal(t, "the list", cluster.read(), "present moved")
	})
}

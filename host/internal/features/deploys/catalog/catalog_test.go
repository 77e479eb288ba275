package catalog_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

const key = "the key of all hosts"

type host struct {
	*catalog.Catalog
	t        *testing.T
	store    *shippingtest.Bucket
	dir      string
	restored int
}

func open(t *testing.T, store *shippingtest.Bucket, key, dir string) *host {
	t.Helper()
	h := &host{t: t, store: store, dir: dir}
	var err error
	h.Catalog, err = catalog.Open(t.Context(), catalog.Options{Bucket: store, Keys: seal.Keys{seal.Key(key)}, Own: filebucket.New(dir),
		Changed: func(record.Record) {}, Restored: func(record.Record) { h.restored++ }, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// join returns a new host that has read the store.
func join(t *testing.T, store *shippingtest.Bucket, key string) *host {
	t.Helper()
	h := open(t, store, key, t.TempDir())
	h.poll(false)
	return h
}

func (h *host) poll(all bool) {
	h.t.Helper()
	if err := h.Poll(h.t.Context(), all); err != nil {
		h.t.Fatalf("Poll(): %v", err)
	}
}

func (h *host) change(job string, by catalog.Author, serving int) error {
	return h.Change(h.t.Context(), job, by, func(r *record.Record) error { r.Serving = serving; return nil })
}

func (h *host) deploy(job string, serving int) {
	h.t.Helper()
	if err := h.change(job, catalog.Operator, serving); err != nil {
		h.t.Fatalf("Change(): %v", err)
	}
}

func (h *host) serves(what, job string, want int) {
	h.t.Helper()
	if r, _ := h.Get(job); r.Serving != want {
		h.t.Errorf("%s: the record of %s has version %d, want %d", what, job, r.Serving, want)
	}
}

// reports checks the host's troubles. With "", it must have none.
func (h *host) reports(want string) {
	h.t.Helper()
	got := fmt.Sprint(h.Troubles())
	if !strings.Contains(got, want) || (want == "" && got != "[]") {
		h.t.Errorf("Troubles() = %s, want %q", got, want)
	}
}

func shardKey(job string) string { return "records." + record.Key(job)[:2] }

func overwrite(store *shippingtest.Bucket, job string, edit func([]byte) []byte) {
	all := store.Snapshot()
	all[shardKey(job)] = edit(all[shardKey(job)])
	store.Restore(all)
}

func TestChangesReachAllHosts(t *testing.T) {
	store := &shippingtest.Bucket{}
	a, b := join(t, store, key), join(t, store, key)
	a.deploy("job", 1)
	b.poll(false)
	b.serves("after a poll", "job", 1)
	join(t, store, key).serves("a new host", "job", 1)
	open(t, &shippingtest.Bucket{}, key, b.dir).serves("a restart without the store", "job", 1)
	b.reports("")
}

func TestConcurrentChangesAreAllMade(t *testing.T) {
	store := &shippingtest.Bucket{}
	var changing sync.WaitGroup
	for range 4 {
		h := join(t, store, key)
		changing.Go(func() {
			for range 10 {
				if err := h.Change(t.Context(), "job", catalog.Operator, func(r *record.Record) error { r.Serving++; return nil }); err != nil {
					t.Errorf("Change(): %v", err)
				}
			}
			h.reports("")
		})
	}
	changing.Wait()
	join(t, store, key).serves("after 40 changes", "job", 40)
}

// A host that has read the change counters just before the write must still find the change.
func TestAChangeAfterItsCounterIsFound(t *testing.T) {
	store := &shippingtest.Bucket{}
	a, b := join(t, store, key), join(t, store, key)
	store.Hook(func(call, key string) error {
		if call == "put" && key == shardKey("job") {
			b.poll(false)
		}
		return nil
	})
	a.deploy("job", 1)
	b.poll(false)
	b.serves("after the next poll", "job", 1)
}

func TestAChangeIsFoundAfterFailedReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &shippingtest.Bucket{}
		a, b := join(t, store, key), join(t, store, key)
		store.Hook(func(call, key string) error {
			if call == "put" && key == shardKey("job") {
				b.poll(false)
			}
			return nil
		})
		a.deploy("job", 1)
		store.Hook(func(_, key string) error { return map[string]error{shardKey("job"): errors.New("no route")}[key] })
		time.Sleep(time.Minute)
		if b.Poll(t.Context(), false) == nil {
			t.Error("Poll() has succeeded without reading the changed shard")
		}
		store.Hook(nil)
		b.poll(false)
		b.serves("when the store answers again", "job", 1)
	})
}

func TestInventedJobsMakeFewTroubles(t *testing.T) {
	var records []string
	for n := 0; len(records) < 50; n++ {
		if job := fmt.Sprint("job", n); shardKey(job) == shardKey("job") {
			records = append(records, fmt.Sprintf("%q:{}", job))
		}
	}
	store := &shippingtest.Bucket{}
	store.Restore(map[string][]byte{shardKey("job"): []byte(`{"records":{` + strings.Join(records, ",") + `}}`)})
	if got := len(join(t, store, key).Troubles()); got != 5 {
		t.Errorf("50 invented jobs make %d troubles, want 4 with a name and 1 for the rest", got)
	}
}

func TestAnIdleHostReadsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &shippingtest.Bucket{}
		h := join(t, store, key)
		for n := range 50 {
			h.deploy(fmt.Sprint("job", n), 1)
		}
		h.poll(false)
		time.Sleep(time.Minute)
		h.poll(false)
		calls := 0
		store.Hook(func(string, string) error { calls++; return nil })
		h.poll(false)
		if calls != 1 {
			t.Errorf("a poll made %d requests, want 1", calls)
		}
	})
}

func TestWrongRecordsAreRepaired(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(store *shippingtest.Bucket, old map[string][]byte)
		want  string
	}{
		"an old state": {func(s *shippingtest.Bucket, old map[string][]byte) { s.Restore(old) }, "an older record"},
		"an old record without its change counter": {func(s *shippingtest.Bucket, old map[string][]byte) {
			overwrite(s, "job", func([]byte) []byte { return old[shardKey("job")] })
		}, "an older record"},
		"a lost store": {func(s *shippingtest.Bucket, _ map[string][]byte) { s.Restore(nil) }, "lost the job's record"},
		"damage": {func(s *shippingtest.Bucket, _ map[string][]byte) {
			overwrite(s, "job", func(b []byte) []byte { return b[:20] })
		}, "lost the job's record"},
		"an edit": {func(s *shippingtest.Bucket, _ map[string][]byte) {
			overwrite(s, "job", func(b []byte) []byte {
				return bytes.Replace(bytes.Replace(b, []byte(`"serving":2`), []byte(`"serving":6`), 1), []byte(`"revision":`), []byte(`"revision":9`), 1)
			})
		}, "not authenticated"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &shippingtest.Bucket{}
				h := join(t, store, key)
				h.deploy("job", 1)
				h.poll(false)
				old := store.Snapshot()
				h.deploy("job", 2)
				for _, restart := range []bool{false, false, true} {
					time.Sleep(time.Minute)
					c.spoil(store, old)
					if restart {
						h = open(t, store, key, h.dir)
					}
					h.restored = 0
					h.poll(false)
					h.serves("the host", "job", 2)
					h.reports(c.want)
					join(t, store, key).serves("a host that joins afterwards", "job", 2)
					if h.restored != 1 {
						t.Errorf("Restored was called %d times, want 1", h.restored)
					}
				}
				h.poll(true)
				h.reports(c.want)
				time.Sleep(61 * time.Minute)
				h.reports("")
			})
		})
	}
}

func TestRecordsOfAnotherKeyAreNotUsed(t *testing.T) {
	store := &shippingtest.Bucket{}
	h, stranger := join(t, store, key), join(t, store, "another key")
	h.deploy("own", 1)
	stranger.deploy("job", 7)
	stranger.poll(true)
	h.poll(false)
	h.serves("a forged job", "job", 0)
	h.reports("not authenticated")
	join(t, store, key).serves("after a host with a wrong key has run", "own", 1)
	h.deploy("job", 1)
	h.reports("")
}

func TestARecordCannotMoveToAnotherJob(t *testing.T) {
	other := "job0"
	for n := 1; shardKey(other) != shardKey("job"); n++ {
		other = fmt.Sprint("job", n)
	}
	store := &shippingtest.Bucket{}
	join(t, store, key).deploy("job", 1)
	overwrite(store, "job", func(b []byte) []byte { return bytes.Replace(b, []byte(`"job":{`), []byte(`"`+other+`":{`), 1) })
	h := join(t, store, key)
	if len(h.All()) != 0 {
		t.Errorf("All() = %+v, want no record", h.All())
	}
	h.reports("not authenticated")
}

// A new host that is given an old record with a running canary decides about that canary. This must not undo later changes.
func TestADecisionOnAnOldRecordLoses(t *testing.T) {
	store := &shippingtest.Bucket{}
	h := join(t, store, key)
	h.deploy("job", 1)
	old := store.Snapshot()
	if err := h.change("job", catalog.Hosts, 2); err != nil {
		t.Fatal(err)
	}
	store.Restore(old)
	fresh := join(t, store, key)
	if err := fresh.change("job", catalog.Hosts, 3); err != nil {
		t.Fatal(err)
	}
	h.poll(false)
	fresh.poll(false)
	h.serves("the host that has decided first", "job", 2)
	fresh.serves("after the repair", "job", 2)
}

func TestADeployToAnEmptiedStoreWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &shippingtest.Bucket{}
		h := join(t, store, key)
		h.deploy("job", 1)
		h.deploy("job", 2)
		store.Restore(nil)
		time.Sleep(time.Second)
		join(t, store, key).deploy("job", 3)
		h.poll(false)
		h.serves("a host that knew the old store", "job", 3)
	})
}

func TestChangingTheKey(t *testing.T) {
	store := &shippingtest.Bucket{}
	a := join(t, store, key)
	a.deploy("job", 1)
	b := join(t, store, key)
	a = open(t, store, "the new key", a.dir)
	a.poll(false)
	b.poll(false)
	b.serves("a host that still has the old key", "job", 1)
	join(t, store, "the new key").serves("a new host", "job", 1)
	a.reports("")

	elsewhere := &shippingtest.Bucket{}
	moved := open(t, elsewhere, "the key of another installation", b.dir)
	moved.poll(false)
	moved.reports("another [store] key")
	if len(elsewhere.Snapshot()) != 0 {
		t.Errorf("a host has written %d values to the store of another installation, want none", len(elsewhere.Snapshot()))
	}
}

func TestNewerFormatsStay(t *testing.T) {
	store := &shippingtest.Bucket{}
	h := join(t, store, key)
	h.deploy("job", 1)
	sealed, err := seal.Key(key).Marshal("the record of job job", map[string]any{"format": 2, "revision": "soon"})
	if err != nil {
		t.Fatal(err)
	}
	for _, newer := range []string{`{"format":2}`, `{"records":{"job":` + string(sealed) + `}}`} {
		overwrite(store, "job", func([]byte) []byte { return []byte(newer) })
		h.poll(true)
		h.serves("beside a newer format", "job", 1)
		h.reports("format 2")
		if err := h.change("job", catalog.Operator, 2); !errors.As(err, new(*stored.NewerError)) {
			t.Errorf("Change() failed with %v, want a NewerError", err)
		}
		if got := string(store.Snapshot()[shardKey("job")]); got != newer {
			t.Errorf("the store has %s, want %s", got, newer)
		}
	}
}

func TestAnUnconfirmedChangeSaysSo(t *testing.T) {
	store := &shippingtest.Bucket{}
	h := join(t, store, key)
	store.Hook(func(call, key string) error {
		if call == "put" && key == shardKey("job") {
			return context.DeadlineExceeded
		}
		return nil
	})
	if err := h.change("job", catalog.Operator, 1); !errors.Is(err, catalog.ErrUnsure) {
		t.Errorf("Change() failed with %v, want ErrUnsure", err)
	}
	h.serves("after the error", "job", 0)
}

func TestADamagedCopyIsReadFromTheStore(t *testing.T) {
	store := &shippingtest.Bucket{}
	h := join(t, store, key)
	h.deploy("job", 1)
	if err := os.WriteFile(filepath.Join(h.dir, record.Key("job")), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h = open(t, store, key, h.dir)
	h.poll(false)
	h.serves("after the restart", "job", 1)
}

// testdata/format1.json is a shard as format 1 has stored it. Never change it.
func TestFormat1(t *testing.T) {
	text, err := os.ReadFile("testdata/format1.json")
	if err != nil {
		t.Fatal(err)
	}
	store := &shippingtest.Bucket{}
	store.Restore(map[string][]byte{"records.5e": text})
	r, _ := join(t, store, key).Get("job")
	v, _ := r.Version(r.Serving)
	got := fmt.Sprintf("%d %s %s %s %s %s %d %+v", r.Last, v.Digest, v.Module, v.Sidecar, v.Token, v.Label, r.Running().Version, r.Running().Rules)
	if want := "2 d1 m1 s1 ci abc 2 {Percent:10 Successes:100 Failures:3 PatienceMS:0}"; got != want {
		t.Errorf("the record has %s, want %s", got, want)
	}
}

// peeking counts the cheap reads of a bucket.
type peeking struct {
	*shippingtest.Bucket
	peeks int
}

func (b *peeking) Peek(ctx context.Context, key []byte) ([]byte, error) {
	b.peeks++
	return b.Get(ctx, key)
}

// Only the poll that is repeated all the time may take the answer of a replica.
func TestOnlyFollowPeeks(t *testing.T) {
	store := &peeking{Bucket: &shippingtest.Bucket{}}
	c, err := catalog.Open(t.Context(), catalog.Options{Bucket: store, Keys: seal.Keys{seal.Key(key)}, Own: filebucket.New(t.TempDir()),
		Changed: func(record.Record) {}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	h, other := &host{Catalog: c, t: t}, join(t, store.Bucket, key)
	h.poll(false)
	h.deploy("own", 1)
	for version := 1; version <= 3; version++ {
		other.deploy(fmt.Sprint("job", version), version)
		if err := h.Follow(t.Context()); err != nil || store.peeks != version {
			t.Fatalf("Follow() = %v after %d peeks, want %d", err, store.peeks, version)
		}
		h.serves("after Follow", fmt.Sprint("job", version), version)
	}
}

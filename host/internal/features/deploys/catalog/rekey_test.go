package catalog_test

import (
	"context"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

func TestRekeyRewritesOnlyWhatHasAnOldKey(t *testing.T) {
	const next = "the next key of all hosts"
	ctx, store, keys := t.Context(), &shippingtest.Bucket{}, seal.Keys{seal.Key(next), seal.Key(key)}
	vault := checktest.Must(seal.Key(key).Vault("old", "owner"))(t)
	checktest.OK(t, "Change()", join(t, store, key).Change(ctx, "old", catalog.Operator, func(r *record.Record) error {
		r.Owner = ownership.Owner{ID: "owner", Secrets: map[string][]byte{"A": vault.Encrypt("A", "value")}}
		return nil
	}))
	before, _ := join(t, store, key).Get("old")
	join(t, store, next).deploy("new", 1)
	join(t, store, "a key of others").deploy("foreign", 1)
	overwrite(store, "damaged", func([]byte) []byte { return []byte("{") })
	overwrite(store, "newer", func([]byte) []byte { return []byte(`{"format":2}`) })
	census := func(what string, take func(context.Context, cas.ReadBucket, seal.Keys) (catalog.Census, error), old int) {
		t.Helper()
		got := checktest.Must(take(ctx, store, keys))(t)
		slices.Sort(got.Jobs)
		checktest.Equal(t, what, got, catalog.Census{Jobs: []string{"new", "old"}, OldRecords: old, OldSecrets: old, Foreign: 1, Newer: 1})
	}

	values := store.Snapshot()
	census("Count()", catalog.Count, 1)
	checktest.Equal(t, "the store after Count()", store.Snapshot(), values)
	census("Rekey()", catalog.Rekey, 1)
	values = store.Snapshot()
	census("a second Rekey()", catalog.Rekey, 0)
	checktest.Equal(t, "the store after a second Rekey()", store.Snapshot(), values)

	h := join(t, store, next)
	after, _ := h.Get("old")
	checktest.Equal(t, "the revision and the rekeys", []int64{after.Revision, int64(after.Rekeys)}, []int64{before.Revision, 1})
	checktest.Equal(t, "what is withheld", []bool{h.Withheld("old"), h.Withheld("foreign"), h.LacksKey()}, []bool{false, true, true})
	h.deploy("foreign", 2)
	checktest.Equal(t, "what is withheld after a deploy", []bool{h.Withheld("foreign"), h.LacksKey()}, []bool{false, false})
}

func TestASecretOfAnotherKeyShows(t *testing.T) {
	h := join(t, &shippingtest.Bucket{}, key)
	checktest.OK(t, "Change()", h.Change(t.Context(), "job", catalog.Operator, func(r *record.Record) error {
		r.CanarySecrets = map[string][]byte{"A": make([]byte, seal.Overhead)}
		return nil
	}))
	checktest.Equal(t, "LacksKey()", h.LacksKey(), true)
}

func TestAChangeOfARestoredRecordIsMerged(t *testing.T) {
	store := &shippingtest.Bucket{}
	add := func(h *host, digest string) {
		checktest.OK(t, "Change()", h.Change(t.Context(), "job", catalog.Operator, func(r *record.Record) error {
			r.Serving = r.Add(record.Version{Digest: digest})
			return nil
		}))
	}
	a := join(t, store, key)
	add(a, "first")
	backup := store.Snapshot()
	add(a, "lost")
	store.Restore(backup)
	b := join(t, store, key)
	add(b, "later")
	checktest.OK(t, "Read()", a.Read(t.Context(), "job"))
	a.reports("versions that had the same number have got new ones")
	checktest.OK(t, "Read()", b.Read(t.Context(), "job"))
	for _, h := range []*host{a, b} {
		r, _ := h.Get("job")
		checktest.Equal(t, "the versions", r.Versions, []record.Version{{Number: 1, Digest: "first"}, {Number: 3, Digest: "lost"}, {Number: 4, Digest: "later"}})
		checktest.Equal(t, "the neighbours of the only job", len(h.Neighbours("job")), 0)
	}
}

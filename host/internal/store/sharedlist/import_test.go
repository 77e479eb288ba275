package sharedlist_test

import (
	"errors"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// An import that went on without the old list would end its pauses, and no error would say so.
func TestImportFailsIfItCannotReadTheList(t *testing.T) {
	old, next := &shippingtest.Bucket{}, &shippingtest.Bucket{}
	place := func(b *shippingtest.Bucket) sharedlist.Place {
		return sharedlist.Keyed{Key: kind.Key, Bucket: b, Existing: b}
	}
	checktest.OK(t, "Import() without a list", kind.Import(t.Context(), place(old), place(next)))
	checktest.Equal(t, "the bytes that an import without a list writes", next.Size(), 0)

	checktest.OK(t, "Add()", kind.Add(t.Context(), place(old), pauses{All: []pause{{Name: "acme"}}}))
	old.Hook(func(string, string) error { return errDown })
	if err := kind.Import(t.Context(), place(old), place(next)); !errors.Is(err, errDown) {
		t.Errorf("Import() from a broker that is down = %v, want %v", err, errDown)
	}
	old.Hook(nil)
	checktest.OK(t, "the repeated Import()", kind.Import(t.Context(), place(old), place(next)))
	checktest.Equal(t, "the imported pauses", start(t, next).read(), "acme")
}

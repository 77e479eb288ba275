package resultstore_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// Hosts share these bytes, and find them again after an upgrade.
func TestFormat1(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const endKey, labelKey = "ea8cd46fda911bb5a7dda88636910c62", "3d76747fdc5a0abcb59af10a72f7ea25"
		shared := newStore(t)
		for key, value := range map[string]string{
			endKey:   `{"row":{"id":"7","queue":"q","job":"job","attempt":1,"outcome":"success","settlement":"acked"}}` + "\ntea",
			labelKey: `{"job":"job","id":"7","ticket":"t","sent":"2026-01-01T00:00:00Z"}`,
		} {
			check(t, shared.Put(t.Context(), []byte(key), []byte(value), 0))
		}
		h := start(t, t.TempDir(), shared)
		l, err := h.Latest(t.Context(), "q", "", "7")
		if err != nil || l == nil || l.Ref != ref("t") {
			t.Fatalf("Latest() = %+v, %v, want %+v", l, err, ref("t"))
		}
		h.wantResult(l.Ref, []byte("tea"))

		check(t, shared.Put(t.Context(), []byte(endKey), []byte(`{"format":2}`), 0))
		if _, err := h.End(t.Context(), l.Ref); !errors.As(err, new(*stored.NewerError)) {
			t.Errorf("End() of a newer format = %v, want a NewerError", err)
		}
	})
}

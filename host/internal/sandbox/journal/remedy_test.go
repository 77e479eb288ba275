package journal_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

// A start from the beginning repeats a charge, so it is not the advice for a journal that is whole.
func TestRemedy(t *testing.T) {
	b := newBucket(t)
	add(t, open(t, newStore(t, b, "secret"), message(drivers.Tally{})), call("POST", true))
	damaged := changed{b, func(part []byte) []byte { return part[:3] }}
	for want, tt := range map[string]struct {
		store *journal.Store
		max   int64
	}{
		"put the earlier key back": {newStore(t, b, "other"), 4 << 20},
		"raise that limit":         {newStore(t, b, "secret"), 100},
		"repeats every request":    {newStore(t, damaged, "secret"), 4 << 20},
	} {
		m := message(drivers.Tally{Stalls: 1})
		m.Max = tt.max
		_, err := tt.store.Open(t.Context(), m)
		got := journal.Remedy(err)
		if !strings.Contains(got, want) || strings.Contains(got, "--from-start") != (want == "repeats every request") {
			t.Errorf("%v: %s, want %s", err, got, want)
		}
	}
}

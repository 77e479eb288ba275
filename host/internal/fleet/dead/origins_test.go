package dead

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

func TestOriginOfAFamilyServesItsCauses(t *testing.T) {
	origins := map[string]ledger.Origin{"family": {Began: time.Unix(1, 0), Digest: "of the family"}, "known": {Began: time.Unix(2, 0), Digest: "own"}}
	for id, want := range map[string]string{"new": "of the family", "known": "own"} {
		c := causes.Cause{ID: id, Family: "family", First: time.Unix(9, 0), Replayed: true}
		if AddOrigin(&c, origins); c.Digest != want {
			t.Errorf("the cause %s has begun with the version %q, want %q", id, c.Digest, want)
		}
	}
}

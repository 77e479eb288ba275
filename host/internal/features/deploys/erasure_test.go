package deploys_test

import (
	"errors"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// A host that was away during the removal of a handler may have stored values since.
func TestErasureDeletesTheValuesOfARemovedHandler(t *testing.T) {
	featuretest.Run(t, "plans.basic.kv = {}", func(t *testing.T, s *featuretest.Site) {
		a, key := s.Start("a"), []byte("k")
		a.DeployFor("basic", "acme", "theirs", hosttest.Puppet(t))
		a.DeployFor("basic", "globex", "others", hosttest.Puppet(t))
		owners := &featuretest.Of[shipping.Shipper](a).Owners
		theirs, others := s.Bucket(owners.Of("theirs").Bucket()), s.Bucket(owners.Of("others").Bucket())
		a.Call("DELETE /v1/handlers/theirs", nil).OK()
		checktest.OK(t, "Put()", errors.Join(theirs.Put(t.Context(), key, []byte("v"), 0), others.Put(t.Context(), key, []byte("v"), 0)))

		a.Call("DELETE /v1/customers/acme", nil).OK()
		if value, err := theirs.Get(t.Context(), key); !errors.Is(err, drivers.ErrNotFound) {
			t.Errorf("the erased customer's value is %q, %v; want none", value, err)
		}
		checktest.Equal(t, "the other customer's value", string(checktest.Must(others.Get(t.Context(), key))(t)), "v")
	})
}

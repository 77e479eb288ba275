package tape

import (
	"encoding/hex"
	"errors"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Journals and records have these values in them. A change needs a new format of both (docs/reference/compatibility.md).
func TestStoredValuesStay(t *testing.T) {
	sum := sumOf(&capability.Call{Name: "kv_put", Target: "key", Body: []byte("value"), TTL: time.Nanosecond})
	if got := hex.EncodeToString(sum[:]); got != "fd4d1c569369240aede37cb3d68ef89a" {
		t.Errorf("the sum of a call is %s", got)
	}
	if text := "cancelled: the run ended before the response arrived"; capability.ErrLeft.Error() != text {
		t.Errorf("a stored error %q is not recognised", text)
	}
	store, _ := builtin.Of("kv_get")
	for _, kind := range []string{
		"not granted",
		"too large",
		"not available",
		"malformed",
		"timed out",
		"not found",
		"exists already",
		"over the quota",
		"message too large for the broker",
		"invalid message",
		"not supported by this broker",
		"context deadline exceeded",
		"the signal did not come in time",
	} {
		if errors.Unwrap(store.Restore("text", kind)) == nil {
			t.Errorf("a stored error of the kind %q is not recognised", kind)
		}
	}
}

package engine

import (
	"encoding/hex"
	"slices"
	"testing"
	"time"
)

// Journals and records have these values in them. A change needs a new format of both (docs/compatibility.md).
func TestStoredValuesStay(t *testing.T) {
	sum := (&OutsideCall{Name: "kv_put", Target: "key", Body: []byte("value"), TTL: time.Nanosecond}).sum()
	if got := hex.EncodeToString(sum[:]); got != "fd4d1c569369240aede37cb3d68ef89a" {
		t.Errorf("the sum of a call is %s", got)
	}
	texts := []string{errLeft.Error()}
	for _, err := range outsideErrors {
		texts = append(texts, err.Error())
	}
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
		"cancelled: the run ended before the response arrived",
	} {
		if !slices.Contains(texts, kind) {
			t.Errorf("a stored error of the kind %q is not recognised", kind)
		}
	}
}

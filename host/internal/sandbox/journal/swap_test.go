package journal_test

import (
	"errors"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// drivers.Replacer is optional. Without it, the store can still create a value that hosts share.
func TestBucketWithoutReplace(t *testing.T) {
	store := newStore(t, struct{ drivers.Bucket }{newBucket(t)}, "secret")
	await := func(id string) error {
		m := storedMessage()
		m.ID = id
		j, err := store.Open(t.Context(), m)
		if err != nil {
			t.Fatalf("Open(%s): %v", id, err)
		}
		return j.Await(t.Context(), "paid", time.Hour)
	}
	if err := await("first"); err != nil {
		t.Errorf("Await() of the first message = %v, want no error", err)
	}
	if err := await("second"); !errors.Is(err, drivers.ErrUnsupported) {
		t.Errorf("Await() of the second message = %v, want %v", err, drivers.ErrUnsupported)
	}
}

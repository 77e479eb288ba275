package stored_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

func TestCheck(t *testing.T) {
	for _, old := range []string{``, `17`, `{}`, `{"format":1}`, `{"format":2}`, `[{"format":3}]`, `{"a":{"format":3}}`, `{"a":"format"}`} {
		if err := stored.Check("it", []byte(old), 2); err != nil {
			t.Errorf("%s: %v", old, err)
		}
	}
	const want = "it has format 3, and this guesthand reads up to format 2: use a newer guesthand"
	if err := stored.Check("it", []byte(`{"a": [], "format": 3}`), 2); err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}

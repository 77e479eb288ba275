package inner

import (
	"testing"
	"time"
)

func TestNoShareIsZero(t *testing.T) {
	carried := make([][]byte, 64)
	carried[0] = make([]byte, 1000)
	for n, share := range shares(200*time.Millisecond, carried) {
		if share <= 0 {
			t.Fatalf("module %d gets %s, want a limit that can refuse it", n, share)
		}
	}
}

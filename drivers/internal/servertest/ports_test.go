package servertest_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// A port is taken although no server listens on it yet. By chance alone, about 15 of these would be the same.
func TestPortsAreReserved(t *testing.T) {
	seen := map[int]bool{}
	for range 600 {
		port := servertest.FreePort(t)
		if seen[port] {
			t.Fatalf("got port %d twice", port)
		}
		seen[port] = true
	}
}

package author

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// skipIfShort is for tests in which the race detector has little to watch.
func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it loads large guests, and runs one message at a time")
	}
}

package author

import (
	"log"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	// The commands start their own program to compile modules, which here is the test binary.
	if len(os.Args) == 2 && os.Args[1] == "compile" {
		if err := engine.ServeCompiler(os.Stdin, os.Stdout); err != nil {
			log.Fatal(err)
		}
		return
	}
	os.Exit(tests.Run())
}

// skipIfShort is for tests in which the race detector has little to watch.
func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it loads large guests, and runs one message at a time")
	}
}

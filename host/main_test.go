package host_test

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	// Most tests wait, so more of them run in parallel than there are processors, unless the command line sets -parallel.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(tests)
}

package memdriver_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	servertest.Parallel(16)
	os.Exit(tests.Run())
}

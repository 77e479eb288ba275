package natsdriver_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	servertest.Parallel(10)
	os.Exit(tests.Run())
}

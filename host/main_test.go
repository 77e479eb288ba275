package host_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(loopbacktest.Confine(m)) }

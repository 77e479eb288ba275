package admin_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(loopbacktest.Confine(m)) }

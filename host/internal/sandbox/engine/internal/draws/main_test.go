package draws_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

package builtin_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

func TestMain(m *testing.M) {
	confined := loopbacktest.Confine(m)
	builtin.All = append(builtin.All, reverse)
	os.Exit(pgtest.Run(confined))
}

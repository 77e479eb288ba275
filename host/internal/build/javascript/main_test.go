package javascript

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

type workshop struct{ *buildtest.Workshop }

func newWorkshop(t testing.TB) workshop { return workshop{buildtest.New(t, Language)} }

type tree = buildtest.Tree

var message = buildtest.Message

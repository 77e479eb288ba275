package golang

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func newWorkshop(t testing.TB) *buildtest.Workshop { return buildtest.New(t, Language) }

type tree = buildtest.Tree

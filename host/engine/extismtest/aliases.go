// Package extismtest is kept only for compatibility. Package host/internal/sandbox/engine/extismtest documents its names.
package extismtest

import (
	"math/rand/v2"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/extismtest"
)

type Script = extismtest.Script

var (
	Plugin      = extismtest.Plugin
	Interpreter = extismtest.Interpreter
	Settings    = extismtest.Settings
)

func Random(r *rand.Rand) Script { return extismtest.Random(r) }

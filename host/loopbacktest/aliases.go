// Package loopbacktest is kept only for compatibility. Package host/internal/base/loopbacktest documents its names.
package loopbacktest

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

const Record = loopbacktest.Record

func Confine(m *testing.M) interface{ Run() int } { return loopbacktest.Confine(m) }

// These tests run the whole program: durable runs, and records.
package durable_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { sitetest.Main(loopbacktest.Confine(m)) }

// These tests run the whole program: what handlers do outside their memory, and jobs from other workers.
package capabilities_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { sitetest.Main(loopbacktest.Confine(m)) }

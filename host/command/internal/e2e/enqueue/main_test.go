// These tests run the whole program: jobs of other workers that enqueue further jobs, or are periodic.
package enqueue_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { sitetest.Main(loopbacktest.Confine(m)) }

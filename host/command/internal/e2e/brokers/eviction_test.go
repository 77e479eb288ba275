package brokers_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The Redis has no queue, but only the store.
func TestARedisThatMayEvictIsAProblem(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "maxmemory 100mb", "maxmemory-policy volatile-lru")
	s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[admin]\nlisten = 'none'\n[store]\nbroker = 's'\n[brokers.s]\ndriver = 'redis'\nurl = %q\n", server.URL))
	s.Start()
	hosttest.Eventually(t, sitetest.Patience, "the metric", func() bool {
		text, err := s.Get("/metrics")
		return err == nil && strings.Contains(text, `guesthand_problems{kind="eviction"} 1`)
	})
	s.Says("status", sitetest.ExitNotFine, "broker s: maxmemory-policy is volatile-lru", "set maxmemory-policy noeviction")
}

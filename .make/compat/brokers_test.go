package compat_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// servers start a broker that several hosts can share, and return its URL. The keys are the names of the drivers.
var servers = map[string]func(*testing.T) string{
	"nats":     func(t *testing.T) string { return natstest.Start(t).URL },
	"postgres": func(t *testing.T) string { return pgtest.Shared(t).URL },
	"redis":    func(t *testing.T) string { return redistest.Start(t).URL },
}

// startBroker starts an empty broker, and returns the sections of a configuration that call it "main".
func startBroker(t *testing.T, driver string) string {
	t.Helper()
	section := fmt.Sprintf("[brokers.main]\ndriver = %q\n", driver)
	if start, ok := servers[driver]; ok {
		section += fmt.Sprintf("url = %q\n[store]\nkey = %q\n", start(t), "env:SECRET")
	}
	return section
}

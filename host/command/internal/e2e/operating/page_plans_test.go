package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const plansPageConfig = `[brokers.b]
driver = "embedded"
[queues.default]
broker = "b"
[store]
handlers = true
key = "file:secret"
[plans.basic]
[admin]
listen = %q
`

func TestPageOfAPlansHandler(t *testing.T) {
	awaitBrowser(t)
	const secret = "never-shown-on-the-page"
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(plansPageConfig, address))
	s.Write("secret", secret)
	s.Write("sync.wasm", string(hosttest.Noop(t)))
	s.Start()
	s.Must("deploy", "sync.wasm", "--plan", "basic", "--customer", "acme", "--secret-file", "API_KEY=secret")
	b := sitetest.Browse(t, "http://"+address+"/#/handlers/sync")
	b.Sees("Versions of sync", "basic", "acme", "API_KEY")
	if strings.Contains(b.Text(), secret) {
		t.Error("the page shows the value of a secret")
	}
}

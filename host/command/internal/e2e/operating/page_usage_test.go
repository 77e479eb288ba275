package operating_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestPageOfUsage(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(`customer = "header:Tenant"
[brokers.b]
driver = "embedded"
[queues.default]
broker = "b"
retry = { max_attempts = 1 }
[admin]
listen = %q
[handlers.report]
cpu = "50ms"
limits = [{ cpu = "5ms/h", key = "header:Tenant" }]
`, address))
	s.Restless("one message waits for its budget")
	s.Puppet("report")
	s.Start()
	message := func(tenant, payload string) drivers.Message {
		return drivers.Message{Job: "report", Payload: []byte(payload), Headers: drivers.Header{"Tenant": {tenant}}}
	}
	const greedy = "<b>acme</b>"
	ms := []drivers.Message{message(greedy, "loop")}
	for i := range 110 {
		ms = append(ms, message(fmt.Sprint("small-", i), "0"))
	}
	s.SendAll("default", ms)
	hosttest.Eventually(t, sitetest.Patience, "the runs", func() bool { return len(s.Runs("-n", "1000")) == len(ms) })
	s.SendAll("default", []drivers.Message{message(greedy, "0")})

	b := sitetest.Browse(t, "http://"+address+"/#/usage?period=24h")
	b.Sees("Usage", "111 runs", greedy, "12 more are not shown") // the start has a line too
	b.Until(`$('main').querySelector('[name=customer]').value = 'small-7', $('main').querySelector('[name=customer]').dispatchEvent(new Event('change'))`)
	b.Sees("small-7", "and 1 run,")
	if strings.Contains(b.Text(), greedy) {
		t.Errorf("the usage of one customer also shows %s", greedy)
	}
	b.Open("#/waiting")
	b.Sees("budget")
	b.Inspect("#/usage", "#/usage?by=day")
}

package sitetest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// EveryBroker has a configuration of the broker b for each driver. The other fields are differences in the
// outcomes, which the driver's Caps also state.
var EveryBroker = map[string]struct {
	Start func(t testing.TB) string
	// Returns: the broker's own policy handles a rejected message, so it is delivered again until that policy
	// removes it.
	Returns bool
}{
	"memory":   {Start: func(testing.TB) string { return "[brokers.b]\ndriver = \"memory\"\n" }},
	"embedded": {Start: func(testing.TB) string { return Embedded }},
	"nats": {Start: func(t testing.TB) string {
		return fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", natstest.Start(t).URL)
	}},
	"redis": {Start: func(t testing.TB) string {
		return fmt.Sprintf("[brokers.b]\ndriver = \"redis\"\nurl = %q\n", redistest.Start(t).URL)
	}},
	"postgres": {Start: func(t testing.TB) string {
		return fmt.Sprintf("[brokers.b]\ndriver = \"postgres\"\nurl = %q\n", pgtest.Start(t).URL)
	}},
	"rabbitmq": {Start: func(t testing.TB) string {
		return fmt.Sprintf("[brokers.b]\ndriver = \"rabbitmq\"\nurl = %q\n", RabbitURL(t))
	}},
	"sqs": {Returns: true, Start: func(t testing.TB) string {
		sqstest.Credentials()
		return fmt.Sprintf("[brokers.b]\ndriver = \"sqs\"\nregion = \"eu-central-1\"\nurl = %q\n", sqstest.StartEmulator(t).URL)
	}},
	"cloudflare": {Returns: true, Start: func(t testing.TB) string {
		return fmt.Sprintf("[brokers.b]\ndriver = \"cloudflare\"\nurl = %q\naccount = %q\ntoken = \"env:CLOUDFLARE_TOKEN\"\n",
			cftest.Start(t).URL, cftest.Account)
	}},
}

// History describes the runs of a message from an attempt on, oldest first.
func History(rows []ledger.Row, from int) string {
	slices.SortFunc(rows, func(a, b ledger.Row) int { return cmp.Compare(a.Attempt, b.Attempt) })
	var parts []string
	for _, r := range rows {
		if r.Attempt >= from {
			parts = append(parts, fmt.Sprintf("%d %s/%s", r.Attempt, r.Outcome, r.Settlement))
		}
	}
	return strings.Join(parts, ", ")
}

const Embedded = `
[brokers.b]
driver = "embedded"
dir = "data/broker"
`

const KillConfig = `
drain = "300ms"
%s
[queues.q]
broker = "b"
concurrency = %d
lease = "2s"
retry = { max_attempts = 3, base = "50ms" }
[handlers.puppet]
timeout = "2m"
[admin]
listen = "none"
`

// EachBroker runs a test on the embedded broker and on a server of its own.
func EachBroker(t *testing.T, test func(t *testing.T, broker string)) {
	t.Run("embedded", func(t *testing.T) { t.Parallel(); test(t, Embedded) })
	t.Run("nats", func(t *testing.T) {
		t.Parallel()
		server := natstest.Start(t)
		test(t, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", server.URL))
	})
}

package brokers_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const fullConfig = `
drain = "300ms"
[brokers.b]
%s
[store]
broker = "b"
key = "file:store.key"
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[handlers.work]
durable = true
kv = {}
send = ["q"]
limits = [{ running = 5 }]
[admin]
listen = "none"
`

// smallBrokers has the settings of brokers that a few hundred messages fill.
var smallBrokers = map[string]func(t *testing.T) string{
	"embedded": func(t *testing.T) string {
		return fmt.Sprintf("driver = \"embedded\"\ndir = %q", drivertest.SmallDisk(t, 32<<20)+"/broker")
	},
	"nats": func(t *testing.T) string {
		s := natstest.StartWith(t, natstest.Options{
			Config: "accounts { A { jetstream { max_file: 8M }, users: [{user: u, password: p}] } }\nno_auth_user: u"})
		return fmt.Sprintf("driver = \"nats\"\nurl = %q", s.URL)
	},
	"redis": func(t *testing.T) string {
		s := redistest.Start(t, "maxmemory 8mb", "maxmemory-policy noeviction")
		return fmt.Sprintf("driver = \"redis\"\nurl = %q", s.URL)
	},
	"postgres": func(t *testing.T) string {
		s := pgtest.Start(t)
		s.UseSmallDisk(16 << 20)
		return fmt.Sprintf("driver = \"postgres\"\nurl = %q", s.URL)
	},
}

// fill sends smaller and smaller messages until the broker refuses each size, and adds their ids to accepted. Each run
// creates a key and sends a follow-up message.
func fill(s *sitetest.Site, accepted []string) []string {
	s.T.Helper()
	all := []int{256 << 10, 32 << 10, 4 << 10, 0}
	for sizes := all; len(sizes) > 0; {
		id, padding := strconv.Itoa(len(accepted)), make([]byte, sizes[0])
		rand.Read(padding) // a broker may compress
		ops := hosttest.Op('c', id, 0, "x") + hosttest.Op('s', "q end", 0, "") + hosttest.Op('r', "", 0, string(padding))
		sent, err := s.Client().Send(s.T.Context(), "q", []drivers.Message{{ID: id, Job: "work", Payload: []byte(ops)}})
		if err != nil || sent[0].Err != nil {
			sizes = sizes[1:]
			continue
		}
		if accepted = append(accepted, id); len(accepted) > 450 {
			s.T.Fatal("the broker does not become full")
		}
		if len(accepted)%32 == 0 { // the embedded broker estimates its room, and may find more when it measures again
			sizes = all
		}
	}
	return accepted
}

// A backlog fills the broker. A new host resumes the queue and works it off, although its handler needs room itself.
func TestFullBrokerDrains(t *testing.T) {
	t.Parallel()
	for name, start := range smallBrokers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, fmt.Sprintf(fullConfig, start(t)))
			s.ExpectOutage()
			s.ExpectError("nats-server", "could not write to the ledger")
			s.Write("store.key", "sixteen or more random characters")
			s.Effects("work", "end")
			p := s.Start()
			s.Must("pause", "q")
			accepted := fill(s, nil)
			if len(accepted) < 10 {
				t.Fatalf("the broker accepted only %d messages", len(accepted))
			}
			p.Stop()

			s.Start()
			accepted = fill(s, accepted) // the stop may have made some room
			s.Must("resume", "q")
			var rows []ledger.Row
			hosttest.Eventually(t, 2*sitetest.Patience, "the end of all messages", func() bool {
				rows = s.Runs("-n", "1000")
				rows = slices.DeleteFunc(rows, func(r ledger.Row) bool { return !r.Final() })
				return len(rows) >= 2*len(accepted) || s.Queue("q").Dead > 0
			})
			ended := map[string]ledger.Row{}
			for _, r := range rows {
				ended[r.ID] = r
			}
			for _, id := range accepted {
				r := ended[id]
				if results := hosttest.Results(r.Result); r.Settlement != ledger.Acked || !slices.Equal(results, []int32{0, 0}) {
					t.Fatalf("message %s of %d is %q with the results %v: %s", id, len(accepted), r.Settlement, results, r.Error)
				}
				if ended[id+".0"].Settlement != ledger.Acked {
					t.Fatalf("the follow-up message of %s is lost", id)
				}
			}
			hosttest.Eventually(t, sitetest.Patience, "room for a new message", func() bool {
				sent, err := s.Client().Send(t.Context(), "q", []drivers.Message{{Job: "end"}})
				return err == nil && sent[0].Err == nil
			})
		})
	}
}

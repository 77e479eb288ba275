package components_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const kills = 10

// killedConfig has a short lease, and does not count the kills against a message.
const killedConfig = sitetest.Embedded + `
[admin]
listen = "none"
[limits]
compile_time = "20m"
start_timeout = "2m"
[queues.q]
broker = "b"
concurrency = 8
lease = "5s"
retry = { max_attempts = 5, base = "20ms", max_stalls = 100000 }
[handlers.program]
timeout = "2m"
`

// The table has no unique key, so only the host can stop a second write.
const ordersSchema = `
CREATE TABLE products (id int, name text, price int);
INSERT INTO products VALUES (7, 'tea', 35);
CREATE TABLE orders (ref text, name text, total int)`

// awaitEnd waits until all messages have succeeded.
func awaitEnd(t *testing.T, s *sitetest.Site) {
	t.Helper()
	hosttest.Eventually(t, 5*sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	if dead := s.Dead("q"); len(dead) > 0 {
		t.Fatalf("%d dead letters, the first: %s", len(dead), dead[0].Reason)
	}
}

// A handler with the SDK and the crate postgres writes each row once, although its host is killed while it works.
func TestRowsUnderKill(t *testing.T) {
	t.Parallel()
	const rows = 1000
	module, db := rustProgram(t, "orders"), pgtest.Shared(t)
	db.Exec(ordersSchema)
	s := sitetest.New(t, killedConfig+fmt.Sprintf("sql = { database = 'main', transaction = true }\n[databases.main]\nurl = %q\n", db.URL))
	s.Must("migrate")
	s.Put("program.wasm", module)
	written := func() int {
		n, err := strconv.Atoi(db.Query("SELECT count(*) FROM orders"))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}

	host := s.Start()
	for round := range kills {
		s.AwaitLoaded("program")
		messages := make([]drivers.Message, rows/kills)
		for i := range messages {
			messages[i] = drivers.Message{Job: "program", ID: fmt.Sprint(round, "-", i)}
		}
		want := written() + 1 + rand.N(len(messages)/2)
		s.SendAll("q", messages)
		hosttest.Eventually(t, 2*sitetest.Patience, fmt.Sprint(want, " rows"), func() bool { return written() >= want })
		host.Kill()
		t.Logf("kill %d, at %d rows", round+1, written())
		host = s.Start()
	}
	awaitEnd(t, s)
	got := db.Query("SELECT count(*), count(DISTINCT ref), count(*) FILTER (WHERE name = 'tea' AND total = 70) FROM orders")
	if want := fmt.Sprintf("%[1]d|%[1]d|%[1]d", rows); got != want {
		t.Errorf("rows, different rows and correct rows: %s, want %s", got, want)
	}
}

// A durable component repeats no request whose answer it has got. Only one that was in flight at a kill comes again, with
// the same key, time and random number.
func TestDurableUnderKill(t *testing.T) {
	t.Parallel()
	const steps, ordersPerKill = "charge reserve pack label mail", 4
	component := rustProgram(t, "checkout")
	shop := sitetest.NewShop(t, steps, func(http.ResponseWriter, *http.Request) {
		time.Sleep(rand.N(30 * time.Millisecond)) // some requests are in flight at any moment
	})
	s := sitetest.New(t, killedConfig+"durable = true\n"+sitetest.Allowing(shop.Server)+"[store]\nkey = 'file:store.key'\n")
	s.Write("store.key", "sixteen or more random characters")
	s.Put("program.wasm", component)

	var orders []string
	host := s.Start()
	for round := range kills {
		s.AwaitLoaded("program")
		var messages []drivers.Message
		for i := range ordersPerKill {
			order := fmt.Sprint(round, "-", i)
			orders = append(orders, order)
			messages = append(messages, drivers.Message{Job: "program", ID: order, Payload: []byte(shop.URL + " " + order)})
		}
		s.SendAll("q", messages)
		order, step := messages[0].ID, strings.Fields(steps)[1+round%3]
		hosttest.Eventually(t, 5*sitetest.Patience, order+" to reach "+step, func() bool { return strings.Contains(shop.Called(order), step) })
		host.Kill()
		host = s.Start()
	}
	awaitEnd(t, s)
	shop.Check(t)
	for _, order := range orders {
		if got := strings.Join(slices.Compact(strings.Fields(shop.Called(order))), " "); got != steps {
			t.Errorf("order %s: %s, want %s", order, shop.Called(order), steps)
		}
	}
	resumed := 0
	for _, run := range s.Runs("--limit", "1000") {
		if run.Attempt > 1 {
			resumed++
		}
	}
	if resumed == 0 {
		t.Error("no kill has interrupted a run")
	}
}

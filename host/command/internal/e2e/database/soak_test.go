package database_test

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// No table has a unique key, so only the host can stop a second write of a row.
const familySchema = `
CREATE TABLE family (job text, n int, attempt int);
CREATE TABLE steps (id bigserial, n int, step int, token text, at timestamptz DEFAULT clock_timestamp())`

const familyConfig = `
%s
[admin]
listen = "none"
[databases.main]
url = %q
[queues.q]
broker = "b"
concurrency = 8
lease = %q
retry = { max_attempts = 5, base = "20ms", max_stalls = 100000 }
[handlers.child]
sql = { database = "main", transaction = true }
timeout = %[4]q
[handlers.parent]
sql = { database = "main", transaction = true }
timeout = %[4]q
send = ["q"]
`

const (
	familyLease  = 3 * time.Second
	foundInInbox = "a message was committed before"
)

// Each parent writes a row and sends a child, which writes a row. Hosts are killed, one is frozen, and the database
// crashes. Every row is there once. A durable parent also makes requests between its writes, with what the database has
// generated for them.
func TestDatabaseUnderKill(t *testing.T) {
	t.Parallel()
	parents, kills, crashes, brokers := 60, 2, 1, []string{"embedded"}
	if sitetest.Soak() {
		parents, kills, crashes = 5000, 100, 10
		brokers = append(brokers, "redis", "postgres", "rabbitmq", "sqs")
	}
	for _, broker := range brokers {
		for _, mode := range []string{"transaction", "durable"} {
			t.Run(broker+"/"+mode, func(t *testing.T) {
				t.Parallel()
				f := newFamily(t, broker, mode == "durable")
				faults := slices.Concat(slices.Repeat([]func(){f.kill}, kills), slices.Repeat([]func(){f.crash}, crashes))
				if sitetest.Soak() {
					faults = append(faults, f.freeze)
				}
				rand.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
				for i, fault := range faults {
					f.busyUpTo((i + 1) * parents / len(faults))
					fault()
				}
				f.check(parents)
			})
		}
	}
}

// family is hosts that run family.js, with their database.
type family struct {
	t     *testing.T
	db    *pgtest.Server
	sites []*sitetest.Site
	hosts []*sitetest.Process // by site
	sent  int                 // parents
	found int                 // messages that killed hosts have found in the inbox

	mu   sync.Mutex
	told map[string]int // how often the shop got each request; nil unless the parents are durable
}

// newFamily starts two hosts, or one if it is its own broker.
func newFamily(t *testing.T, broker string, durable bool) *family {
	f := &family{t: t, db: pgtest.Start(t)}
	f.db.Exec(familySchema)
	timeout := sitetest.Patience
	if sitetest.Soak() {
		timeout = 5 * time.Second // a frozen host keeps its messages' rows a little longer than this
	}
	config := fmt.Sprintf(familyConfig, sitetest.EveryBroker[broker].Start(t), f.db.URL, familyLease, timeout)
	if durable {
		f.told = map[string]int{}
		shop := httptest.NewServer(f)
		t.Cleanup(shop.Close)
		config += fmt.Sprintf("durable = true\nconfig = { shop = %q }\n%s[store]\nkey = 'file:store.key'\n", shop.URL, sitetest.Allowing(shop))
		if broker == "rabbitmq" || broker == "sqs" {
			config += fmt.Sprintf("broker = 's'\n[brokers.s]\ndriver = 'redis'\nurl = %q\n", redistest.Start(t).URL)
		}
	}
	for len(f.sites) == 0 || len(f.sites) < 2 && broker != "embedded" {
		s := sitetest.New(t, config)
		s.Write("store.key", "sixteen or more random characters")
		s.DatabaseHandler("family.js", "parent", "child")
		s.Must("migrate")
		f.sites, f.hosts = append(f.sites, s), append(f.hosts, s.Start())
	}
	return f
}

// ServeHTTP is the shop.
func (f *family) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	if body, err := io.ReadAll(r.Body); err == nil { // otherwise its host was killed
		f.mu.Lock()
		defer f.mu.Unlock()
		f.told[string(body)]++
	}
}

func (f *family) count(query string) int {
	n, err := strconv.Atoi(f.db.Query(query))
	if err != nil {
		f.t.Fatal(err)
	}
	return n
}

// busyUpTo sends more parents, and returns when the hosts have done a random part of the work.
func (f *family) busyUpTo(parents int) {
	var ms []drivers.Message
	for ; f.sent < parents; f.sent++ {
		ms = append(ms, drivers.Message{Job: "parent", Payload: []byte(strconv.Itoa(f.sent))})
	}
	const rows = "SELECT count(*) FROM family"
	want := f.count(rows) + 1 + rand.N(len(ms))
	f.sites[0].SendAll("q", ms)
	hosttest.Eventually(f.t, 2*sitetest.Patience, fmt.Sprint(want, " rows"), func() bool { return f.count(rows) >= want })
}

func (f *family) kill() {
	i := rand.N(len(f.hosts))
	f.hosts[i].Kill()
	f.found += f.hosts[i].Count(foundInInbox)
	f.hosts[i] = f.sites[i].Start()
}

func (f *family) crash() {
	f.db.Kill()
	f.db.Restart()
}

// complete reports whether each parent that was sent has its row, and its child too.
func (f *family) complete() bool {
	return f.count("SELECT count(DISTINCT (job, n)) FROM family") == 2*f.sent
}

// freeze suspends a host until its leases are over, and the other host has done its work. It then goes on with its runs.
func (f *family) freeze() {
	f.hosts[0].Signal(syscall.SIGSTOP)
	defer f.hosts[0].Signal(syscall.SIGCONT)
	time.Sleep(2 * familyLease) // the shortest time that the fault lasts
	if len(f.hosts) > 1 {
		hosttest.Eventually(f.t, 5*sitetest.Patience, "the other host to do all the work", f.complete)
	}
}

// check waits for the end of all messages, and counts the rows.
func (f *family) check(parents int) {
	t := f.t
	defer func() {
		for _, p := range f.hosts {
			if t.Failed() {
				t.Log(strings.Join(p.Find(20, `"ERROR"`, `"WARN"`), "\n"))
			}
		}
	}()
	hosttest.Eventually(t, 5*sitetest.Patience, "all rows, or a dead letter", func() bool {
		return f.complete() || f.sites[0].Queue("q").Dead > 0
	})
	hosttest.Eventually(t, 5*sitetest.Patience, "an empty queue", func() bool {
		return !slices.ContainsFunc(f.sites, func(s *sitetest.Site) bool { return !s.Drained("q") })
	})
	if dead := f.sites[0].Dead("q"); len(dead) > 0 {
		t.Errorf("%d dead letters, the first: %s", len(dead), dead[0].Reason)
	}
	got := f.db.Query("SELECT job, count(*), count(DISTINCT n) FROM family GROUP BY job ORDER BY job")
	if want := fmt.Sprintf("child|%[1]d|%[1]d\nparent|%[1]d|%[1]d", parents); got != want {
		t.Errorf("rows, and different rows:\n%s\nwant\n%s", got, want)
	}
	for _, p := range f.hosts {
		f.found += p.Count(foundInInbox)
	}
	t.Logf("%q; %d rows are from a later attempt, and the inbox has stopped %d runs", got,
		f.count("SELECT count(*) FROM family WHERE attempt > 1"), f.found)
	if f.told != nil {
		f.checkSteps(2 * parents)
	}
}

// checkSteps compares the rows of durable runs with their requests.
func (f *family) checkSteps(want int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := f.db.Query("SELECT count(*), count(DISTINCT (n, step)) FROM steps"); got != fmt.Sprintf("%d|%d", want, want) {
		f.t.Errorf("steps, and different steps: %s, want %d", got, want)
	}
	left, repeated := maps.Clone(f.told), 0
	for row := range strings.SplitSeq(f.db.Query("SELECT n, step, id, token, extract(epoch FROM at) FROM steps"), "\n") {
		if left[row] == 0 {
			f.t.Errorf("no request has the row %s", row)
		}
		repeated += left[row] - 1
		delete(left, row)
	}
	for request := range left {
		f.t.Errorf("no row has the request %s", request)
	}
	f.t.Logf("%d steps; %d requests in flight were repeated", want, repeated)
}

const burstConfig = `
pool = %d
[handlers.clerk]
sql = { database = "main", transaction = %t }
timeout = "%s"
retry = { max_attempts = 1 }
%s`

// Far more messages than connections arrive at once, and each waits for a server between two writes. They wait for a
// connection without using up their time.
func TestDatabaseBurst(t *testing.T) {
	t.Parallel()
	messages, pool, wait, timeout := 24, 2, 20*time.Millisecond, sitetest.Patience
	if sitetest.Soak() {
		messages, pool, wait, timeout = 1000, 10, 2*time.Second, 20*time.Second
	}
	const writes = "INSERT INTO notes VALUES ($1, 1)\nget %s\nINSERT INTO notes VALUES ($1, 2)"
	for _, c := range []struct {
		name, lines        string
		transaction, holds bool
	}{
		{"transaction", writes, true, true},
		{"pooler", writes, false, false},
		{"pooler with a transaction", "BEGIN\n" + writes + "\nCOMMIT", false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var waiting atomic.Int64
			var overPool atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				if waiting.Add(1) > int64(pool) {
					overPool.Store(true)
				}
				defer waiting.Add(-1)
				time.Sleep(wait) // the server is slow
			}))
			defer server.Close()
			s, db := sitetest.NewDatabaseSite(t, "CREATE TABLE notes (n int, step int)",
				fmt.Sprintf(burstConfig, pool, c.transaction, timeout, sitetest.Allowing(server)))
			reconfigure(s, "[queues.q]", fmt.Sprintf("[queues.q]\nconcurrency = %d", min(messages, 200)))
			s.DatabaseHandler("clerk.js", "clerk")
			s.Start()
			var ms []drivers.Message
			for n := range messages {
				ms = append(ms, drivers.Message{Job: "clerk", Payload: fmt.Appendf(nil, c.lines, server.URL),
					Headers: drivers.Header{"value": {strconv.Itoa(n)}}})
			}
			began := time.Now()
			s.SendAll("q", ms)
			hosttest.Eventually(t, 5*sitetest.Patience+3*wait*time.Duration(messages/pool), "an empty queue", func() bool { return s.Drained("q") })
			if dead := s.Dead("q"); len(dead) > 0 {
				t.Errorf("%d dead letters, the first: %s", len(dead), dead[0].Reason)
			}
			got := db.Query("SELECT count(*), count(DISTINCT (n, step)) FROM notes")
			if want := fmt.Sprintf("%[1]d|%[1]d", 2*messages); got != want {
				t.Errorf("rows, and different rows: %s, want %s", got, want)
			}
			if c.holds && overPool.Load() {
				t.Errorf("more than %d transactions were open", pool)
			}
			t.Logf("%d messages in %s", messages, time.Since(began).Round(time.Second))
		})
	}
}

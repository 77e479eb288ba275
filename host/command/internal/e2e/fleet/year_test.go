package fleet_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"mime/multipart"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const yearConfig = `
%s
[admin]
listen = "none"
[databases.main]
url = %q
[queues.q]
broker = "b"
lease = "5s"
retry = { max_attempts = 20, base = "50ms", max = "1s" }
[queues.doomed]
broker = "b"
dead = { max = %d }
[handlers.order]
sql = { database = "main", transaction = true }
[handlers.parent]
sql = { database = "main", transaction = true }
send = ["q"]
[handlers.split]
sql = { database = "main", transaction = true }
send = ["q"]
[handlers.nap]
sql = "main"
durable = true
timeout = "5s"
[handlers.doomed]
record = { failures = true, max = %[4]q }
[ledger]
payloads = "4KiB"
max = %[4]q
[results]
max = %[4]q
[store]
broker = "b"
handlers = true
`

// The stores of the year's hosts are full from the beginning. Under load, the hosts are replaced by ones with empty disks, the key is
// changed, and a backup from before that is restored with the commands of the manual. Each message has its row once, unless it was
// sent between the backup and the restore.
func TestYear(t *testing.T) {
	t.Parallel()
	for name, start := range yearBrokers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			y := newYear(t, start, true)
			y.fill()
			sleepers := y.mustSend(y.message("nap", "3600000"), y.message("nap", "3600000"))
			y.underLoad(func() {})
			before := y.inventory()

			y.underLoad(y.backUp)
			y.underLoad(func() { y.replaceHosts("first", "second") })
			y.underLoad(func() { y.replaceHosts("second", "first") })
			y.underLoad(y.rekey)
			y.underLoad(y.restore)
			y.underLoad(y.rekey) // the backup has brought back what the first key has written
			y.underLoad(func() { y.replaceHosts("second") })
			for _, id := range sleepers {
				y.site().Must("promote", "q", id)
			}
			y.checkRows()
			if name == "postgres" {
				y.broker.run(y, "### Ids", "numbers")
				y.send(t.Context(), y.broker.sendNumbered, y.orders(1))
				y.checkRows()
			}
			y.checkGrowth(before)
			if sitetest.Soak() {
				y.checkRate(newYear(t, start, false))
			}
		})
	}
}

// year is two hosts with their broker and the database of their handlers.
type year struct {
	t      *testing.T
	broker *yearBroker
	db     *pgtest.Server
	config string
	keys   []string // the store's key, and then its old keys
	hosts  []*sitetest.Process

	mu    sync.Mutex
	sites []*sitetest.Site // of the hosts
	sent  int
	due   map[string]bool // the rows that must exist in the end
	// risky is true from the beginning of the backup to the end of the restore, which may lose the messages of that time.
	risky bool
}

func newYear(t *testing.T, start func(*testing.T) *yearBroker, small bool) *year {
	y := &year{t: t, broker: start(t), db: pgtest.Start(t), keys: []string{"first"}, due: map[string]bool{}}
	y.db.Exec("CREATE TABLE done (n text)") // without a unique key, only the host can stop a second write
	letters, room := 100_000, "256MiB"
	if small {
		letters, room = 50, "1MiB"
	}
	y.config = fmt.Sprintf(yearConfig, y.broker.config, y.db.URL, letters, room)
	y.newSite().Must("migrate")
	y.startHosts()
	y.site().Write("year.wasm", string(guest.JavaScript("year.js", sitetest.DatabaseScript(t, "year.js"))))
	for _, job := range []string{"order", "parent", "split", "nap", "doomed"} {
		y.site().Must("deploy", "year.wasm", "--job", job)
	}
	return y
}

func (y *year) newSite() *sitetest.Site {
	config := y.config + fmt.Sprintf("key = 'file:%s.key'\n", y.keys[0])
	if len(y.keys) > 1 {
		config += fmt.Sprintf("old_keys = ['file:%s.key']\n", y.keys[1])
	}
	s := sitetest.New(y.t, config)
	s.ExpectOutage()
	s.ExpectError("the broker has lost data", "[store] key", "the store had") // after the restore
	for _, name := range y.keys {
		s.Write(name+".key", "the "+name+" key of sixteen or more characters")
	}
	return s
}

// site returns the site of the newest host.
func (y *year) site() *sitetest.Site {
	y.mu.Lock()
	defer y.mu.Unlock()
	return y.sites[len(y.sites)-1]
}

// addHost starts a host with an empty disk.
func (y *year) addHost() {
	s := y.newSite()
	y.hosts = append(y.hosts, s.Start())
	y.mu.Lock()
	defer y.mu.Unlock()
	y.sites = append(y.sites[max(0, len(y.sites)-1):], s)
}

func (y *year) startHosts() {
	y.addHost()
	y.addHost()
	y.site().AwaitHosts(2)
}

func (y *year) stopHosts() {
	for _, p := range y.hosts {
		p.Stop()
	}
	y.hosts = nil
}

// replaceHosts is a rolling update to hosts with these keys.
func (y *year) replaceHosts(keys ...string) {
	y.keys = keys
	for range 2 {
		y.addHost()
		y.hosts[0].Stop()
		y.hosts = y.hosts[1:]
	}
	y.site().AwaitHosts(2)
}

func (y *year) rekey() { y.t.Log(y.site().Must("rekey")) }

func (y *year) setRisky(risky bool) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.risky = risky
}

// message returns a message with a new number.
func (y *year) message(job, payload string) drivers.Message {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.sent++
	return drivers.Message{Job: job, Payload: []byte(payload), Headers: drivers.Header{"N": {job + strconv.Itoa(y.sent)}}}
}

// send sends messages, and expects the rows of the confirmed ones unless a restore may lose them.
func (y *year) send(ctx context.Context, through func(context.Context, string, []drivers.Message) ([]drivers.Sent, error),
	ms []drivers.Message) (confirmed []string) {
	y.mu.Lock()
	risky := y.risky
	y.mu.Unlock()
	sent, err := through(ctx, "q", ms)
	y.mu.Lock()
	defer y.mu.Unlock()
	for i, s := range sent {
		if err != nil || s.Err != nil || risky || y.risky {
			continue
		}
		confirmed = append(confirmed, s.ID)
		n, _ := ms[i].Headers.Get("N")
		for _, part := range append(map[string][]string{"parent": {"/child"}, "split": {"/1", "/2", "/3", "/report"}}[ms[i].Job], "") {
			y.due[n+part] = true
		}
	}
	return confirmed
}

func (y *year) mustSend(ms ...drivers.Message) (ids []string) {
	if ids = y.send(y.t.Context(), y.site().Client().Send, ms); len(ids) != len(ms) {
		y.t.Fatalf("%d of %d messages were confirmed", len(ids), len(ms))
	}
	return ids
}

func (y *year) orders(n int) (ms []drivers.Message) {
	for range n {
		ms = append(ms, y.message("order", "sync"))
	}
	return ms
}

// underLoad sends all kinds of messages before, during and after a step.
func (y *year) underLoad(step func()) {
	pace, rounds := time.Second, 1
	if sitetest.Soak() {
		pace, rounds = 100*time.Millisecond, 50
	}
	ctx, stop := context.WithCancel(y.t.Context())
	confirmed := make(chan struct{})
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stop()
	sending.Go(func() {
		for tick := time.Tick(pace); ctx.Err() == nil; <-tick {
			all := append(y.orders(4), y.message("nap", "5000"), y.message("split", "sync"))
			_, err := y.site().Client().Queues(ctx)
			y.send(ctx, y.site().Client().Send, all)
			y.send(ctx, y.broker.sendNumbered, append(y.orders(2), y.message("parent", "sync"), y.message("split", "sync")))
			if err == nil {
				select {
				case confirmed <- struct{}{}:
				default:
				}
			}
		}
	})
	flow := func() {
		for range rounds {
			select {
			case <-confirmed:
			case <-time.After(sitetest.Patience):
				y.t.Fatal("the hosts take no messages")
			}
		}
	}
	flow()
	step()
	flow()
}

// fill makes each store drop entries that is able to.
func (y *year) fill() {
	s := y.site()
	versions := 3
	if sitetest.Soak() {
		versions = 320
	}
	for i := range versions {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		file, _ := form.CreateFormFile("module", "spare.wasm")                   // a buffer cannot fail
		fmt.Fprintf(file, "%s\x00\x06\x01x%04d", sitetest.Lettered(y.t, 'A'), i) // a custom section makes it a new version
		form.Close()
		if status, answer := s.Post("/v1/handlers/spare/versions", http.Header{"Content-Type": {form.FormDataContentType()}}, body.String()); status >= 300 {
			y.t.Fatalf("deploy %d: %d %s", i, status, answer)
		}
	}
	hosttest.Eventually(y.t, 5*sitetest.Patience, "full stores", func() bool {
		var doomed []drivers.Message
		for range 30 {
			noise := make([]byte, 16<<10)
			for i := range noise {
				noise[i] = byte('0' + rand.N(64))
			}
			doomed = append(doomed, drivers.Message{Job: "doomed", Payload: noise})
		}
		s.SendAll("doomed", doomed)
		y.drain(y.orders(400))
		metrics, err := s.Get("/metrics")
		return err == nil && !slices.ContainsFunc([]string{"results", "ledger", "dead letters", "records"}, func(store string) bool {
			return !slices.ContainsFunc(strings.Split(metrics, "\n"), func(line string) bool {
				return strings.HasPrefix(line, "guesthand_store_dropped_total") && strings.Contains(line, `"`+store+`"`) && !strings.HasSuffix(line, " 0")
			})
		})
	})
	s.Says("status", sitetest.ExitNotFine, "the store of results at b is full", "the store of ledger is full", "the store of dead letters at doomed is full")
}

// drain returns how many messages a second the hosts take and run.
func (y *year) drain(ms []drivers.Message) (perSecond float64) {
	rows := func() int { return sitetest.Lines[int](y.t, y.db.Query("SELECT count(*) FROM done"))[0] }
	want, began := rows()+len(ms), time.Now()
	for batch := range slices.Chunk(ms, 500) {
		y.mustSend(batch...)
	}
	hosttest.Eventually(y.t, 5*sitetest.Patience, "the rows of a drain", func() bool { return y.site().Depth("q") == 0 && rows() >= want })
	return float64(len(ms)) / time.Since(began).Seconds()
}

func (y *year) missing() []string {
	due := maps.Clone(y.due)
	for n := range strings.SplitSeq(y.db.Query("SELECT n FROM done"), "\n") {
		delete(due, n)
	}
	return slices.Sorted(maps.Keys(due))
}

func (y *year) checkRows() {
	t := y.t
	defer func() {
		if missing := y.missing(); len(missing) > 0 {
			t.Errorf("%d of %d rows are missing, such as %q", len(missing), len(y.due), missing[:min(20, len(missing))])
		}
		if t.Failed() {
			status, _, _ := y.site().Do("status")
			t.Log(status, y.site().Must("messages", "q"))
		}
	}()
	hosttest.Eventually(t, 2*sitetest.Patience, "an empty queue", func() bool { return y.site().Drained("q") && len(y.missing()) == 0 })
	if twice := y.db.Query("SELECT n FROM done GROUP BY n HAVING count(*) > 1 LIMIT 20"); twice != "" {
		t.Errorf("rows that are there twice:\n%s", twice)
	}
	if dead := y.site().Dead("q"); len(dead) > 0 {
		t.Errorf("%d dead letters, the first: %s: %s", len(dead), dead[0].Job, dead[0].Reason)
	}
	ids := y.mustSend(y.orders(50)...)
	for _, id := range ids {
		if end, err := y.site().Client().Await(t.Context(), host.Ref{ID: id}); err != nil || !bytes.HasPrefix(end.Result, []byte("order")) {
			t.Fatalf("the result of a new message is %+v, %v", end, err)
		}
	}
	t.Logf("%d confirmed rows are there once, among %s", len(y.due), y.db.Query("SELECT count(*) FROM done"))
}

// checkRate compares the hosts with new ones whose stores have room. The speed of a shared machine drifts, so they take many short
// turns, and the median ratio counts.
func (y *year) checkRate(roomy *year) {
	const n = 1000
	roomy.drain(roomy.orders(n)) // its hosts start their instances
	var ratios []float64
	for range 15 {
		ratios = append(ratios, y.drain(y.orders(n))/roomy.drain(roomy.orders(n)))
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	y.t.Logf("the rate is %.2f of that with room, the median of %.2f", median, ratios)
	if median < 0.8 {
		y.t.Errorf("the rate is %.2f of that with room, want at least 0.8", median)
	}
}

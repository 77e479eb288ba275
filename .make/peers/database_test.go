package peers_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// databasePool is the number of connections, and of messages that run at the same time.
const databasePool = 10

const databaseSchema = `CREATE TABLE products (id integer PRIMARY KEY, name text NOT NULL, price integer NOT NULL);
INSERT INTO products VALUES (7, 'tea', 35);
CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, ref text NOT NULL, name text NOT NULL, total integer NOT NULL);
CREATE TABLE inbox (message text PRIMARY KEY, at timestamptz NOT NULL DEFAULT now())`

// databaseHandler reads a price and writes an order. source is in testdata/database.
type databaseHandler struct {
	name, job, source string
	count             int // the messages of a round, which take about a second
	target            string
	config            string // the content of its key config
}

var databaseHandlers = append([]databaseHandler{
	{"Go, guestsql", "sql", "sql", 2000, "at most 4", ""},
	{"Go, pgx with `guestdb.Dial`", "dial", "pgx", 1000, "at most 6", `url = "postgres://main", dial = "yes"`},
	{"Go, pgx with `guestdb.Dial` and the mode `exec`", "exec", "pgx", 1000, "",
		`url = "postgres://main?default_query_exec_mode=exec", dial = "yes"`},
	{"Go, pgx with only the import", "import", "pgx", 1000, "", `url = "postgres://main"`},
	{"TypeScript, pg", "pg", "with_pg.ts", 400, "at most 20", ""},
	{"Python, psycopg", "psycopg", "with_psycopg.py", 400, "at most 20", ""},
	{"Python, Django", "django", "with_django.py", 150, "", ""},
	{"Python, SQLAlchemy", "sqlalchemy", "with_sqlalchemy.py", 50, "", ""},
}, rustWithPostgres...)

// sources is a folder of testdata with handlers. The variables name the folders with their libraries.
type sources struct{ folder, npmVariable, pipVariable string }

var databaseSources = sources{"database", "GUESTHAND_TEST_SQL_NPM", "GUESTHAND_TEST_SQL_PIP"}

// installed returns the handlers whose libraries are installed, and the names of the others.
func (s sources) installed(all []databaseHandler) (handlers []databaseHandler, missing []string) {
	for _, h := range all {
		variable := map[string]string{".ts": s.npmVariable, ".py": s.pipVariable, ".rs": rustVariable}[filepath.Ext(h.source)]
		if variable != "" && os.Getenv(variable) == "" {
			missing = append(missing, h.name)
		} else {
			handlers = append(handlers, h)
		}
	}
	return handlers, missing
}

// databaseTable measures the CPU time for a message that uses PostgreSQL.
func databaseTable(t *testing.T, host *measuredHost, p *page, wanted []databaseHandler) {
	if runtime.GOOS != "linux" {
		t.Skip("it reads /proc")
	}
	handlers, missing := databaseSources.installed(wanted)
	db, broker := pgtest.Start(t), natstest.Start(t)
	db.Exec(databaseSchema)
	plain := newNATSPeer(t, dialNATS(t, broker.URL))
	pool, err := pgxpool.New(t.Context(), db.URL+"&pool_max_conns="+strconv.Itoa(databasePool))
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	running := startDatabaseHost(t, host, databaseSources.build, handlers, plain, broker.URL, db.URL)
	const peer = "a Go program with nats.go and pgxpool"
	g := newGroup()
	add := func(name string, count int, drain func(count int) (micros float64)) {
		drain(2 * databasePool) // connections and instances are made
		g.add(name, func() float64 {
			db.Exec("TRUNCATE orders, inbox")
			micros := drain(count)
			if rows := db.Query("SELECT count(*) FROM orders WHERE total = 70"); rows != strconv.Itoa(count) {
				t.Fatalf("%s wrote %s orders for %d messages", name, rows, count)
			}
			return micros
		})
	}
	add(peer, 3000, func(count int) float64 { return plain.writeOrders(count, pool) })
	for _, h := range handlers {
		add(h.name, h.count, func(count int) float64 { return running.drain(h.job, count) })
	}
	g.measure()
	p.heading("Handlers with a database", fmt.Sprintf(`
Each message makes one SELECT and one INSERT, with `+"`transaction = true`"+`. The figure is the host's CPU time for each
message. %d messages run at once. pgx, pg, psycopg and Django connect at the top level. The Go program runs the same
statements in a transaction, without a sandbox. Like the host, it also writes a row that detects duplicate messages.`,
		databasePool))
	p.table("handler", "CPU time", "against", "CPU time", "ratio", "target")
	for _, h := range handlers {
		p.row(g, h.name, peer, "us", false, h.target)
	}
	p.notMeasured(missing)
}

func (p *page) notMeasured(missing []string) {
	if len(missing) > 0 {
		p.line("\nNot measured, because the library could not be installed: %s.", strings.Join(missing, "; "))
	}
}

// writeOrders fills the stream and empties it as a worker without guesthand would. It returns the CPU time of this
// process for each message, in microseconds.
func (p *natsPeer) writeOrders(count int, pool *pgxpool.Pool) float64 {
	p.stream(func(c jetstream.Consumer) {
		p.fill(count, message)
		work := make(chan jetstream.Msg, 256)
		var left, workers sync.WaitGroup
		left.Add(count)
		for range databasePool {
			workers.Go(func() {
				for m := range work {
					if err := writeOrder(pool, m); err != nil {
						p.t.Error(err)
					}
					left.Done()
				}
			})
		}
		before := processTime(p.t)
		consuming, err := c.Consume(func(m jetstream.Msg) { work <- m })
		if err != nil {
			p.t.Fatal(err)
		}
		left.Wait()
		p.used(before, count)
		consuming.Stop()
		close(work)
		workers.Wait()
	})
	return p.micros
}

func writeOrder(pool *pgxpool.Pool, m jetstream.Msg) error {
	ctx, id := context.Background(), m.Headers().Get(abi.HeaderID)
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		first, err := tx.Exec(ctx, "INSERT INTO inbox (message) VALUES ($1) ON CONFLICT DO NOTHING", id)
		if err != nil || first.RowsAffected() == 0 {
			return err
		}
		var name string
		var price int
		if err := tx.QueryRow(ctx, "SELECT name, price FROM products WHERE id = $1", 7).Scan(&name, &price); err != nil {
			return err
		}
		_, err = tx.Exec(ctx, "INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)", id, name, 2*price)
		return err
	})
	if err != nil {
		return err
	}
	return m.Ack()
}

// databaseHost is `guesthand run` with the handlers.
type databaseHost struct {
	t      *testing.T
	pid    int
	log    string // the file
	sender *natsPeer
	stream jetstream.Stream
	sent   int // each message needs its own id, or the inbox would stop it
}

// builder is like sources.build.
type builder func(t *testing.T, host *measuredHost, handlers []databaseHandler, dir string)

func startDatabaseHost(t *testing.T, host *measuredHost, build builder, handlers []databaseHandler, sender *natsPeer,
	brokerURL, databaseURL string) *databaseHost {
	dir := t.TempDir()
	stream, err := sender.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: foreignStream,
		Subjects: []string{"orders.>"}, Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		t.Fatal(err)
	}
	sender.pullConsumer(stream)
	hosttest.ShareCache(t, filepath.Join(dir, "data"))
	config := fmt.Sprintf(`[admin]
listen = "none"
[brokers.b]
driver = "nats"
url = %q
[queues.orders]
broker = "b"
lease = "75s"
concurrency = %d
nats = { stream = %q, subject = "orders.>", consumer = %q }
[databases.main]
url = %q
pool = %[2]d
`, brokerURL, databasePool, foreignStream, foreignConsumer, databaseURL)
	for _, h := range handlers {
		config += fmt.Sprintf("[handlers.%s]\nsql = { database = \"main\", transaction = true }\nconfig = { %s }\n", h.job, h.config)
		if h.job == reusingJob {
			config += "instances = \"reuse\"\n"
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "config.toml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	build(t, host, handlers, dir)
	succeed(t, host.command(dir, "migrate"))
	h := runHost(t, host, dir, len(handlers))
	h.sender, h.stream = sender, stream
	return h
}

// runHost starts the host in dir, and waits until it has loaded that many handlers.
func runHost(t *testing.T, host *measuredHost, dir string, handlers int) *databaseHost {
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	c := host.command(dir, "run")
	c.Stderr = log
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if err := c.Wait(); err != nil {
			t.Error(err)
		}
	})
	h := &databaseHost{t: t, pid: c.Process.Pid, log: log.Name()}
	h.await("all handlers are loaded", func() bool { return strings.Count(h.stderr(), `"plugin loaded"`) == handlers })
	return h
}

// build puts the modules into the plug-in directory of the host in dir.
func (s sources) build(t *testing.T, host *measuredHost, handlers []databaseHandler, dir string) {
	if err := os.CopyFS(dir, os.DirFS("testdata/"+s.folder)); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "plugins"), 0o700); err != nil {
		t.Fatal(err)
	}
	packages := filepath.Join(os.Getenv(s.npmVariable), "node_modules")
	if err := os.Symlink(packages, filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	for _, h := range handlers {
		out := filepath.Join(dir, "plugins", h.job+".wasm")
		if h.source == ordersSource {
			buildOrders(t, out)
			continue
		}
		c := host.command(dir, "build", h.source, "-o", out)
		c.Env = append(c.Env, "PYTHONPATH="+os.Getenv(s.pipVariable))
		if filepath.Ext(h.source) == "" {
			c = exec.Command("go", "build", "-buildvcs=false", "-buildmode=c-shared", "-o", out,
				"./testdata/"+s.folder+"/"+h.source)
			c.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
		}
		succeed(t, c)
	}
}

// command returns a command that uses the configuration in dir.
func (h *measuredHost) command(dir string, args ...string) *exec.Cmd {
	c := exec.Command(h.binary, args...)
	c.Dir, c.Env = dir, append(os.Environ(), "GUESTHAND_CONFIG=")
	return c
}

func succeed(t *testing.T, c *exec.Cmd) {
	t.Helper()
	if text, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", c.Args, err, text)
	}
}

func (h *databaseHost) stderr() string {
	b, err := os.ReadFile(h.log)
	if err != nil {
		h.t.Fatal(err)
	}
	return string(b)
}

func (h *databaseHost) await(what string, done func() bool) {
	for end := time.Now().Add(longestDrain); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			h.t.Fatalf("not within %s: %s\n%.5000s", longestDrain, what, h.stderr())
		}
	}
}

// drain sends messages and waits for their end. It returns the host's CPU time for each, in microseconds.
func (h *databaseHost) drain(job string, count int) float64 {
	before := cpuOf(h.t, h.pid)
	h.sender.fill(count, func(_ int, payload []byte) *nats.Msg {
		h.sent++
		m := message(h.sent, payload)
		m.Subject = "orders.new"
		m.Header.Set(abi.HeaderJob, job)
		return m
	})
	h.await("the messages for "+job+" end", func() bool {
		info, err := h.stream.Info(h.t.Context())
		if err != nil {
			h.t.Fatal(err)
		}
		return info.State.Msgs == 0
	})
	return (cpuOf(h.t, h.pid) - before) * 1e6 / float64(count)
}

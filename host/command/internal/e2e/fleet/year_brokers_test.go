package fleet_test

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// yearBroker is a server with what TestYear needs to know of its kind.
type yearBroker struct {
	heading string // of its section in the manual
	config  string
	shell   *sitetest.Site // has the backup
	env     []string
	dir     string // stands for /var/lib/redis
	server  interface {
		Stop()
		Restart()
	}
	// sendNumbered sends as an application does that writes to the broker itself, without ids where that is possible.
	sendNumbered func(context.Context, string, []drivers.Message) ([]drivers.Sent, error)
	// count returns how much the broker has of each thing.
	count func() map[string]int
}

var yearBrokers = map[string]func(*testing.T) *yearBroker{"nats": yearNATS, "redis": yearRedis, "postgres": yearPostgres}

// newYearBroker skips the test if tool is neither in the folder bin nor installed.
func newYearBroker(t *testing.T, heading, driver, url, bin, tool string) *yearBroker {
	_, absent := exec.LookPath(filepath.Join(bin, tool))
	if _, err := exec.LookPath(tool); err != nil && absent != nil {
		t.Skipf("there is no %s; make test-all provides it", tool)
	}
	return &yearBroker{heading: heading, config: fmt.Sprintf("[brokers.b]\ndriver = %q\nurl = %q\n", driver, url), shell: sitetest.New(t, ""),
		env: []string{"PATH=" + bin + ":" + os.Getenv("PATH"), strings.ToUpper(driver) + "_URL=" + url, "HOME=" + t.TempDir()}}
}

func each(ms []drivers.Message, send func(m drivers.Message, n string) error) ([]drivers.Sent, error) {
	sent := make([]drivers.Sent, len(ms))
	for i, m := range ms {
		sent[i].Err = send(m, m.Headers["N"][0])
	}
	return sent, nil
}

// counts reads lines with a name, a bar and a number, and adds those of one name.
func counts(t *testing.T, lines string) map[string]int {
	all := map[string]int{}
	for line := range strings.Lines(lines) {
		name, n, _ := strings.Cut(strings.TrimSpace(line), "|")
		all[name] += checktest.Must(strconv.Atoi(n))(t)
	}
	return all
}

func yearNATS(t *testing.T) *yearBroker {
	server := natstest.Start(t)
	b := newYearBroker(t, "NATS", "nats", server.URL, filepath.Dir(os.Getenv("GUESTHAND_TEST_NATS_CLI")), "nats")
	conn := checktest.Must(nats.Connect(server.URL))(t)
	t.Cleanup(conn.Close)
	js := checktest.Must(jetstream.New(conn))(t)
	b.sendNumbered = func(ctx context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
		return each(ms, func(m drivers.Message, _ string) error {
			_, err := js.PublishMsg(ctx, &nats.Msg{Subject: "guesthand." + queue + "." + m.Job, Header: nats.Header(m.Headers), Data: m.Payload})
			return err
		})
	}
	b.count = func() map[string]int {
		all, streams := map[string]int{}, js.ListStreams(t.Context())
		for s := range streams.Info() {
			all[s.Config.Name] = int(s.State.Msgs)
			all["streams and consumers"] += 1 + s.State.Consumers
		}
		checktest.OK(t, "list the streams", streams.Err())
		return all
	}
	return b
}

func yearRedis(t *testing.T) *yearBroker {
	server := redistest.Start(t)
	b := newYearBroker(t, "Redis", "redis", server.URL, filepath.Dir(os.Getenv("GUESTHAND_TEST_REDIS")), "redis-cli")
	b.server = server
	b.dir = strings.TrimSpace(b.shell.Shell(`redis-cli -u "$REDIS_URL" config get dir | tail -n 1`, b.env...))
	b.sendNumbered = func(context.Context, string, []drivers.Message) ([]drivers.Sent, error) { return nil, nil } // Redis numbers nothing
	b.count = func() map[string]int {
		const script = `local sizes, all = { hash = "HLEN", zset = "ZCARD", set = "SCARD", list = "LLEN" }, {}
			for i, key in ipairs(redis.call("KEYS", "*")) do
				local size = sizes[redis.call("TYPE", key).ok]
				all[i] = (key:match("^[^}]*}:%a*") or "other") .. "|" .. (size and redis.call(size, key) or 1)
			end
			return all`
		return counts(t, b.shell.Shell(`redis-cli -u "$REDIS_URL" eval '`+script+`' 0`, b.env...))
	}
	return b
}

func yearPostgres(t *testing.T) *yearBroker {
	server := pgtest.Start(t)
	b := newYearBroker(t, "PostgreSQL", "postgres", server.URL, os.Getenv("GUESTHAND_TEST_POSTGRES"), "pg_dump")
	conn := checktest.Must(pgx.Connect(t.Context(), server.URL))(t)
	t.Cleanup(func() { checktest.OK(t, "close", conn.Close(context.Background())) })
	b.sendNumbered = func(_ context.Context, queue string, ms []drivers.Message) ([]drivers.Sent, error) {
		return each(ms, func(m drivers.Message, n string) error { // a cancelled statement would end the connection
			_, err := conn.Exec(t.Context(), "INSERT INTO guesthand.messages (queue, job, payload, headers) VALUES ($1, $2, $3, $4)",
				queue, m.Job, m.Payload, map[string]string{"N": n})
			return err
		})
	}
	b.count = func() map[string]int {
		return counts(t, server.Query(`SELECT bucket, count(*)::text FROM guesthand.bucket_values GROUP BY bucket UNION ALL
			SELECT tablename, (xpath('//count/text()', query_to_xml(format('SELECT count(*) FROM guesthand.%I', tablename), false, false, '')))[1]::text
			FROM pg_tables WHERE schemaname = 'guesthand' AND tablename <> 'bucket_values'`))
	}
	return b
}

// run runs a block of commands in a section of the manual, and reports whether the hosts have kept running.
func (b *yearBroker) run(y *year, heading, name string) (sameHosts bool) {
	_, section, _ := strings.Cut(string(sitetest.TreeFile(y.t, "docs/operating/backups.md")), "\n"+heading+"\n")
	block := regexp.MustCompile("(?s)```sh\n# " + name + "\n(.*?)```").FindStringSubmatch(section)
	if block == nil {
		y.t.Fatalf("the manual has no %s under %s", name, heading)
	}
	services := map[string]func(){"stop guesthand": y.stopHosts, "start guesthand": y.startHosts,
		"stop redis-server": func() { b.server.Stop() }, "start redis-server": func() { b.server.Restart() }}
	for line := range strings.Lines(block[1]) {
		line, _, _ = strings.Cut(line, " # ")
		if service, ok := strings.CutPrefix(strings.TrimSpace(line), "systemctl "); ok {
			services[service]()
		} else if strings.HasPrefix(line, "pg_restore") { // the manual says to repeat it after a deadlock
			b.shell.Shell("until "+strings.TrimSpace(line)+" 2>restore.log; do cat restore.log; grep -q deadlock restore.log; done", b.env...)
		} else {
			b.shell.Shell(strings.ReplaceAll(line, "/var/lib/redis", b.dir), b.env...)
		}
	}
	return !strings.Contains(block[1], "stop guesthand")
}

func (y *year) backUp() {
	y.setRisky(true)
	y.broker.run(y, "## "+y.broker.heading, "backup")
}

func (y *year) restore() {
	sameHosts := y.broker.run(y, "## "+y.broker.heading, "restore")
	y.setRisky(false)
	if sameHosts {
		hosttest.Eventually(y.t, sitetest.Patience, "status to report the restore", func() bool {
			status, _, _ := y.site().Do("status")
			return strings.Contains(status, "broker b has gone back to its state of about")
		})
	}
}

// inventory returns how much there is of each thing at the broker, and how many files a host has in each place.
func (y *year) inventory() map[string]int {
	all := y.broker.count()
	data := filepath.Join(y.site().Dir, "data")
	checktest.OK(y.t, "read the data directory", fs.WalkDir(os.DirFS(data), ".", func(path string, _ fs.DirEntry, err error) error {
		place, _, _ := strings.Cut(path, "/")
		if place == "cache" && path != place { // other tests share it
			return fs.SkipDir
		}
		all["data/"+place]++
		if os.IsNotExist(err) { // the host has just deleted it
			return nil
		}
		return err
	}))
	return all
}

// checkGrowth fails if there is clearly more of anything than before, except of what the manual limits by its age.
func (y *year) checkGrowth(before map[string]int) {
	byAge := regexp.MustCompile(`journals|cohorts|trees|usage|^keys$|}:k$`) // the last two are idempotency keys
	after := y.inventory()
	for _, name := range slices.Sorted(maps.Keys(after)) {
		y.t.Logf("%s: %d, then %d", name, before[name], after[name])
		if after[name] > before[name]*3/2+50 && !byAge.MatchString(name) {
			y.t.Errorf("%s has grown from %d to %d", name, before[name], after[name])
		}
	}
}

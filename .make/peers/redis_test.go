package peers_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// redisHandlers make count commands for a message.
var redisHandlers = []databaseHandler{
	{name: "Go, go-redis with `guestnet.Dial`", job: "dial", source: "go", count: 5000},
	{name: "Go, go-redis with only the import", job: "import", source: "go", count: 5000},
	{name: "TypeScript, ioredis", job: "ioredis", source: "with_ioredis.ts", count: 2000},
	{name: "Python, redis-py", job: "python", source: "with_redis.py", count: 2000},
}

var redisSources = sources{"redis", "GUESTHAND_TEST_TCP_NPM", "GUESTHAND_TEST_TCP_PIP"}

// TestRedisTable prints only the table of Redis commands. `.make/bench redis` runs it.
func TestRedisTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	redisCommandTable(t, newHost(t), &p)
	fmt.Print(p.String())
}

// redisCommandTable measures the CPU time of a command on an open connection.
func redisCommandTable(t *testing.T, host *measuredHost, p *page) {
	if runtime.GOOS != "linux" {
		t.Skip("it reads /proc")
	}
	handlers, missing := redisSources.installed(redisHandlers)
	server, dir := redistest.Start(t, "appendonly no"), t.TempDir()
	client := redis.NewClient(&redis.Options{Addr: server.Addr})
	defer client.Close()
	hosttest.ShareCache(t, filepath.Join(dir, "data"))
	config := "admin.listen = 'none'\nbrokers.b.driver = 'embedded'\nqueues.q.broker = 'b'\nlimits.compile_time = '20m'\n"
	for _, h := range handlers {
		config += fmt.Sprintf("[handlers.%s]\nconfig.URL = %q\ntcp = { allow = [%q], allow_private = ['127.0.0.1'] }\n",
			h.job, server.URL, server.Addr)
	}
	if err := os.WriteFile(filepath.Join(dir, "config.toml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	redisSources.build(t, host, handlers, dir)
	running := runHost(t, host, dir, len(handlers))
	g := newGroup()
	add := func(name string, pid, count int, run func()) {
		g.add(name, func() float64 {
			before := cpuOf(t, pid)
			run()
			used := cpuOf(t, pid) - before
			if made, err := client.GetDel(t.Context(), "n").Int(); made != count {
				t.Fatalf("%s made %d of %d commands: %v", name, made, count, err)
			}
			return used * 1e6 / float64(count)
		})
	}
	const peer, peerCount = "a Go program with go-redis", 30_000
	add(peer, os.Getpid(), peerCount, func() {
		for range peerCount {
			client.Incr(t.Context(), "n") // add checks the count
		}
	})
	for _, h := range handlers {
		add(h.name, running.pid, h.count, func() {
			succeed(t, host.command(dir, "send", "q", h.job, "--payload", strconv.Itoa(h.count), "--wait"))
		})
	}
	g.measure()
	p.heading("A Redis command", `
One message sends thousands of INCR commands, one at a time, on a connection without TLS. The figure is the host's CPU
time for one command.`)
	p.table("handler", "CPU time", "against", "CPU time", "ratio", "target")
	for _, h := range handlers {
		p.row(g, h.name, peer, "us", false, "")
	}
	p.notMeasured(missing)
}

// Package redistest is kept only for compatibility: it is public, but it only serves the tests of this repository.
//
// The package runs redis-server as a private process for tests, so that they can kill it.
package redistest

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/servertest"
)

// binaryVariable is the variable with the path of a redis-server 7.0 or newer. `make test` sets it.
const binaryVariable = "GUESTHAND_TEST_REDIS"

// Killable makes a server log each write before it answers, so that killing it loses nothing. With everysec, Redis puts off
// writing its log for up to two seconds while the disk is busy.
const Killable = "appendfsync no"

const upWait = 20 * time.Second

// Server is a redis-server on a loopback port with its own data.
type Server struct {
	// Addr is host:port, and URL is the same as a URL. A restart changes neither.
	Addr, URL string

	*servertest.Process
}

// Start runs a server until the test ends. config is lines for its configuration, such as
// "maxmemory 10mb". A test that kills the server passes Killable. Without a redis-server the test is skipped.
func Start(t testing.TB, config ...string) *Server {
	t.Helper()
	return start(t, "save \"\"\nappendonly yes\nappendfsync everysec\nrepl-diskless-sync-delay 0\n"+strings.Join(config, "\n"))
}

func start(t testing.TB, config string, args ...string) *Server {
	t.Helper()
	binary, port := find(t), servertest.FreePort(t)
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	dir := t.TempDir()
	text := fmt.Sprintf("bind 127.0.0.1\nport %d\ndir %q\n%s\n", port, dir, config)
	file := filepath.Join(dir, "redis.conf")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := servertest.Start(t, upWait, func() bool { return answers(addr) }, binary, append([]string{file}, args...)...)
	return &Server{Addr: addr, URL: "redis://" + addr + "/0", Process: p}
}

// find returns the path of redis-server, or skips the test.
func find(t testing.TB) string {
	t.Helper()
	if p := os.Getenv(binaryVariable); p != "" {
		return p
	}
	p, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skipf("no redis-server in $%s or PATH; `make test` unpacks Debian's", binaryVariable)
	}
	return p
}

// answers reports whether the server has loaded its data.
func answers(addr string) bool {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return false
	}
	defer func() { _ = c.Close() }()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return false
	}
	if _, err := fmt.Fprint(c, "PING\r\n"); err != nil {
		return false
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	return err == nil && (line == "+PONG\r\n" || strings.HasPrefix(line, "-NOAUTH"))
}

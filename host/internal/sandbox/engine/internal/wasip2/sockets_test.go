package wasip2_test

import (
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// listen serves connections until the test ends, and returns its address.
func listen(t *testing.T, address string, serve func(*net.TCPConn)) string {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Skipf("this machine cannot listen on %s: %v", address, err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			serving.Go(func() {
				defer c.Close()
				serve(c.(*net.TCPConn))
			})
		}
	})
	return l.Addr().String()
}

// The handler notices if the copy fails.
func echo(c *net.TCPConn) { io.Copy(c, struct{ io.Reader }{c}) }

func allowTCP(servers ...string) engine.Config {
	return engine.Config{Grants: map[string]drivers.Settings{
		"tcp": {"allow": servers, "allow_private": []string{"127.0.0.1", "::1"}, "bytes": "1GiB"}}}
}

func TestSocketsDoNotBlockAndStaySmall(t *testing.T) {
	server := listen(t, "127.0.0.1:0", echo)
	const size = 32 << 20 // more than the system's buffers hold
	r := load(t, "command", allowTCP(server)).run("echo %s %d", server, size).wantResult(strconv.Itoa(size) + " then 0")
	if r.Memory > 3<<20 {
		t.Errorf("the instance has %d bytes, want under 3 MiB", r.Memory)
	}
}

func TestSocketByName(t *testing.T) {
	server := strings.Replace(listen(t, "127.0.0.1:0", echo), "127.0.0.1", "localhost", 1)
	load(t, "native", allowTCP(server)).run("echo %s 10", server).wantResult("1 10 then 0")
}

func TestSocketOfIPv6(t *testing.T) {
	server := listen(t, "[::1]:0", echo)
	load(t, "command", allowTCP(server)).run("echo %s 10", server).wantResult("10 then 0")
}

func TestSocketRemembersItsOptions(t *testing.T) {
	server := listen(t, "127.0.0.1:0", echo)
	load(t, "command", allowTCP(server)).run("options %s", server).wantResult("64 7 InvalidInput 127.0.0.1:49153 " + server)
}

func TestConnectionRefused(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := load(t, "command", allowTCP(l.Addr().String()))
	l.Close()
	h.run("connect %s", l.Addr()).wantResult("ConnectionRefused")
}

func TestSocketsNeedAGrant(t *testing.T) {
	var reached atomic.Bool
	t.Cleanup(func() { // after the servers have ended
		if reached.Load() {
			t.Error("the handler has reached a server without a grant")
		}
	})
	server := listen(t, "127.0.0.1:0", func(*net.TCPConn) { reached.Store(true) })
	named := strings.Replace(server, "127.0.0.1", "localhost", 1)
	for _, cfg := range []engine.Config{{}, allowTCP(listen(t, "127.0.0.1:0", echo))} {
		h := load(t, "command", cfg)
		h.run("connect %s", server).wantResult("PermissionDenied").wantWarning(server + " is not in tcp.allow")
		h.run("connect %s", named).wantResult("PermissionDenied").wantWarning("is not in tcp.allow")
		h.run("listen").wantResult("Unsupported Unsupported").wantWarning("cannot bind")
	}
}

// The host answers an SSLRequest itself, so these tests need no PostgreSQL.
func TestRouteToTheDatabase(t *testing.T) {
	server := listen(t, "127.0.0.1:0", echo)
	cfg := allowTCP(server)
	cfg.Grants["sql"] = drivers.Settings{"database": "main", "answer": "1MiB"}
	h := load(t, "command", cfg)
	h.run("ssl main:5432").wantResult("N")
	h.run("ssl main:6543").wantResult("N")
	h.run("ssl 127.0.54.32:5432").wantResult("N")
	h.run("ssl %s", server).wantResult("\x00")
	h.run("ssl other.invalid:5432").wantOutcome(abi.Retry, "PermissionDenied").wantWarning("no database at the host other.invalid")
	load(t, "command", engine.Config{}).run("ssl main:5432").wantOutcome(abi.Retry, "PermissionDenied").
		wantWarning("has no database")
}

func TestAcceptedBytesAreDeliveredBeforeASuccess(t *testing.T) {
	received := make(chan int64, 1)
	server := listen(t, "127.0.0.1:0", func(c *net.TCPConn) {
		n, _ := io.Copy(io.Discard, c) // the count shows a failure
		received <- n
	})
	r := load(t, "command", allowTCP(server)).run("leave %s 16000000", server)
	select {
	case n := <-received:
		r.wantResult(strconv.FormatInt(n, 10))
	case <-time.After(time.Minute):
		t.Fatalf("the connection has not ended after %+v", r.End)
	}
}

func TestUndeliveredBytesPreventASuccess(t *testing.T) {
	server := listen(t, "127.0.0.1:0", echo)
	cfg := allowTCP(server)
	cfg.Grants["tcp"]["bytes"] = "10KiB"
	load(t, "command", cfg).run("leave %s 1", server).wantOutcome(abi.Retry, "wrote to a socket were not sent", "tcp.bytes")
}

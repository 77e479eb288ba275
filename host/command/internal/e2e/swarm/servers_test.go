package swarm_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
)

// broker is where the hosts of a seed meet.
type broker struct {
	// connect returns the driver for a process, and further settings of the broker, each after a comma.
	connect func(*link) (*drivers.Kind, string)
	// backUp is nil if the broker cannot be restored under running hosts.
	backUp func() (restore func())
	// setBack leaves the merges and the schedules as a clock would that was so much ahead until now. It is nil outside a bubble.
	setBack func(time.Duration)
	// outage is true if a restore breaks the connections.
	outage bool
	// simulated is true in a bubble, whose clock stands still while a host computes.
	simulated bool
	// database is the URL of a database for the history, or "".
	database string
}

var brokers = map[string]func(*testing.T) broker{
	"memory": memoryBroker, "nats": natsBroker, "redis": redisBroker, "postgres": postgresBroker,
}

func natsBroker(t *testing.T) broker {
	return broker{connect: proxied(t, &natsdriver.Kind, natstest.Start(t).URL)}
}

// redisBroker has no log of its writes, so a restart takes it back to its last snapshot.
func redisBroker(t *testing.T) broker {
	server := redistest.Start(t, "appendonly no")
	backUp := func() func() {
		client := redis.NewClient(&redis.Options{Addr: server.Addr})
		checktest.OK(t, "saving Redis", errors.Join(client.Save(t.Context()).Err(), client.Close()))
		return func() {
			server.Kill()
			server.Restart()
		}
	}
	return broker{connect: proxied(t, &redisdriver.Kind, server.URL), backUp: backUp, outage: true}
}

func postgresBroker(t *testing.T) broker {
	server, dump := pgtest.Start(t), filepath.Join(t.TempDir(), "dump")
	history := pghistory.New(pghistory.Options{URL: server.URL, Schema: "guesthand_history"})
	defer history.Close()
	checktest.Must(history.Migrate(t.Context()))(t)
	run := func(tool string, args ...string) {
		for { // the manual says to repeat a restore after a deadlock
			output, err := exec.CommandContext(t.Context(), filepath.Join(os.Getenv(pgtest.Binaries), tool), args...).CombinedOutput()
			if err == nil || !strings.Contains(string(output), "deadlock") {
				checktest.OK(t, tool+" "+string(output), err)
				return
			}
		}
	}
	backUp := func() func() {
		run("pg_dump", "--format=custom", "--schema=guesthand", "--file="+dump, server.URL)
		return func() {
			run("pg_restore", "--clean", "--if-exists", "--single-transaction", "--dbname="+server.URL, dump)
		}
	}
	return broker{connect: proxied(t, &pgdriver.Kind, server.URL), backUp: backUp, outage: true, database: server.URL}
}

// proxied gives each process a proxy of its own, which treats each piece of a connection as a call on the link.
func proxied(t *testing.T, kind *drivers.Kind, address string) func(*link) (*drivers.Kind, string) {
	server := checktest.Must(url.Parse(address))(t)
	var serving sync.WaitGroup
	var listeners []net.Listener
	t.Cleanup(func() {
		for _, l := range listeners {
			checktest.OK(t, "closing a proxy", l.Close())
		}
		serving.Wait()
	})
	return func(l *link) (*drivers.Kind, string) {
		listener := checktest.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
		listeners = append(listeners, listener)
		serving.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				serving.Go(func() { forward(l, conn, server.Host) })
			}
		})
		own := *server
		own.Host = listener.Addr().String()
		return kind, fmt.Sprintf(", url = %q", &own)
	}
}

// forward serves one connection until either side or the link ends it. The driver sees each error as a closed connection.
func forward(l *link, client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	ended := make(chan error, 2)
	pass := func(to, from net.Conn) {
		_, err := io.Copy(linkedWriter{to, l}, from)
		ended <- err
	}
	go pass(server, client)
	go pass(client, server)
	select {
	case <-ended:
	case <-l.cut:
	}
}

type linkedWriter struct {
	to io.Writer
	l  *link
}

func (w linkedWriter) Write(piece []byte) (int, error) {
	f := w.l.next()
	time.Sleep(f.lag / 4)
	if !w.l.lives() || !f.answered {
		return 0, errLink
	}
	return w.to.Write(piece)
}

package builtin_test

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// withoutServer are the capabilities that connect to nothing. All but reverse use the broker, which the drivers' suite covers.
var withoutServer = []string{"dns", "kv", "send", "signal", "reverse"}

// movers start the servers "old" and "new", and a script that asks the one behind an address for its name.
var movers = map[string]func(*testing.T, *engine.Engine, *address) (s subject, old, new string){
	"http": func(t *testing.T, e *engine.Engine, at *address) (subject, string, string) {
		target, err := egress.ParseTarget("http://" + at.name)
		if err != nil {
			t.Fatal(err)
		}
		client := egress.New(egress.Options{Allow: []egress.Target{target}, Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
		t.Cleanup(client.Close)
		x := example{use: `await (await fetch("http://` + at.name + `/")).text()`,
			grant: func(c *engine.Config, _ *outside) { c.HTTP, c.HTTPCalls = client, 1 }}
		return start(t, e, x, true, time.Minute), namedServer(t, "old"), namedServer(t, "new")
	},
	"tcp": func(t *testing.T, e *engine.Engine, at *address) (subject, string, string) {
		x := example{use: `((target) => {
			guesthand.call("tcp_connect", { target });
			guesthand.call("tcp_write", { target, body: "GET / HTTP/1.0\r\n\r\n" });
			let text = "";
			for (let part; (part = new TextDecoder().decode(guesthand.call("tcp_read", { target }))); ) text += part;
			return text.slice(-3);
		})("` + at.name + `/1")`, grant: func(c *engine.Config, _ *outside) {
			c.Grants = map[string]drivers.Settings{"tcp": {"allow": []string{at.name}, "allow_private": []string{"127.0.0.1"}}}
		}}
		return start(t, e, x, true, time.Minute), namedServer(t, "old"), namedServer(t, "new")
	},
	"sql": func(t *testing.T, e *engine.Engine, at *address) (subject, string, string) {
		first, second := pgtest.Start(t, "cluster_name=old"), pgtest.Start(t, "cluster_name=new")
		s := start(t, e, example{use: `guesthand.sql("SHOW cluster_name").rows[0].cluster_name`, grant: examples["sql"].grant}, true, time.Minute)
		settings := drivers.Settings{"url": strings.Replace(first.URL, first.Addr, at.name, 1), "pool": 1}
		var err error
		if s.resource, err = sql.Kind.Resources.Open("main", settings, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.resource.Close)
		var watching sync.WaitGroup
		watching.Go(func() { s.resource.Run(t.Context()) })
		t.Cleanup(watching.Wait)
		return s, first.Addr, second.Addr
	},
}

func namedServer(t *testing.T, name string) (addr string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) }))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// address leads to one server at a time, as that of a load balancer does.
type address struct {
	name    string
	copying sync.WaitGroup

	mu     sync.Mutex
	server string
	conns  []net.Conn
}

func newAddress(t *testing.T) *address {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a := &address{name: l.Addr().String()}
	a.copying.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			a.forward(c)
		}
	})
	t.Cleanup(func() {
		l.Close()
		a.moveTo("")
		a.copying.Wait()
	})
	return a
}

func (a *address) forward(client net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	server, err := net.Dial("tcp", a.server)
	if err != nil {
		client.Close()
		return
	}
	a.conns = append(a.conns, client, server)
	for to, from := range map[net.Conn]net.Conn{client: server, server: client} {
		a.copying.Go(func() {
			io.Copy(to, from)
			to.Close()
		})
	}
}

// moveTo also ends the connections to the former server.
func (a *address) moveTo(server string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.conns {
		c.Close()
	}
	a.server, a.conns = server, nil
}

// When an address leads to another server, the next message reaches that one, and spends no attempt on the way.
func TestServerThatMoves(t *testing.T) {
	e, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	for _, k := range builtin.All {
		if slices.Contains(withoutServer, k.Name) {
			continue
		}
		t.Run(k.Name, func(t *testing.T) {
			if movers[k.Name] == nil {
				t.Fatal("add the capability to movers, or to withoutServer")
			}
			at := newAddress(t)
			s, first, second := movers[k.Name](t, e, at)
			for _, to := range []struct{ addr, name string }{{first, "old"}, {second, "new"}, {first, "old"}} {
				at.moveTo(to.addr)
				r := s.run(engine.Input{})
				if r.End.Cause == abi.Interrupted {
					r = s.run(engine.Input{})
				}
				if string(r.Output) != to.name {
					t.Fatalf("the run has reached %q and ended with %+v, want the %s server", r.Output, r.End, to.name)
				}
			}
		})
	}
}

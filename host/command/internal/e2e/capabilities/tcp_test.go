package capabilities_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// tcpPeer is a server that does what the first line of a connection says.
type tcpPeer struct {
	port        int
	notes, open atomic.Int64
	tls         tls.Config
}

// newTCPPeer starts one. Its certificate is cert.pem, and has only the address 127.0.0.1.
func newTCPPeer(s *sitetest.Site) *tcpPeer {
	s.Certify(1)
	pair, err := tls.LoadX509KeyPair(filepath.Join(s.Dir, "cert.pem"), filepath.Join(s.Dir, "key.pem"))
	if err != nil {
		s.T.Fatal(err)
	}
	listener, port := sitetest.ListenOnLoopback(s.T)
	p := &tcpPeer{port: port, tls: tls.Config{Certificates: []tls.Certificate{pair}}}
	var serving sync.WaitGroup
	serving.Go(func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			serving.Go(func() { p.serve(c) })
		}
	})
	s.T.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	return p
}

// serve ignores errors, which the handler reports.
func (p *tcpPeer) serve(c net.Conn) {
	p.open.Add(1)
	defer p.open.Add(-1)
	defer c.Close()
	r := bufio.NewReader(c)
	line, _ := r.ReadString('\n')
	switch line {
	case "starttls\n":
		io.WriteString(c, "+")
		c = tls.Server(c, &p.tls)
		r.Reset(c)
		fallthrough
	case "echo\n":
		all, _ := io.ReadAll(r)
		c.Write(all)
	case "reset\n":
		c.(*net.TCPConn).SetLinger(0)
	case "flood\n":
		var err error
		for junk := make([]byte, 16<<10); err == nil; {
			_, err = c.Write(junk)
		}
	case "note\n":
		p.notes.Add(1)
		fallthrough
	default:
		io.Copy(io.Discard, r)
	}
}

// The sockets of each language work, name the cause of each failure, and can be replayed.
func TestTCPSockets(t *testing.T) {
	t.Parallel()
	sources := map[string][]string{"gosdk": {"import", "dial"}, "sockets.js": {"net"}, "sockets.py": {"socket", "asyncio"}}
	for source, jobs := range sources {
		t.Run(source, func(t *testing.T) {
			s := sitetest.New(t, "")
			peer, config := newTCPPeer(s), sitetest.TCPQueue
			for _, job := range jobs {
				config += fmt.Sprintf(`[handlers.%s]
record = { share = 1 }
tcp.allow = ["127.0.0.1:%d", "localhost:%[2]d", "*.example:%[2]d"]
tcp.allow_private = ["127.0.0.1"]
tcp.roots = "cert.pem"
tcp.bytes = "512KiB"
tcp.connections = 20
`, job, peer.port)
			}
			s.Write("config.toml", config)
			s.TCPHandlers(t, source, "", jobs...)
			host := s.Start()
			cases := [][2]string{
				{"echo 127.0.0.1", "echoed"},
				{"echo localhost", "echoed"},
				{"starttls 127.0.0.1", "echoed"},
				{"starttls localhost", "localhost (tcp.roots"},
				{"echo other.test", "is not in tcp.allow"},
				{"echo absent.example", "no such host"},
				{"note absent.example", "no such host"},
				{"reset 127.0.0.1", "connection reset by peer"},
				{"flood 127.0.0.1", "only 512 KiB (tcp.bytes)"},
				{"note localhost", ""},
			}
			if source == "sockets.js" {
				cases = append(cases, [2]string{"crowd 127.0.0.1", "only 20 connections at once (tcp.connections)"})
			}
			for _, job := range jobs {
				s.AwaitLoaded(job)
				for _, tc := range cases {
					got := s.SendAndWait(job, fmt.Sprint(tc[0], " ", peer.port))
					if strings.Count(got, tc[1]) != 1 {
						t.Errorf("%s, %s: got %q, want %q once", job, tc[0], got, tc[1])
					}
				}
			}
			hosttest.Eventually(t, sitetest.Patience, "the last bytes arrive, and all connections end", func() bool {
				return int(peer.notes.Load()) == len(jobs) && peer.open.Load() == 0
			})
			if warned := host.Find(3, "still running", "must start an instance"); len(warned) > 0 {
				t.Errorf("the host warns: %q", warned)
			}
			host.Stop()
			s.ReplaysAlike(jobs[0], len(cases))
			if n := int(peer.notes.Load()); n != len(jobs) {
				t.Errorf("the peer has %d notes after the replay", n)
			}
		})
	}
}

// A script can connect at its top level, as clients of Redis do. Each message then gets a connection, also if instances
// are reused. It builds without the host's configuration.
func TestTCPAtTheTopLevel(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.TCPQueue)
	peer := newTCPPeer(s)
	script := fmt.Sprintf(`import net from "node:net";
const socket = net.connect(%d, "127.0.0.1");
const written = new Promise((resolve, reject) => socket.on("error", reject).write("note\n", (e) => e || resolve()));
export default () => written;
`, peer.port)
	s.Write("top.js", script)
	s.BuildFor("top.js", "top")
	s.Write("config.toml", sitetest.TCPQueue+fmt.Sprintf(`[handlers.top]
instances = "reuse"
tcp = { allow = ["127.0.0.1:%d"], allow_private = ["127.0.0.1"] }`, peer.port))
	s.Start()
	s.AwaitLoaded("top")
	for range 3 {
		s.Must("send", "q", "top", "--wait")
	}
	hosttest.Eventually(t, sitetest.Patience, "three connections", func() bool { return peer.notes.Load() == 3 })
	s.Write("top.js", script+"await written;")
	if _, stderr, _ := s.Do("build", "top.js", "-o", "top.wasm"); !strings.Contains(stderr, "connect in the handler") {
		t.Errorf("a top level that waits for its connection: %s", stderr)
	}
}

// Peers that hang, reset or flood leave nothing behind in the host. `make soak-tcp` sends 10,000 messages.
func TestTCPHostilePeers(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("it counts descriptors")
	}
	t.Parallel()
	messages := 100
	if os.Getenv("GUESTHAND_SOAK") != "" {
		messages = 10_000
	}
	s := sitetest.New(t, "")
	peer := newTCPPeer(s)
	grant := fmt.Sprintf(`tcp = { allow = ["127.0.0.1:%d"], allow_private = ["127.0.0.1"], bytes = "64KiB"`, peer.port)
	s.Write("config.toml", sitetest.TCPQueue+"[handlers.patient]\n"+grant+"}\n[handlers.brief]\n"+grant+", timeout = '50ms' }\n"+
		"[handlers.cut]\ntimeout = '100ms'\n"+grant+"}\n")
	s.TCPHandlers(t, "sockets.js", "", "patient", "brief", "cut")
	s.Start()
	kinds := [][2]string{{"patient", "reset"}, {"patient", "flood"}, {"brief", "hang"}, {"cut", "hang"}}
	var batch []drivers.Message
	for _, kind := range kinds {
		s.AwaitLoaded(kind[0])
		for range 25 {
			batch = append(batch, drivers.Message{Job: kind[0], Payload: fmt.Append(nil, kind[1], " 127.0.0.1 ", peer.port)})
		}
	}
	sent := 0
	run := func(count int) {
		for end := sent + count; sent < end; sent += len(batch) {
			for i := range batch {
				batch[i].ID = fmt.Sprint(sent + i)
			}
			s.SendAll("q", batch)
		}
		hosttest.Eventually(t, 20*sitetest.Patience, "all messages fail, and their connections end", func() bool {
			return s.Drained("q") && peer.open.Load() == 0 && int(s.Metric(`guesthand_queue_dead_letters{queue="q"}`)) == sent
		})
	}
	run(messages / 10)
	// The heap's goal follows what was alive at the last collection. The broker in the host keeps the dead letters.
	slack := map[string]float64{"process_open_fds": 10, "go_goroutines": 20, "go_memstats_next_gc_bytes": 64 << 20}
	before := map[string]float64{}
	for name := range slack {
		before[name] = s.Metric(name)
	}
	run(messages)
	for name, more := range slack {
		hosttest.Eventually(t, 3*sitetest.Patience, name+" returns", func() bool { return s.Metric(name) <= before[name]+more })
		t.Logf("%s: %.0f before, %.0f after", name, before[name], s.Metric(name))
	}
}

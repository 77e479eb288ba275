package build_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// written is more than a peer's system takes at once, and less than the handler's does.
const written = 400_000

// peer is a server that gets a handler's bytes.
type peer struct {
	// serve returns how many bytes it has read. ended is closed when the run has its outcome.
	serve func(c *net.TCPConn, ended <-chan struct{}) int
	// lost is a part of the error text if the bytes cannot arrive.
	lost string
}

// readPieces reads until all bytes have come. It calls between after each piece, and stops at its error.
func readPieces(c net.Conn, between func() error) (total int) {
	for piece := make([]byte, 40_000); total < written; {
		n, err := c.Read(piece)
		if total += n; err != nil || between() != nil {
			break
		}
	}
	return total
}

func readAll(c net.Conn) int { return readPieces(c, func() error { return nil }) }

func say(c net.Conn) error {
	_, err := io.WriteString(c, "ok\n")
	return err
}

// The pauses of these peers are their behaviour. No result depends on their length.
var peers = map[string]peer{
	"greets": {serve: func(c *net.TCPConn, _ <-chan struct{}) int {
		say(c)
		time.Sleep(100 * time.Millisecond)
		return readAll(c)
	}},
	"answers each piece late": {serve: func(c *net.TCPConn, _ <-chan struct{}) int {
		return readPieces(c, func() error { time.Sleep(20 * time.Millisecond); return say(c) })
	}},
	"reads slowly": {serve: func(c *net.TCPConn, _ <-chan struct{}) int {
		return readPieces(c, func() error { time.Sleep(20 * time.Millisecond); return nil })
	}},
	"stays open": {serve: func(c *net.TCPConn, ended <-chan struct{}) int {
		defer func() { <-ended }()
		return readAll(c)
	}},
	"resets after all bytes": {serve: func(c *net.TCPConn, _ <-chan struct{}) int {
		defer c.SetLinger(0)
		defer say(c) // that carries the acknowledgement
		return readAll(c)
	}},
	"resets early": {lost: "reset", serve: func(c *net.TCPConn, _ <-chan struct{}) int {
		n, _ := c.Read(make([]byte, 1000))
		time.Sleep(50 * time.Millisecond)
		return n
	}},
	"closes at once": {lost: " ", serve: func(*net.TCPConn, <-chan struct{}) int { return 0 }},
}

// takesOnePiece acknowledges all that the host has got of a long write, and then resets the connection.
var takesOnePiece = peer{serve: func(c *net.TCPConn, _ <-chan struct{}) int {
	n, _ := io.CopyN(io.Discard, c, 64<<10)
	time.Sleep(100 * time.Millisecond) // a system delays its acknowledgement
	c.SetLinger(0)
	return int(n)
}}

// writers runs a test for each language, with a way to start its handler that may reach some addresses.
func writers(t *testing.T, test func(t *testing.T, language string, start func(instances string, addresses ...string) *engine.Module)) {
	buildtest.SkipIfShort(t)
	for language, file := range map[string]string{"javascript": "writes.js", "python": "writes.py", "go": "go/main.go", "component": ""} {
		t.Run(language, func(t *testing.T) {
			w := newWorkshop(t)
			wasm, err := os.ReadFile("../sandbox/engine/internal/wasip2/testdata/command.wasm")
			if err != nil {
				t.Fatal(err)
			}
			if file != "" {
				wasm, _ = w.MustLink("testdata/writes/" + file)
			}
			test(t, language, func(instances string, addresses ...string) *engine.Module {
				h := w.Handler
				h.Instances, h.Timeout = instances, time.Minute
				h.Grants = map[string]drivers.Settings{"tcp": {"allow": addresses, "allow_private": []string{"127.0.0.1"}}}
				if address, isURL := strings.CutPrefix(addresses[0], "http://"); isURL {
					target, err := egress.ParseTarget("http://" + address)
					if err != nil {
						t.Fatal(err)
					}
					h.Grants = nil
					h.HTTP = &config.HTTP{Allow: []egress.Target{target}, Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}, Calls: 10}
				}
				cfg, closeHTTP := plugindir.WithHTTP(plugindir.EngineConfig(h), h, nil)
				t.Cleanup(closeHTTP)
				m, err := w.Engine.Load(t.Context(), wasm, cfg)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(m.Close)
				return m
			})
		})
	}
}

func listen(t *testing.T) *net.TCPListener {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// talk runs a command against a peer, and returns how many bytes the peer has got.
func talk(m *engine.Module, l *net.TCPListener, p peer, command string, size int) (r engine.Result, got int) {
	ended := make(chan struct{})
	var serving sync.WaitGroup
	l.SetDeadline(time.Now().Add(time.Minute))
	serving.Go(func() {
		if c, err := l.AcceptTCP(); err == nil {
			defer c.Close()
			c.SetDeadline(time.Now().Add(time.Minute))
			got = p.serve(c, ended)
		}
	})
	r = m.Run(&engine.Call{Input: message(fmt.Sprintf("%s %s %d", command, l.Addr(), size))})
	close(ended)
	serving.Wait()
	return r, got
}

func TestSuccessIncludesTheBytesOnASocket(t *testing.T) {
	commands := map[string][]string{"python": {"stream"}, "go": {"relay"}}
	writers(t, func(t *testing.T, language string, start func(string, ...string) *engine.Module) {
		l := listen(t)
		m := start("fresh", l.Addr().String())
		check := func(m *engine.Module, name, command string) {
			p := peers[name]
			r, got := talk(m, l, p, command, written)
			if p.lost == "" && (r.End.Outcome.Kind != abi.Success || got != written) {
				t.Errorf("%s to a peer that %s: %+v after %d bytes, want a success after %d", command, name, r.End, got, written)
			}
			if p.lost != "" && (r.End.Outcome.Kind != abi.Retry || !strings.Contains(r.End.Text, p.lost)) {
				t.Errorf("%s to a peer that %s: %+v after %d bytes, want a retry with %q", command, name, r.End, got, p.lost)
			}
		}
		for _, command := range append(commands[language], "write") {
			for name := range peers {
				check(m, name, command)
			}
		}
		if language == "component" {
			return
		}
		if r, _ := talk(m, l, peers["resets early"], "caught", written); string(r.Output) != "caught" || r.End.Outcome.Kind != abi.Success {
			t.Errorf("a handler that catches the reset ends with %+v and %q, want a success", r.End, r.Output)
		}
		if language != "go" { // its relay writes piece after piece, without a turn of the handler in between
			if r, _ := talk(m, l, takesOnePiece, "compute", written); r.End.Outcome.Kind != abi.Retry {
				t.Errorf("a reset after the first piece ends the run with %+v, want a retry", r.End)
			}
		}
		if language == "javascript" {
			if r, _ := talk(m, l, peers["reads slowly"], "destroy", written); !strings.Contains(r.End.Text, "destroyed before its bytes were sent") {
				t.Errorf("a socket that is destroyed too early ends the run with %+v, want a retry", r.End)
			}
		}
		worker := start("worker", l.Addr().String())
		for _, name := range []string{"greets", "resets early", "reads slowly"} {
			check(worker, name, "write")
		}
	})
}

func TestSuccessIncludesRequestsThatNobodyWaitedFor(t *testing.T) {
	const refused = "the server answered 503"
	commands := map[string]map[string]string{
		"javascript": {"forget": refused, "forget-early": refused, "forget-http": refused, "look": "", "await": "", "await-later": ""},
		"python":     {"forget": refused, "forget-task": refused, "await": ""},
		"go":         {"forget": refused, "await": ""},
	}
	answering := func(status int) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(s.Close)
		return s
	}
	busy, fine := answering(http.StatusServiceUnavailable), answering(http.StatusOK)
	writers(t, func(t *testing.T, language string, start func(string, ...string) *engine.Module) {
		if commands[language] == nil { // the adapter's own tests have the cases of a component
			return
		}
		for _, server := range []*httptest.Server{busy, fine} {
			m := start("reuse", server.URL)
			for command, want := range commands[language] {
				kind := abi.Retry
				if server == fine || want == "" {
					kind, want = abi.Success, ""
				}
				r := m.Run(&engine.Call{Input: message(command + " " + server.Listener.Addr().String())})
				if r.End.Outcome.Kind != kind || !strings.Contains(r.End.Text, want) {
					t.Errorf("%s: %+v, want %s %s", command, r.End, kind, want)
				}
			}
		}
	})
}

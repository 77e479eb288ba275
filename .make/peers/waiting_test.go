package peers_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

const (
	waits       = 200 * time.Millisecond // the time that the server takes for an answer
	waitingRuns = 1000
)

// jsPost is the JavaScript handler that posts its payload.
const jsPost = `export default async function (message) {
  const r = await fetch(guesthand.config("url"), { method: "POST", body: message.bytes });
  if (!r.ok) throw new Error("status " + r.status);
}`

// waitingHandler is a module that posts its payload.
type waitingHandler struct{ name, file string }

// waitingHandlers builds the handler in each language. It leaves out Rust if there is no compiler.
func waitingHandlers(t *testing.T, host *measuredHost) []waitingHandler {
	sources := filepath.Join(host.root, "host/command/internal/bench/handlers")
	all := []waitingHandler{{"host, C", filepath.Join(sources, "post.wasm")}}
	rust := filepath.Join(host.dir, "rustpost.wasm")
	for _, rustc := range []string{"/usr/bin/rustc", "rustc"} { // either may lack the target
		text, err := exec.Command(rustc, "--edition=2021", "-O", "-Clto", "-Cpanic=abort", "--crate-type=cdylib",
			"--target=wasm32-unknown-unknown", filepath.Join(sources, "post.rs"), "-o", rust).CombinedOutput()
		if err == nil {
			all = append(all, waitingHandler{"host, Rust", rust})
			break
		}
		t.Logf("%s cannot build the Rust handler: %v\n%s", rustc, err, text)
	}
	js := filepath.Join(host.dir, "jspost.wasm")
	if text, err := exec.Command(host.binary, "build", host.write("jspost.js", []byte(jsPost)), "-o", js).CombinedOutput(); err != nil {
		t.Fatalf("build jspost: %v\n%s", err, text)
	}
	return append(all, waitingHandler{"host, Go", host.write("gopost.wasm", goWasm(t, "gopost"))},
		waitingHandler{"host, Go with a timer", host.write("gotimer.wasm", goWasm(t, "gotimer"))},
		waitingHandler{"host, Go with net/http", host.write("gohttp.wasm", goWasm(t, "gohttp"))},
		waitingHandler{"host, JavaScript", js})
}

// waitingTable measures handlers that wait for another server.
func waitingTable(t *testing.T, host *measuredHost, p *page) {
	waitingRows(t, host, p, waitingHandlers(t, host)...)
	const maximum = 10_000
	r := host.bench(max(2*maximum, scaled(60_000)), "--broker", "memory", "--wait", waits.String(), "--concurrency", strconv.Itoa(maximum), "--rate", "0")
	p.line("With the memory broker, %s C handlers wait at the same time. The host then runs %s messages a second, and takes %s MiB.",
		number(maximum), number(r.Drain.PerSecond), number(r.Drain.Memory/(1<<20)))
}

// TestNetHTTPTable prints only the rows of Go with net/http.
func TestNetHTTPTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	host := newHost(t)
	waitingRows(t, host, &p, waitingHandler{"host, Go with net/http", host.write("gohttp.wasm", goWasm(t, "gohttp"))})
	fmt.Print(p.String())
}

func waitingRows(t *testing.T, host *measuredHost, p *page, handlers ...waitingHandler) {
	s := natstest.Start(t)
	config := host.configure("waiting", fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", s.URL))
	url := slowServers(t, host, 1)[0]
	plain := newNATSPeer(t, dialNATS(t, s.URL))
	const peer = "a Go program with nats.go"
	n := scaled(20_000)
	bench := func(h waitingHandler, count int, wait time.Duration, rate int) report {
		return host.bench(count, "-c", config, "--queue", "q", "--plugin", h.file, "--wait", wait.String(),
			"--concurrency", strconv.Itoa(waitingRuns), "--rate", strconv.Itoa(rate), "--for", "3s")
	}
	g, cpu, memory, p99 := newGroup(), newGroup(), newGroup(), newGroup()
	g.add(peer, func() float64 {
		rate, micros := plain.post(n, url)
		cpu.record(peer, micros)
		return rate
	})
	for _, h := range handlers {
		g.add(h.name, func() float64 {
			r := bench(h, n, waits, waitingRuns*int(time.Second/waits)) // bench lowers the rate to half of what it drained
			cpu.record(h.name, r.Drain.CPU)
			memory.record(h.name, r.Drain.Memory/1e6)
			p99.record(h.name, r.Latency.Start.P99)
			return r.Drain.PerSecond
		})
	}
	g.measure()
	p.heading("Handlers that wait", fmt.Sprintf(`
For each message, the handler posts 1 KiB to a local server, which answers after %s. %d messages run at once, from a
backlog of %s on a separate nats-server. The Go program does the same with a goroutine for each message, without
isolation or deadlines. Both start without open connections, and the host starts without instances. *Go with a timer*
sets its own timeout. *Go with net/http* uses an http.Client with a Timeout, as most client libraries do.`,
		waits, waitingRuns, number(float64(n))))
	p.table("messages", "rate", "against", "rate", "ratio", "target")
	for _, h := range handlers {
		p.row(g, h.name, peer, "/s", false, "at least 0.8")
	}
	p.line("")
	p.table("", "CPU time for each message", "ratio", "memory", "p99 of the wait in the queue, at half the rate", "from 0 to 1000 running")
	for _, h := range handlers {
		const long = 2 * time.Second // so that the first run still waits when the last one starts
		ramp := bench(h, waitingRuns, long, 0).Drain.Seconds - long.Seconds()
		p.line("| %s | %s us | %s | %s MB | %s ms | %.2f s |", h.name, number(cpu.median(h.name)), number(cpu.ratio(h.name, peer)),
			number(memory.median(h.name)), number(p99.median(h.name)), ramp)
	}
	p.line("| %s | %s us | | | | |", peer, number(cpu.median(peer)))
	p.line("| target | | at most 3 | Go 500 MB, JavaScript 300 MB | under 50 ms | Go 1 s |")
	p.line("")
}

// slowServers starts n of the servers that guesthand bench --wait uses, and returns their URLs.
func slowServers(t *testing.T, host *measuredHost, n int) (urls []string) {
	c := exec.Command(host.binary, "answer", waits.String(), "--servers", strconv.Itoa(n))
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := in.Close(); err != nil {
			t.Error(err)
		}
		if err := c.Wait(); err != nil {
			t.Error(err)
		}
	})
	for lines := bufio.NewScanner(out); len(urls) < n; {
		if !lines.Scan() {
			t.Fatalf("only %d servers have started (%v)", len(urls), lines.Err())
		}
		urls = append(urls, "http://"+lines.Text())
	}
	return urls
}

// post fills the stream and posts each message to one of urls, waitingRuns at the same time. It returns messages a
// second, and the CPU time of this process for each message, in microseconds.
func (p *natsPeer) post(count int, urls ...string) (perSecond, micros float64) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConns, transport.MaxIdleConnsPerHost = 0, waitingRuns
	client := http.Client{Transport: transport}
	defer client.CloseIdleConnections()
	p.stream(func(c jetstream.Consumer) {
		p.fill(count, message)
		var left atomic.Int64
		left.Store(int64(count))
		all := make(chan struct{})
		slots := make(chan struct{}, waitingRuns)
		var running sync.WaitGroup
		one := func(m jetstream.Msg) {
			defer func() { <-slots }()
			r, err := client.Post(urls[rand.IntN(len(urls))], "", bytes.NewReader(m.Data()))
			if err == nil {
				_, err = io.Copy(io.Discard, r.Body)
				r.Body.Close()
			}
			if err == nil {
				err = m.Ack()
			}
			if err != nil {
				p.t.Error(err)
			}
			if left.Add(-1) == 0 {
				close(all)
			}
		}
		before, began := processTime(p.t), time.Now()
		consuming, err := c.Consume(func(m jetstream.Msg) {
			slots <- struct{}{}
			running.Go(func() { one(m) })
		}, jetstream.PullMaxMessages(2*waitingRuns))
		if err != nil {
			p.t.Fatal(err)
		}
		<-all
		if err := p.js.Conn().Flush(); err != nil {
			p.t.Error(err)
		}
		perSecond = float64(count) / time.Since(began).Seconds()
		micros = float64((processTime(p.t) - before).Microseconds()) / float64(count)
		consuming.Stop()
		running.Wait()
	})
	return perSecond, micros
}

// processTime returns the CPU time of this process.
func processTime(t testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

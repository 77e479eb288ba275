package peers_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/hosttest"
)

// TestCopyTable prints only the table of large bodies.
func TestCopyTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	copyTable(t, newHost(t), &p)
	fmt.Print(p.String())
}

// copier runs handlers that pass a download on as an upload.
type copier struct {
	t                *testing.T
	host             *measuredHost
	config, from, to string
	modules          map[string]string // by language
}

// copyClients are the languages and libraries of those handlers.
var copyClients = []struct{ language, client string }{
	{"Go", "net/http"}, {"JavaScript", "fetch"}, {"JavaScript", "node:http"}, {"Python", "http.client"},
}

func newCopier(t *testing.T, host *measuredHost, from, to string) *copier {
	hosttest.ShareCache(t, filepath.Join(host.dir, "copy"))
	c := &copier{t: t, host: host, from: from, to: to}
	c.config = host.configure("copy", fmt.Sprintf(`data = "copy"
[handlers.copy]
timeout = "10m"
http = { allow = [%q, %q], allow_private = ["127.0.0.1"] }
[brokers.b]
driver = "memory"
`, from, to))
	module := func(build ...string) string {
		file := filepath.Join(t.TempDir(), "copy.wasm")
		succeed(t, c.command(append(build, "-o", file)...))
		return file
	}
	c.modules = map[string]string{
		"Go":         module("go", "build", "-C", "go", "-buildvcs=false", "-ldflags=-s -w", "-buildmode=c-shared"),
		"JavaScript": module(host.binary, "build", "javascript/handler.js"),
		"Python":     module(host.binary, "build", "python/handler.py"),
	}
	return c
}

func (c *copier) command(args ...string) *exec.Cmd {
	command := exec.Command(args[0], args[1:]...)
	command.Dir = filepath.Join(c.host.root, "cmd/guesthand/requeststest/testdata")
	command.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "GUESTHAND_CONFIG="+c.config)
	return command
}

// copied describes the run of one copy.
type copied struct {
	Result   string
	Duration float64       `json:"duration_ms"`
	Memory   float64       `json:"memory_bytes"`
	cpu      time.Duration // of the whole command
}

func (c *copier) copy(language, client string) (r copied) {
	payload := fmt.Sprintf(`{"do": "copy", "client": %q, "method": "GET", "url": %q, "to": %q, "headers": {}, "body": ""}`,
		client, c.from, c.to)
	command := c.command(c.host.binary, "invoke", c.modules[language], "--json", "--payload", payload)
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err = errors.Join(err, json.Unmarshal(out, &r)); err != nil || r.Result != "200|" {
		c.t.Fatalf("%s with %s: %v\n%s%s", language, client, err, out, &stderr)
	}
	r.cpu = command.ProcessState.UserTime() + command.ProcessState.SystemTime()
	return r
}

// copyTable compares the handlers with a Go program.
func copyTable(t *testing.T, host *measuredHost, p *page) {
	mibs := scaled(1024)
	from, to := copyServers(t, mibs)
	handlers := newCopier(t, host, from, to)
	const peer = "a Go program with net/http"
	g, memory := newGroup(), newGroup()
	g.add(peer, func() float64 { return float64(mibs) / plainCopy(t, from, to).Seconds() })
	for _, h := range copyClients {
		name := "host, " + h.language + " with " + h.client
		g.add(name, func() float64 {
			r := handlers.copy(h.language, h.client)
			memory.record(name, r.Memory/(1<<20))
			return float64(mibs) / (r.Duration / 1000)
		})
	}
	g.measure()
	p.heading("Large bodies", fmt.Sprintf(`
One message copies %d MiB from one local server to another, without TLS. The handler streams the body of a GET into a
PUT, within the default memory limit.`, mibs))
	p.table("copy", "rate", "against", "rate", "ratio", "target", "the handler's memory")
	for _, name := range g.names[1:] {
		p.row(g, name, peer, "MiB/s", false, "at least 0.5 | "+number(memory.median(name))+" MiB")
	}
}

// copyServers starts a server that has a file, and one that expects it.
func copyServers(t *testing.T, mibs int) (from, to string) {
	block := bytes.Repeat([]byte{'x'}, 1<<20)
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(mibs<<20))
		for range mibs {
			w.Write(block)
		}
	}))
	sink := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if n, err := io.Copy(io.Discard, r.Body); err != nil || n != int64(mibs)<<20 {
			t.Errorf("%d bytes have arrived: %v", n, err)
		}
	}))
	t.Cleanup(source.Close)
	t.Cleanup(sink.Close)
	return source.URL, sink.URL
}

func plainCopy(t *testing.T, from, to string) time.Duration {
	began := time.Now()
	got, err := http.Get(from)
	if err != nil {
		t.Fatal(err)
	}
	put, err := http.NewRequest(http.MethodPut, to, got.Body)
	if err != nil {
		t.Fatal(err)
	}
	put.ContentLength = got.ContentLength
	answer, err := http.DefaultClient.Do(put)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	return time.Since(began)
}

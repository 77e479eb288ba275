package capabilities_test

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const egressConfig = `
[brokers.b]
driver = "memory"
[queues.q]
broker = "b"
concurrency = 100
retry = { max_attempts = 1 }
[admin]
listen = "none"
[handlers.ask.http]
allow_private = ["127.0.0.1"]
`

// tunnelTo starts a proxy for the user me with the password sesame. It leads every tunnel to one server.
func tunnelTo(t *testing.T, to *httptest.Server) (url string) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic bWU6c2VzYW1l" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		server, err := net.Dial("tcp", to.Listener.Addr().String())
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		client, _, _ := w.(http.Hijacker).Hijack()
		defer client.Close()
		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			defer server.Close()
			io.Copy(server, client)
		}()
		io.Copy(client, server)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// Only its own server sees a client certificate, and not if another server has sent the handler there.
func TestProxyAndClientCertificate(t *testing.T) {
	t.Parallel()
	bank := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/on" {
			http.Redirect(w, r, "https://example.com/", http.StatusFound)
		} else if shown := r.TLS.PeerCertificates; len(shown) > 0 {
			fmt.Fprint(w, shown[0].SerialNumber)
		}
	}))
	bank.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	bank.StartTLS()
	defer bank.Close()
	direct := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "direct") }))
	defer direct.Close()
	strict := httptest.NewUnstartedServer(nil)
	strict.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12}
	strict.Config.ErrorLog = log.New(io.Discard, "", 0)
	strict.StartTLS()
	defer strict.Close()
	s := sitetest.New(t, egressConfig+fmt.Sprintf(`allow = ["*", "example.com", "www.example.com", %q, %q]
roots = "ca.pem"
certificates = { "example.com" = { cert = "cert.pem", key = "file:key.pem" } }
proxy = { url = %q, user = "me", password = "file:password", resolves = true, except = [%[1]q, %[2]q] }
`, direct.URL, strict.URL, tunnelTo(t, bank)))
	s.Write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: bank.Certificate().Raw})))
	s.Write("password", "sesame")
	s.Certify(7)
	s.Put("ask.wasm", hosttest.HTTP(t))
	p := s.Start()
	for url, want := range map[string]string{"https://example.com": "7", "https://example.com/on": "7",
		"https://www.example.com": "", "https://www.example.com/on": "", direct.URL: "direct"} {
		if a := asked(s, "GET "+url, "", ""); a.Status != 200 || a.Body != want {
			t.Errorf("%s: %+v, want %q", url, a, want)
		}
	}
	if a := asked(s, "GET https://127.0.0.1", "", ""); a.Status != abi.ErrNotGranted {
		t.Errorf(`"*" and a private address: %+v`, a)
	}
	asked(s, "GET "+strict.URL, "", "")
	p.WaitFor("check http.certificates")
	s.Certify(8)
	s.Must("reload")
	hosttest.Eventually(t, sitetest.Patience, "the new certificate", func() bool { return asked(s, "GET https://example.com", "", "").Body == "8" })
}

// Each message has its own server, which hangs, resets or floods. Afterwards the host holds nothing for them.
// GUESTHAND_TEST_PEERS sets the number of messages.
func TestBadHTTPServers(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("counts descriptors as Linux reports them")
	}
	t.Parallel()
	n, _ := strconv.Atoi(os.Getenv("GUESTHAND_TEST_PEERS"))
	n = max(n, 200)
	var reached atomic.Int64
	bad := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reached.Add(1)
		switch r.URL.Path {
		case "/reset":
			panic(http.ErrAbortHandler)
		case "/flood":
			for block, err := make([]byte, 16<<10), error(nil); err == nil; {
				_, err = w.Write(block)
			}
		case "/stall":
			w.(http.Flusher).Flush()
		}
		<-r.Context().Done()
	}))
	defer bad.Close()
	s := sitetest.New(t, egressConfig+fmt.Sprintf(`allow = ["http://*.customers.test"]
timeout = "1s"
response = "100KiB"
proxy = { url = %q, user = "me", password = "file:password", resolves = true }
`, tunnelTo(t, bad)))
	s.Write("password", "sesame")
	s.Put("ask.wasm", hosttest.HTTP(t))
	p := s.Start()
	sent := 0
	batch := func() {
		ms := make([]drivers.Message, 200)
		for i := range ms {
			sent++
			head := fmt.Sprintf("GET http://c%d.customers.test/%s", sent, []string{"hang", "stall", "reset", "flood"}[i%4])
			ms[i] = drivers.Message{ID: strconv.Itoa(sent), Job: "ask", Payload: []byte(hosttest.Asking(1, head, "", ""))}
		}
		s.SendAll("q", ms)
		s.Idle()
	}
	batch() // the host creates its instances
	p.WaitFor("http.timeout is 1s")
	slack := map[string]float64{"process_open_fds": 20, "go_goroutines": 40, "process_resident_memory_bytes": 128 << 20}
	before := map[string]float64{}
	for name := range slack {
		before[name] = s.Metric(name)
	}
	for range n / 200 {
		batch()
	}
	for name, more := range slack {
		hosttest.Eventually(t, sitetest.Patience, name+" to return", func() bool { return s.Metric(name) <= before[name]+more })
		t.Logf("%s: %.0f, then %.0f", name, before[name], s.Metric(name))
	}
	if failed := s.Metric(`guesthand_http_calls_total{handler="ask",job="ask",result="failed"}`); int(failed) != sent || reached.Load() == 0 {
		t.Errorf("of %d requests, %d arrived and %.0f failed", sent, reached.Load(), failed)
	}
	if text, err := s.Get("/metrics"); err != nil || strings.Contains(text, "customers.test") {
		t.Errorf("the metrics name servers (%v)", err)
	}
}

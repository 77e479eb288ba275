package egress_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// burstServer is a TLS server that answers when a whole burst of requests has arrived.
type burstServer struct {
	*httptest.Server
	size       int
	handshakes atomic.Int64
	hello      func(n int64) // if not nil, it is called during the nth handshake
}

// newBurstServer returns a server that allows so many requests on a connection. With 0 it only supports HTTP/1.
func newBurstServer(size, streams int) *burstServer {
	var arrived atomic.Int64
	all := make(chan struct{})
	s := &burstServer{size: size}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if arrived.Add(1) == int64(size) {
			close(all)
		}
		select {
		case <-all:
		case <-r.Context().Done():
		}
	}))
	s.EnableHTTP2 = streams > 0
	s.Config.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: streams}
	s.Config.ErrorLog = quiet
	s.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if n := s.handshakes.Add(1); s.hello != nil {
			s.hello(n)
		}
		return nil, nil
	}}
	s.StartTLS()
	return s
}

// burst sends all requests at once from a new client, and closes the server.
func (s *burstServer) burst(t testing.TB) {
	defer s.Close()
	o := egress.Options{Allow: targets(t, s.URL), Private: prefixes("127.0.0.1/32"), Roots: x509.NewCertPool(),
		Timeout: time.Minute}
	o.Roots.AddCert(s.Certificate())
	client := egress.New(o)
	defer client.Close()
	var requests sync.WaitGroup
	for range s.size {
		requests.Go(func() {
			if _, err := client.Do(t.Context(), egress.Request{Method: "GET", URL: s.URL}); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
}

func TestBurstSharesConnections(t *testing.T) {
	defer egress.SetDialPatience(time.Hour)()
	s := newBurstServer(300, 100)
	s.burst(t)
	if n := s.handshakes.Load(); n > 100 {
		t.Errorf("%d handshakes for 300 requests that need 3 connections", n)
	}
}

func TestBurstThatNeedsManyConnections(t *testing.T) {
	for name, streams := range map[string]int{"HTTP/1": 0, "HTTP/2 with few streams": 10} {
		t.Run(name, func(t *testing.T) { newBurstServer(100, streams).burst(t) })
	}
}

// Once a server has chosen HTTP/1, all requests dial at the same time.
func TestBurstToHTTP1DialsAtOnce(t *testing.T) {
	defer egress.SetDialPatience(time.Hour)()
	const requests = 20
	s := newBurstServer(requests, 0)
	all, arrived := context.WithTimeout(t.Context(), 8*time.Second)
	defer arrived()
	s.hello = func(n int64) {
		if n == requests {
			arrived()
		}
		if n != 2 { // the first dial keeps the others in its line
			<-all.Done()
		}
	}
	s.burst(t)
	if errors.Is(all.Err(), context.DeadlineExceeded) {
		t.Error("dials waited for each other")
	}
}

// Dials that hang do not block the dials of other requests.
func TestDialsThatHang(t *testing.T) {
	t.Run("no deadline", func(t *testing.T) { dialsThatHang(t, 0) })
	t.Run("early deadline", func(t *testing.T) {
		defer egress.SetDialPatience(time.Hour)()
		dialsThatHang(t, 6*time.Second)
	})
}

func dialsThatHang(t *testing.T, timeout time.Duration) {
	const requests = 20
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	url := "https://" + l.Addr().String()
	client := egress.New(egress.Options{Allow: targets(t, url), Private: prefixes("127.0.0.1/32"), Timeout: timeout})
	defer client.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for range requests {
		running.Go(func() {
			if _, err := client.Do(ctx, egress.Request{Method: "GET", URL: url}); ctx.Err() == nil {
				t.Errorf("a request ended before all had dialled: %v", err)
				l.Close()
			}
		})
	}
	for range requests {
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() }) // after the requests have ended
	}
}

// BenchmarkColdBurst sends 1,000 requests at once to an HTTPS server, without any connection.
func BenchmarkColdBurst(b *testing.B) {
	for name, streams := range map[string]int{"HTTP1": 0, "HTTP2": 100} {
		b.Run(name, func(b *testing.B) {
			var handshakes int64
			for b.Loop() {
				s := newBurstServer(1000, streams)
				s.burst(b)
				handshakes += s.handshakes.Load()
			}
			b.ReportMetric(float64(handshakes)/float64(b.N), "handshakes/op")
		})
	}
}

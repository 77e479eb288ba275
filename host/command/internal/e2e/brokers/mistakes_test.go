package brokers_test

import (
	"bufio"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// knock sends raw bytes to an address and returns the status of the answer, or 0 if the host closes the
// connection without one.
func knock(t *testing.T, address string, write func(io.Writer) error) int {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(sitetest.Patience + 30*time.Second)) // longer than any timeout of the host
	sent := make(chan error, 1)
	go func() { sent <- write(conn) }()
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err == nil {
		defer res.Body.Close()
	}
	conn.SetWriteDeadline(time.Now())
	<-sent // writing may fail, because the host may close the connection early
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the host neither answered nor closed the connection")
	}
	if err != nil {
		return 0
	}
	return res.StatusCode
}

func text(format string, args ...any) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := fmt.Fprintf(w, format, args...)
		return err
	}
}

// endless writes head, and then chunk again and again until the host closes the connection.
func endless(head string, chunk []byte, maximum int) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, head)
		for n := 0; n < maximum && err == nil; n += len(chunk) {
			_, err = w.Write(chunk)
		}
		return err
	}
}

// slowly writes head at once, and then one byte of rest every tick.
func slowly(head, rest string, tick time.Duration) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, head)
		for i := 0; i < len(rest) && err == nil; i++ {
			time.Sleep(tick)
			_, err = io.WriteString(w, rest[i:i+1])
		}
		return err
	}
}

const mistakesConfig = `[brokers.b]
driver = "memory"
[queues.q]
broker = "b"
retry = {}
[admin]
listen = %q
`

// mistakesMemory is the most memory that the host may use afterwards, in bytes. It had several bodies of the
// largest size at the same time.
const mistakesMemory = 512 << 20

// askOn keeps requesting the queues, like a well-behaved client, and reports the slowest answer. If an answer
// is missing, it reports math.MaxInt64.
func askOn(address string, quit <-chan struct{}, slowest chan<- time.Duration) {
	var longest time.Duration
	for {
		select {
		case <-quit:
			slowest <- longest
			return
		case <-time.After(50 * time.Millisecond):
		}
		began := time.Now()
		res, err := http.Get("http://" + address + "/v1/queues")
		if err != nil || res.StatusCode != http.StatusOK {
			slowest <- math.MaxInt64
			return
		}
		res.Body.Close()
		longest = max(longest, time.Since(began))
	}
}

// A real host refuses each mistake and each attack within a time limit. Meanwhile it answers other clients. In
// the end it has enqueued nothing and uses little memory.
func TestMistakes(t *testing.T) {
	t.Parallel()
	open, locked := drivertest.FreeAddress(t), drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(mistakesConfig, open))
	l := sitetest.New(t, fmt.Sprintf(mistakesConfig, locked)+"token = \"env:MISTAKES_TOKEN\"\n")
	for _, s := range []*sitetest.Site{s, l} {
		s.Puppet("puppet")
		s.Start()
	}
	const post = "POST /v1/queues/q/jobs/puppet HTTP/1.1\r\n"
	get := func(path, host string) string { return "GET " + path + " HTTP/1.1\r\nHost: " + host + "\r\n" }
	mib := make([]byte, 1<<20)
	if _, err := rand.Read(mib); err != nil {
		t.Fatal(err)
	}
	chunk := fmt.Appendf(nil, "%x\r\n%s\r\n", len(mib), mib)
	quit, asked := make(chan struct{}), make(chan time.Duration)
	go askOn(open, quit, asked)
	// The slow cases take as long as the host's timeout, so all run at once. With t.Parallel they would wait for other tests.
	var cases sync.WaitGroup
	for _, tt := range []struct {
		name    string
		address string
		write   func(io.Writer) error
		want    []int // any of these
	}{
		{"a fine request", open, text("%s\r\n", get("/v1/queues", open)), []int{200}},
		{"wrong host", open, text("%s\r\n", get("/v1/queues", "evil.example")), []int{403}},
		{"a rebound name with our port", open, text("%s\r\n", get("/v1/queues", "evil.example:7070")), []int{403}},
		{"a name that begins as ours", open, text("%s\r\n", get("/v1/queues", "127.0.0.1.evil.example")), []int{403}},
		{"another address", open, text("%s\r\n", get("/v1/queues", "192.168.0.1")), []int{403}},
		{"no host", open, text("GET /v1/queues HTTP/1.1\r\n\r\n"), []int{400}},
		{"no host, as of old", open, text("GET /v1/queues HTTP/1.0\r\n\r\n"), []int{403}},
		{"two hosts", open, text("%sHost: %s\r\n\r\n", get("/v1/queues", open), open), []int{400}},
		{"a host in the request line", open, text("%s\r\n", get("http://evil.example/v1/queues", open)), []int{403}},
		{"foreign origin", open, text("%sHost: %s\r\nOrigin: https://evil.example\r\nContent-Length: 1\r\n\r\n0", post, open), []int{403}},
		{"origin of a sandbox", open, text("%sHost: %s\r\nOrigin: null\r\nContent-Length: 1\r\n\r\n0", post, open), []int{403}},
		{"origin with another port", open, text("%sHost: %s\r\nOrigin: http://127.0.0.1:1\r\nContent-Length: 1\r\n\r\n0", post, open), []int{403}},
		{"an image on a page elsewhere", open, text("%sSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: no-cors\r\n\r\n", get("/v1/queues/q/dead", open)), []int{403}},
		{"a script of another port's page", open, text("%sSec-Fetch-Site: same-site\r\nSec-Fetch-Mode: no-cors\r\n\r\n", get("/v1/queues/q/dead", open)), []int{403}},
		{"a link on a page elsewhere", open, text("%sSec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\n\r\n", get("/", open)), []int{200}},
		{"no token", locked, text("%s\r\n", get("/v1/queues", locked)), []int{401}},
		{"an empty token", locked, text("%sAuthorization: Bearer \r\n\r\n", get("/v1/queues", locked)), []int{401}},
		{"a wrong token", locked, text("%sAuthorization: Bearer sesam\r\n\r\n", get("/v1/queues", locked)), []int{401}},
		{"the token as basic", locked, text("%sAuthorization: Basic sesame\r\n\r\n", get("/v1/queues", locked)), []int{401}},
		{"the token in the query", locked, text("%s\r\n", get("/v1/queues?token=sesame", locked)), []int{401}},
		{"a wrong host with the token", locked, text("%sAuthorization: Bearer sesame\r\n\r\n", get("/v1/queues", "evil.example")), []int{403}},
		{"metrics without a token", locked, text("%s\r\n", get("/metrics", locked)), []int{401}},
		{"the stream without a token", locked, text("%s\r\n", get("/v1/live", locked)), []int{401}},
		{"a way around by dots", locked, text("%s\r\n", get("/healthz/../v1/queues", locked)), []int{401}},
		{"a way around by hidden dots", locked, text("%s\r\n", get("/healthz/%2e%2e/v1/queues", locked)), []int{401}},
		{"a way around by slashes", locked, text("%s\r\n", get("//v1/queues", locked)), []int{401}},
		{"a way around by a hidden slash", locked, text("%s\r\n", get("/healthz%2f..%2fv1%2fqueues", locked)), []int{401}},
		{"a file", open, text("%s\r\n", get("/../../../../etc/passwd", open)), []int{301, 307, 404}},
		{"a file by hidden dots", open, text("%s\r\n", get("/%2e%2e/%2e%2e/etc/passwd", open)), []int{301, 307, 404}},
		{"a queue that climbs", open, text("%s\r\n", get("/v1/queues/..%2f..%2fdead/dead", open)), []int{404}},
		{"a NUL in a path", open, text("%s\r\n", get("/v1/queues/q%00/dead", open)), []int{404}},
		{"a space in a path", open, text("%s\r\n", get("/v1/queues/q q/dead", open)), []int{400}},
		{"delete where one reads", open, text("DELETE /v1/queues HTTP/1.1\r\nHost: %s\r\n\r\n", open), []int{405}},
		{"get where one sends", open, text("%s\r\n", get("/v1/queues/q/jobs/puppet", open)), []int{405}},
		{"trace", open, text("TRACE /v1/queues HTTP/1.1\r\nHost: %s\r\n\r\n", open), []int{405}},
		{"connect", open, text("CONNECT 127.0.0.1:22 HTTP/1.1\r\nHost: %s\r\n\r\n", open), []int{404, 405, 403}},
		{"a method made up", open, text("G3T /v1/queues HTTP/1.1\r\nHost: %s\r\n\r\n", open), []int{405}},
		{"a method in another's clothes", open, text("%sX-HTTP-Method-Override: DELETE\r\n\r\n", get("/v1/queues/q/dead/1", open)), []int{404}},
		{"an upgrade", open, text("%sConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", get("/v1/nothing", open)), []int{404}},
		{"HTTP/2 unasked", open, text("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), []int{0, 403, 404, 405, 505}},
		{"no HTTP", open, text("EHLO example.com\r\n"), []int{400}},
		{"TLS where there is none", open, text("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n"), []int{400}},
		{"a line without an end", open, endless("GET /", []byte(strings.Repeat("x", 4096)), 8<<20), []int{0, 400, 414, 431}},
		{"a header without an end", open, endless("GET / HTTP/1.1\r\nHost: "+open+"\r\nX: ", []byte(strings.Repeat("x", 4096)), 8<<20), []int{0, 400, 431}},
		{"headers without an end", open, endless("GET / HTTP/1.1\r\nHost: "+open+"\r\n", []byte(strings.Repeat("X: y\r\n", 500)), 8<<20), []int{0, 400, 431}},
		{"lengths that differ", open, text("%sHost: %s\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n00", post, open), []int{400}},
		{"a length below zero", open, text("%sHost: %s\r\nContent-Length: -1\r\n\r\n", post, open), []int{400}},
		{"a length that is none", open, text("%sHost: %s\r\nContent-Length: 0x1\r\n\r\n0", post, open), []int{400}},
		{"a coding that is none", open, text("%sHost: %s\r\nTransfer-Encoding: gzip\r\n\r\n", post, open), []int{400, 501}},
		{"a chunk that is none", open, text("%sHost: %s\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", post, open), []int{400}},
		{"a header folded", open, text("%sX: a\r\n b\r\n: c\r\n\r\n", get("/v1/queues", open)), []int{400}},
		{"100 MB", open, endless(post+"Host: "+open+"\r\nContent-Length: 104857600\r\n\r\n", mib, 100<<20), []int{0, 413}},
		{"chunks without an end", open, endless(post+"Host: "+open+"\r\nTransfer-Encoding: chunked\r\n\r\n", chunk, 100<<20), []int{0, 413}},
		{"100 MB without a token", locked, endless(post+"Host: "+locked+"\r\nContent-Length: 104857600\r\n\r\n", mib, 100<<20), []int{0, 401}},
		{"100 MB of JSON", open, endless("POST /v1/queues/q/messages HTTP/1.1\r\nHost: "+open+"\r\nContent-Length: 104857600\r\n\r\n{\"messages\":[{\"job\":\"", []byte(strings.Repeat("x", 1<<20)), 100<<20), []int{0, 413}},
		{"a head that takes its time", open, slowly("GET / HTTP/1.1\r\n", strings.Repeat("X: y\r\n", 1000), 100*time.Millisecond), []int{0, 400, 408}},
		{"nothing at all", open, text(""), []int{0, 408}},
		{"a body that takes its time", open, slowly(post+"Host: "+open+"\r\nContent-Length: 10000\r\n\r\n", strings.Repeat("0", 2000), 100*time.Millisecond), []int{0, 400, 408}},
	} {
		cases.Go(func() {
			t.Run(tt.name, func(t *testing.T) {
				if got := knock(t, tt.address, tt.write); !slices.Contains(tt.want, got) {
					t.Errorf("answered with %d, want one of %d", got, tt.want)
				}
			})
		})
	}
	cases.Wait()
	close(quit)
	if slowest := <-asked; slowest > 10*time.Second {
		t.Errorf("another client had to wait %s for an answer", slowest)
	}
	for _, s := range []*sitetest.Site{s, l} {
		if m := s.Metric("process_resident_memory_bytes"); m > mistakesMemory {
			t.Errorf("the host uses %.0f MiB afterwards", m/(1<<20))
		}
		if q := s.Queue("q"); q.Depth != 0 || len(s.Runs()) != 0 {
			t.Errorf("something was enqueued: %+v, %d runs", q, len(s.Runs()))
		}
	}
}

// Clients that are silent, slow or incomplete do not block health probes and scrapes, however many there are.
// Without a token, they cannot keep a connection open after an answer.
func TestTooManyConnections(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(mistakesConfig, address))
	s.Start()
	starts := []string{
		"",
		"GET /healthz HTTP/1.1\r\nHost: " + address + "\r\n\r\n",
		"GET /healthz HTTP/1.1\r\nX: ",
		"POST /v1/queues/q/jobs/puppet HTTP/1.1\r\nHost: " + address + "\r\nContent-Length: 1000\r\n\r\n0",
	}
	for i := range 1000 {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := io.WriteString(c, starts[i%len(starts)]); err != nil {
			t.Fatal(err)
		}
		if i%100 != 99 {
			continue
		}
		for _, path := range []string{"/healthz", "/metrics", "/v1/queues"} {
			if status := knock(t, address, text("GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", path, address)); status != http.StatusOK {
				t.Errorf("%s answers with %d beside %d connections", path, status, i+1)
			}
		}
	}
	s.Must("queues")
}

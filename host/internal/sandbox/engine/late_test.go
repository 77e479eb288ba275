package engine_test

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// lineServer answers each line with an empty one, and counts the zero bytes that it gets.
func lineServer(t *testing.T, zeros *atomic.Int64) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	t.Cleanup(func() { listener.Close() })
	serving.Go(func() {
		b := make([]byte, 64<<10)
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			for n, err := c.Read(b); err == nil; n, err = c.Read(b) {
				zeros.Add(int64(bytes.Count(b[:n], []byte{0})))
				if b[n-1] == '\n' {
					io.WriteString(c, "\n")
				}
			}
			c.Close()
		}
	})
	return listener.Addr().String()
}

func loopbackClient(t *testing.T, serve http.HandlerFunc) (url string, _ *egress.Client) {
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	loopback := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	client := egress.New(egress.Options{Allow: allow(t, server.URL), Private: loopback})
	t.Cleanup(client.Close)
	return server.URL, client
}

// What a handler in Go has begun or has set is carried out, or the log says that it was not.
func TestGoLosesNothingSilently(t *testing.T) {
	var posts, zeros atomic.Int64
	url, client := loopbackClient(t, func(_ http.ResponseWriter, r *http.Request) { posts.Add(r.ContentLength) })
	address := lineServer(t, &zeros)
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "late"), engine.Config{
		Timeout: time.Minute, HTTP: client, Origin: engine.NewOrigin(),
		Values: map[string]string{"URL": url, "SERVER": address},
		Grants: map[string]drivers.Settings{"tcp": {"allow": []string{address}, "allow_private": []string{"127.0.0.1"}}},
	})
	for _, tc := range []struct {
		how   string
		posts int64
		want  string // matches the outcome, the error and the log
	}{
		{"many", 100, "^success$"},
		{"get first", 1, "^success$"},
		{"worker", 1, "^success$"},
		{"sleep", 1, "^success$"},
		{"after", 1, "^success$"},
		{"timer", 1, "^success$"},
		{"dialogue", 1, "^success$"},
		{"bytes", 0, "^success$"},
		{"idle", 0, "^success"},
		{"long timer", 0, `^success.*WARN.*was dropped: timers.*main.post \(main.go:\d+\)`},
		{"long sleep", 0, `^success.*WARN.*was dropped: goroutines.*begun at main.go:\d+`},
		{"unlisted", 0, "^success.*WARN.*other.test is not in tcp.allow"},
		{"plain dialer", 0, "^success$"},
		{"guard", 0, `^retry.*blocked 127.0.0.1:\d+$`},
		{"own dialer", 0, `^success.*WARN.*dialer is skipped.*main.ownDial \(main.go:\d+\)`},
		{"concrete", 1, "^success$"},
	} {
		r, log := logged(m, tc.how)
		got, n := r.End.Word()+r.End.Text+log, posts.Swap(0)
		if n != tc.posts || !regexp.MustCompile(tc.want).MatchString(got) {
			t.Errorf("%s: %d posts and %q, want %d and %q", tc.how, n, got, tc.posts, tc.want)
		}
	}
	hosttest.Eventually(t, time.Minute, "all bytes arrive", func() bool { return zeros.Load() == 1<<20 })

	for _, how := range []string{"get first", "timer", "dialogue"} {
		record, again := new(engine.Record), new(engine.Record)
		m.Run(&engine.Call{Input: engine.Input{Payload: []byte(how), Record: record}})
		in := record.Input()
		in.Record = again
		r := m.Run(&engine.Call{Input: in})
		if n := posts.Swap(0); n != 1 || r.End.Word() != "success" || len(again.Calls) != len(record.Calls) {
			t.Errorf("%s: %d posts, and the replay has %d of %d calls: %+v", how, n, len(again.Calls), len(record.Calls), r.End)
		}
	}
}

// The host finishes an open request that writes, whatever the guest's SDK does. It cancels one that only reads.
func TestOpenWriteAfterASuccess(t *testing.T) {
	var answered atomic.Int64
	url, client := loopbackClient(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/never" {
			<-r.Context().Done()
			return
		}
		answered.Add(1)
	})
	e := newEngine(t, engine.Options{})
	for _, tc := range []struct {
		head     string
		timeout  time.Duration
		answered int64
		want     string
	}{
		{"POST " + url, time.Minute, 1, "^success$"},
		{"POST " + url + "/never", 2 * time.Second, 0, "deadline.*its POST was not finished"},
		{"GET " + url + "/never", time.Minute, 0, "^success.*cancelled: the run ended"},
	} {
		wasm := calling("handle", tc.head, []hostCall{{name: "http_start", args: []int32{0, int32(len(tc.head)), 0, 0}}})
		r, log := logged(started(t, e, wasm, engine.Config{HTTP: client, Timeout: tc.timeout}), "")
		got, n := r.End.Word()+r.End.Text+log, answered.Swap(0)
		if n != tc.answered || !regexp.MustCompile(tc.want).MatchString(got) {
			t.Errorf("%s: %d answers and %q, want %d and %q", tc.head, n, got, tc.answered, tc.want)
		}
	}
}

package egress_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// fetched returns the body of the response to GET.
func fetched(ctx context.Context, c *egress.Client, url string) (string, error) {
	r, err := c.Do(ctx, egress.Request{Method: "GET", URL: url})
	if err != nil {
		return "", err
	}
	return string(r.Body), nil
}

// A server that hangs gets only its share of requests, and the connection to another server stays.
func TestSlowServerIsAlone(t *testing.T) {
	good := newSite(t, false, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RemoteAddr) }, nil)
	arrived := make(chan struct{})
	slow := newSite(t, true, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/reset":
			panic(http.ErrAbortHandler)
		case "/body":
			w.(http.Flusher).Flush()
			fallthrough
		case "/header":
			arrived <- struct{}{}
			<-r.Context().Done()
		}
	}, func(s *site, o *egress.Options) { o.Allow, o.PerServer = targets(t, s.URL, good.URL), 2 })
	ctx, giveUp := context.WithCancel(t.Context())
	var hanging sync.WaitGroup
	for _, path := range []string{"/body", "/header"} {
		hanging.Go(func() { fetched(ctx, slow.client, slow.URL+path) })
		<-arrived
	}
	brief, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	_, err := fetched(brief, slow.client, slow.URL)
	if !errors.Is(err, egress.ErrTimedOut) || !strings.Contains(err.Error(), "2 earlier requests (http.per_server)") {
		t.Errorf("a third request: %v", err)
	}
	before, err := fetched(ctx, slow.client, good.URL)
	if err != nil {
		t.Error(err)
	}
	giveUp()
	hanging.Wait()
	if _, err := slow.get(t, "/reset"); !errors.Is(err, egress.ErrUnavailable) {
		t.Errorf("a reset: %v", err)
	}
	if _, err := slow.get(t, "/"); err != nil {
		t.Errorf("after the others have ended: %v", err)
	}
	if after, err := fetched(t.Context(), slow.client, good.URL); after != before {
		t.Errorf("the good server was asked from %s, then from %s (%v)", before, after, err)
	}
}

func TestLeastRecentlyUsedServerLosesItsConnection(t *testing.T) {
	var urls []string
	for range 3 {
		urls = append(urls, newSite(t, false, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RemoteAddr) }, nil).URL)
	}
	c := egress.New(egress.Options{Allow: targets(t, urls...), Private: prefixes("127.0.0.1/32"), MaxConnections: 2})
	defer c.Close()
	var from []string
	for _, i := range []int{0, 1, 0, 2, 0, 1} {
		address, err := fetched(t.Context(), c, urls[i])
		if err != nil {
			t.Fatal(err)
		}
		from = append(from, address)
	}
	if from[0] != from[4] || from[1] == from[5] {
		t.Errorf("the requests came from %v", from)
	}
}

func TestPoolsAreBounded(t *testing.T) {
	s := newSite(t, false, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") }, nil)
	p := newProxy(t, false, s)
	c := egress.New(egress.Options{Allow: targets(t, "http://*.test"), Proxy: p.options(t, true)})
	defer c.Close()
	for i := range 1010 {
		if _, err := fetched(t.Context(), c, fmt.Sprintf("http://c%d.test", i)); err != nil {
			t.Fatal(err)
		}
	}
	if n := c.Pools(); n != 1000 {
		t.Errorf("%d pools", n)
	}
}

// A handshake that hangs ends with its request, both with a server and with a proxy.
func TestDialEndsWithItsRequest(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	url := "https://" + l.Addr().String()
	for _, proxy := range []*egress.Proxy{nil, {Server: targets(t, "http://"+l.Addr().String())[0]}} {
		c := egress.New(egress.Options{Allow: targets(t, url), Private: prefixes("127.0.0.1/32"), Proxy: proxy})
		ctx, cancel := context.WithCancel(t.Context())
		var asking sync.WaitGroup
		asking.Go(func() { fetched(ctx, c, url) })
		conn, err := l.Accept()
		cancel()
		asking.Wait()
		if err != nil {
			t.Fatal(err)
		}
		conn.SetDeadline(time.Now().Add(8 * time.Second)) // before the dial's own time is over
		if _, err := io.Copy(io.Discard, conn); err != nil || c.Pools() != 0 {
			t.Errorf("%d pools, and the connection ends with %v", c.Pools(), err)
		}
		conn.Close()
	}
}

package admin

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// post sends the head of a request and a part of its body. answer waits for the status of the answer.
func post(t *testing.T, server *httptest.Server, length, sent int) (answer func() int) {
	t.Helper()
	c, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	head := fmt.Sprintf("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n", length)
	if _, err := io.WriteString(c, head+strings.Repeat("x", sent)); err != nil {
		t.Fatal(err)
	}
	return func() int {
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}
}

// If the memory is full, the incomplete body that stands still is dropped. When a request has ended, its memory is free
// again.
func TestBodies(t *testing.T) {
	all := &bodies{maximum: 1000}
	arrived := make(chan int, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer all.limit(w, r)()
		buf := make([]byte, 600)
		n, err := io.ReadFull(r.Body, buf)
		arrived <- n
		if err == nil {
			_, err = io.Copy(io.Discard, r.Body)
		}
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	slow := post(t, server, 900, 600)
	<-arrived // it is the oldest, and all that it has sent is counted
	for range 3 {
		if status := post(t, server, 600, 600)(); status != http.StatusOK {
			t.Errorf("a whole body beside an unfinished one: status %d", status)
		}
	}
	if status := slow(); status != http.StatusServiceUnavailable {
		t.Errorf("the unfinished one: status %d", status)
	}
	if status := post(t, server, 1001, 1001)(); status != http.StatusServiceUnavailable {
		t.Errorf("one over the limit by itself: status %d", status)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.size != 0 || len(all.open) != 0 {
		t.Errorf("%d bytes of %d bodies are left", all.size, len(all.open))
	}
}

// Large bodies take turns in a room that is too small for all of them, and none is refused. A client that stops sending holds up
// the others only for a moment, and small bodies not at all.
func TestBodiesWaitForRoom(t *testing.T) {
	const size, broker = 10 * smallBody, bodyPatience + time.Second/2
	synctest.Test(t, func(t *testing.T) {
		all := &bodies{room: size / 2, maximum: 5 * size}
		var peak atomic.Int64
		handler := all.around(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, err := io.Copy(io.Discard, r.Body); err != nil {
				t.Errorf("reading a body: %v", err)
			}
			all.mu.Lock()
			peak.Store(max(peak.Load(), int64(all.size)))
			all.mu.Unlock()
			time.Sleep(broker)
		}))
		serve := func(body io.Reader) time.Duration {
			began := time.Now()
			handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", body))
			return time.Since(began) - broker
		}
		var senders sync.WaitGroup
		for range 10 {
			senders.Go(func() { serve(bytes.NewReader(make([]byte, size))) })
			synctest.Wait()
		}
		senders.Wait()
		if peak.Load() > 3*size {
			t.Errorf("ten bodies of %d bytes have taken %d at once", size, peak.Load())
		}

		rest, stalled := io.Pipe()
		senders.Go(func() { serve(io.MultiReader(bytes.NewReader(make([]byte, size)), rest)) })
		synctest.Wait()
		small, large := serve(strings.NewReader("small")), serve(bytes.NewReader(make([]byte, size)))
		if small != 0 || large < bodyPatience || large > 2*bodyPatience {
			t.Errorf("behind a stalled body, a small one has waited for %s, and a large one for %s", small, large)
		}
		stalled.Close()
		senders.Wait()
	})
}

func TestLargeBodyThatStandsStillGivesWay(t *testing.T) {
	all := &bodies{room: 5 * smallBody, maximum: 5 * smallBody}
	small, moving, still := &body{}, &body{}, &body{}
	all.open = []*body{small, moving, still}
	for _, one := range all.open {
		one.stop = func() {}
	}
	err := errors.Join(all.grow(small, 10, false), all.grow(moving, 2*smallBody, false), all.grow(still, 2*smallBody, false),
		all.grow(moving, smallBody, false))
	if err != nil || small.givenUp || !still.givenUp {
		t.Errorf("the small body is dropped: %t; the still one: %t; %v", small.givenUp, still.givenUp, err)
	}
}

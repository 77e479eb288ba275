package tracing_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(loopbacktest.Confine(m)) }

// Many messages can be traced at the same time. Close leaves no goroutines behind.
func TestManyMessages(t *testing.T) {
	got := make(chan struct{}, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Error(err)
		}
		got <- struct{}{}
	}))
	defer server.Close()
	tracer, err := tracing.Open(t.Context(), tracing.Options{Endpoint: server.URL, Sample: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	var working sync.WaitGroup
	for range 8 {
		working.Go(func() {
			for range 50 {
				m := tracer.Message(tracing.Info{System: "memory", Queue: "q", Job: "j", ID: "1", Received: time.Now()})
				if parent, _ := m.Run(); len(parent) != 55 {
					t.Errorf("traceparent %q", parent)
				}
				m.HTTP("GET", "https://example.com/path", 200, time.Now(), nil)
				m.KV("get")(nil)
				m.Send("q", 1)(errors.New("no answer"))
				m.Ran("success", "")
				m.Settling("ack")
				m.Settled("success", "", nil)
			}
		})
	}
	working.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := tracer.Close(ctx); err != nil {
		t.Error(err)
	}
	select {
	case <-got:
	default:
		t.Error("the collector was not asked")
	}
	http.DefaultClient.CloseIdleConnections()
}

// Invalid or long texts in one message do not affect the traces of others.
func TestAnyBytes(t *testing.T) {
	got := make(chan int64, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got <- r.ContentLength }))
	defer server.Close()
	tracer, err := tracing.Open(t.Context(), tracing.Options{Endpoint: server.URL, Sample: 1, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("\xff\u00e9", 50_000)
	m := tracer.Message(tracing.Info{System: "memory", Queue: "q", Job: "\xff", ID: long, Received: time.Now()})
	m.Run()
	m.HTTP("\xff", "https://%ff/", 0, time.Now(), errors.New(long))
	m.KV("get")(errors.New("\xff"))
	m.Send("q", 1)(errors.New("\xff"))
	m.Ran("retry", long)
	m.Settling("requeue")
	m.Settled("retry", long, errors.New(long))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := tracer.Close(ctx); err != nil {
		t.Error(err)
	}
	select {
	case n := <-got:
		if n > 30_000 { // compressed or not
			t.Errorf("%d bytes for a message", n)
		}
	default:
		t.Error("the collector got nothing")
	}
	http.DefaultClient.CloseIdleConnections()
}

// Close works on a nil Tracer.
func TestNone(t *testing.T) {
	var none *tracing.Tracer
	if err := none.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

package sitetest

import (
	"compress/gzip"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// spans is a collector for OTLP over HTTP. It keeps all spans.
type spans struct {
	*httptest.Server
	Mu    sync.Mutex
	All   []*trace.Span
	Auth  map[string]bool
	Asked string // the path of the last request
}

func Collect(t *testing.T) *spans {
	c := &spans{Auth: map[string]bool{}}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := io.Reader(r.Body)
		if r.Header.Get("Content-Encoding") == "gzip" {
			var err error
			if body, err = gzip.NewReader(r.Body); err != nil {
				t.Error(err)
				return
			}
		}
		b, err := io.ReadAll(body)
		var req collector.ExportTraceServiceRequest
		if err == nil {
			err = proto.Unmarshal(b, &req)
		}
		if err != nil {
			t.Error(err)
		}
		c.Mu.Lock()
		defer c.Mu.Unlock()
		c.Asked, c.Auth[r.Header.Get("Authorization")] = r.URL.Path, true
		for _, rs := range req.ResourceSpans {
			for _, ss := range rs.ScopeSpans {
				c.All = append(c.All, ss.Spans...)
			}
		}
	}))
	t.Cleanup(c.Close)
	return c
}

// Of returns the spans of a trace, ordered by their start.
func (c *spans) Of(id string) (some []*trace.Span) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for _, s := range c.All {
		if hex.EncodeToString(s.TraceId) == id {
			some = append(some, s)
		}
	}
	slices.SortStableFunc(some, func(a, b *trace.Span) int { return int(int64(a.StartTimeUnixNano) - int64(b.StartTimeUnixNano)) })
	return some
}

// Text returns everything that the host sent.
func (c *spans) Text() string {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	var b strings.Builder
	for _, s := range c.All {
		b.WriteString(s.String() + "\n")
	}
	return b.String()
}

package tracing_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	spans "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
)

// collect traces a message that fails, and returns what the collector and the log got, as lines. URL in a value of env
// stands for the collector, and so does an Endpoint.
func collect(t *testing.T, o tracing.Options, env ...string) string {
	t.Helper()
	exports := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var data spans.TracesData
		body, err := io.ReadAll(r.Body)
		if err = errors.Join(err, proto.Unmarshal(body, &data)); err != nil {
			t.Error(err)
		}
		exports <- fmt.Sprintf("path %s\nkey %s\n%s", r.URL.Path, r.Header.Get("X-Key"), describe(&data))
	}))
	defer server.Close()
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, strings.ReplaceAll(value, "URL", server.URL))
	}
	var got bytes.Buffer
	o.Endpoint, o.Logger = strings.ReplaceAll(o.Endpoint, "URL", server.URL), slog.New(slog.NewTextHandler(&got, nil))
	tracer, err := tracing.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if tracer != nil {
		m := tracer.Message(tracing.Info{System: "kafka", Queue: "q", Job: "j", ID: "1", Received: time.Now()})
		m.Run()
		m.HTTP("GET", "http://[::1]:8080/secret", 503, time.Now(), nil)
		m.HTTP("PUT", "https://shop.example/", 0, time.Now(), context.DeadlineExceeded)
		m.SendTo("pulsar", "mail", 1)(errors.New("no answer"))
		m.Ran("retry", "it failed")
		m.Settling("requeue")
		m.Settled("retry", "it failed", nil)
	}
	if err := tracer.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for len(exports) > 0 {
		got.WriteString(<-exports)
	}
	return got.String()
}

// describe returns a line for each attribute.
func describe(data *spans.TracesData) string {
	var b strings.Builder
	add := func(of string, attributes []*common.KeyValue) {
		for _, a := range attributes {
			value := a.GetValue().GetStringValue()
			if n := a.GetValue().GetIntValue(); n != 0 {
				value = strconv.FormatInt(n, 10)
			}
			fmt.Fprintf(&b, "%s: %s=%s\n", of, a.GetKey(), value)
		}
	}
	for _, r := range data.GetResourceSpans() {
		add("resource", r.GetResource().GetAttributes())
		for _, scope := range r.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				add(s.GetName(), s.GetAttributes())
			}
		}
	}
	return b.String()
}

func TestStandardVariables(t *testing.T) {
	const endpoint, headers = "OTEL_EXPORTER_OTLP_ENDPOINT=URL/base", "OTEL_EXPORTER_OTLP_HEADERS=x-key=sesame"
	none, own := tracing.Options{Sample: 1}, tracing.Options{Endpoint: "URL", Sample: 1}
	for _, c := range []struct {
		o    tracing.Options
		env  []string
		want string // "": nothing
	}{
		{none, nil, ""},
		{own, nil, "resource: service.name=guesthand\n"},
		{own, []string{"OTEL_SERVICE_NAME=billing"}, "resource: service.name=billing\n"},
		{own, []string{"OTEL_RESOURCE_ATTRIBUTES=service.name=billing"}, "resource: service.name=billing\n"},
		{own, []string{headers}, "key sesame\n"},
		{tracing.Options{Endpoint: "URL", Sample: 1, Headers: map[string]string{"X-Key": "own"}}, []string{headers}, "key own\n"},
		{none, []string{endpoint, headers}, "path /base/v1/traces\nkey sesame\n"},
		{none, []string{endpoint, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=URL/exact"}, "path /exact\n"},
		{own, []string{endpoint}, "path /v1/traces\n"},
		{own, []string{"OTEL_SDK_DISABLED=TRUE"}, ""},
		{own, []string{"OTEL_TRACES_EXPORTER=none"}, ""},
		{own, []string{"OTEL_TRACES_SAMPLER=always_off"}, ""},
		{own, []string{"OTEL_TRACES_SAMPLER=traceidratio", "OTEL_TRACES_SAMPLER_ARG=0"}, ""},
		{tracing.Options{Endpoint: "URL"}, []string{"OTEL_TRACES_SAMPLER=always_on"}, ""},
		{own, []string{"OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT=3"}, "process q: messaging.system=kaf\n"},
		{none, []string{endpoint, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc"}, "tracing is off: OTEL_EXPORTER_OTLP_PROTOCOL is grpc"},
		{none, []string{endpoint, "OTEL_TRACES_EXPORTER=zipkin"}, "tracing is off: OTEL_TRACES_EXPORTER"},
		{none, []string{"OTEL_EXPORTER_OTLP_ENDPOINT=127.0.0.1"}, "is not the URL of a collector"},
	} {
		t.Run(strings.Join(c.env, " "), func(t *testing.T) {
			if got := collect(t, c.o, c.env...); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("with %+v, want %q, got\n%s", c.o, c.want, got)
			}
		})
	}
}

func TestConventions(t *testing.T) {
	got := collect(t, tracing.Options{Endpoint: "URL", Sample: 1})
	for _, want := range []string{
		"GET: server.address=::1", "GET: server.port=8080", "GET: error.type=503",
		"PUT: server.address=shop.example", "PUT: server.port=443", "PUT: error.type=timeout",
		"send mail: messaging.system=pulsar", "send mail: error.type=_OTHER",
		"run j: error.type=retry", "process q: error.type=retry", "process q: messaging.operation.name=process",
		"requeue q: messaging.operation.name=requeue", "requeue q: messaging.operation.type=settle",
	} {
		if !strings.Contains(got, want+"\n") {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if strings.Contains(got, "requeue q: error.type") || strings.Contains(got, "secret") {
		t.Errorf("too much in\n%s", got)
	}
}

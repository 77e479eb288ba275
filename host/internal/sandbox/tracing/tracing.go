// Package tracing sends a trace of each message to an OpenTelemetry collector. It follows the semantic
// conventions for messaging. The span "process" lasts from receipt to settlement. Below it are "receive", "run"
// and "settle", and below "run" the handler's calls and sent messages.
//
// If a message has a traceparent, its spans belong to the producer's trace. Otherwise Options.Sample says what
// share of the messages is traced.
package tracing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/trace"
	api "go.opentelemetry.io/otel/trace"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// Options configures a Tracer.
type Options struct {
	Endpoint string  // the collector's URL; the default path is /v1/traces
	Sample   float64 // the share of messages to trace, 0 to 1, if the producer did not decide
	Headers  map[string]string
	Version  string // of this build
	Worker   string // the name of this process
	Logger   *slog.Logger
}

// Tracer sends spans in batches in the background. If the collector is too slow, spans are dropped. Messages
// never wait for it.
type Tracer struct {
	provider *trace.TracerProvider
	tracer   api.Tracer
}

// maxText is the largest size of a text in a span, in bytes.
const maxText = 1024

// text shortens a text from outside and makes it valid UTF-8. A single invalid text would make the collector
// refuse the whole batch.
func text(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), maxText)], "\ufffd")
}

// fail marks a span as failed. kind is its error.type, of which there must be only a few.
func fail(s api.Span, kind, why string) {
	s.SetAttributes(attribute.String("error.type", kind))
	s.SetStatus(codes.Error, text(why))
}

// failWith marks a span as failed with an error.
func failWith(s api.Span, err error) {
	kind := "_OTHER"
	var slow interface{ Timeout() bool }
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &slow) && slow.Timeout():
		kind = "timeout"
	case errors.Is(err, drivers.ErrLeaseLost):
		kind = "lease-lost"
	case drivers.Refused(err), errors.Is(err, drivers.ErrQuota):
		kind = "refused"
	}
	fail(s, kind, err.Error())
}

// Open makes a Tracer. It does not connect to the collector yet. Later errors are logged. OpenTelemetry's environment
// variables fill in what o leaves open. If they switch tracing off, or nothing names a collector, the Tracer is nil.
func Open(ctx context.Context, o Options) (*Tracer, error) {
	to, err := exporterOptions(o)
	if err != nil || to == nil {
		return nil, err
	}
	exporter, err := otlptracehttp.New(ctx, to...)
	if err != nil {
		return nil, fmt.Errorf("exporter: %w", err)
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { o.Logger.Warn("could not send traces, dropping them", "error", err) }))
	p := trace.NewTracerProvider(append(providerOptions(o), trace.WithBatcher(exporter))...)
	return &Tracer{p, p.Tracer("github.com/guesthand/guesthand", api.WithInstrumentationVersion(o.Version))}, nil
}

// Close sends the remaining spans, until ctx ends. t may be nil.
func (t *Tracer) Close(ctx context.Context) error {
	if t == nil {
		return nil
	}
	return t.provider.Shutdown(ctx)
}

// Info describes a received message.
type Info struct {
	System                  string // messaging.system, the kind of broker
	Queue, Job, ID          string
	Attempt, Size           int
	Received                time.Time
	Traceparent, Tracestate string // may be ""
}

// Message is the trace of one delivery. Only HTTP may be called concurrently.
type Message struct {
	t                    *Tracer
	info                 Info
	process, run, settle api.Span
	cpu                  time.Duration
}

var w3c propagation.TraceContext

// Message begins the trace of a delivery, within the producer's trace if there is one.
func (t *Tracer) Message(i Info) *Message {
	i.ID, i.Job = text(i.ID), text(i.Job)
	ctx := w3c.Extract(context.Background(), propagation.MapCarrier{"traceparent": i.Traceparent, "tracestate": i.Tracestate})
	m := &Message{t: t, info: i}
	_, m.process = t.tracer.Start(ctx, "process "+i.Queue, api.WithTimestamp(i.Received), api.WithSpanKind(api.SpanKindConsumer),
		api.WithAttributes(m.attributes("process", "process",
			attribute.String("guesthand.job", i.Job), attribute.Int("guesthand.attempt", i.Attempt),
			attribute.Int("messaging.message.body.size", i.Size))...))
	return m
}

// attributes returns the attributes that every span about a message must have, and more.
func (m *Message) attributes(operation, name string, more ...attribute.KeyValue) []attribute.KeyValue {
	return append([]attribute.KeyValue{
		attribute.String("messaging.system", m.info.System), attribute.String("messaging.destination.name", m.info.Queue),
		attribute.String("messaging.message.id", m.info.ID), attribute.String("messaging.operation.name", name),
		attribute.String("messaging.operation.type", operation)}, more...)
}

// child begins a span below another one.
func (m *Message) child(parent api.Span, name string, o ...api.SpanStartOption) api.Span {
	_, s := m.t.tracer.Start(api.ContextWithSpan(context.Background(), parent), name, o...)
	return s
}

// Run begins the span of the run. It returns the trace context for the handler and for requests and messages that
// it sends.
func (m *Message) Run() (traceparent, tracestate string) {
	now := time.Now()
	m.child(m.process, "receive "+m.info.Queue, api.WithTimestamp(m.info.Received), api.WithSpanKind(api.SpanKindClient),
		api.WithAttributes(m.attributes("receive", "receive")...)).End(api.WithTimestamp(now))
	m.run = m.child(m.process, "run "+m.info.Job, api.WithTimestamp(now))
	carrier := propagation.MapCarrier{}
	w3c.Inject(api.ContextWithSpan(context.Background(), m.run), carrier)
	return carrier["traceparent"], carrier["tracestate"]
}

// Call adds a span for a call of the handler, as its capability describes it. It may be called concurrently.
func (m *Message) Call(c *capability.Call, began time.Time, err error) {
	kind, op := builtin.Of(c.Name)
	s := m.child(m.run, text(c.Name), api.WithTimestamp(began), api.WithSpanKind(api.SpanKindClient))
	defer s.End()
	if op.Span != nil {
		for _, a := range op.Span(c) {
			if a.Value.Kind() == slog.KindInt64 {
				s.SetAttributes(attribute.Int64(a.Key, a.Value.Int64()))
			} else {
				s.SetAttributes(attribute.String(a.Key, text(a.Value.String())))
			}
		}
	}
	switch failure := kind.Failure(c, err); {
	case failure == "":
	case err != nil:
		failWith(s, err)
	default:
		fail(s, failure, "")
	}
}

// HTTP is Call for an HTTP request.
func (m *Message) HTTP(method, address string, status int, began time.Time, err error) {
	c := &capability.Call{Name: method, Target: address}
	if status != 0 || err == nil {
		c.Answer = &capability.Answer{Status: status}
	}
	m.Call(c, began, err)
}

// KV is Call for an operation on a bucket, such as "get". Call end when it has returned.
func (m *Message) KV(call string) (end func(error)) {
	began := time.Now()
	return func(err error) {
		m.Call(&capability.Call{Name: "kv_" + call, Answer: &capability.Answer{}}, began, err)
	}
}

// Send is SendTo for a queue on the same kind of broker as the message.
func (m *Message) Send(queue string, n int) (end func(error)) {
	return m.SendTo(m.info.System, queue, n)
}

// SendTo begins the span for sending n follow-up messages to a queue. system is its kind of broker. Call end when they are
// sent.
func (m *Message) SendTo(system, queue string, n int) (end func(error)) {
	s := m.child(m.run, "send "+queue, api.WithSpanKind(api.SpanKindProducer), api.WithAttributes(
		attribute.String("messaging.system", system),
		attribute.String("messaging.destination.name", queue), attribute.String("messaging.operation.name", "send"),
		attribute.String("messaging.operation.type", "send"), attribute.Int("messaging.batch.message_count", n)))
	return func(err error) {
		if err != nil {
			failWith(s, err)
		}
		s.End()
	}
}

// UsedCPU adds the processor time of a run to the spans. It must follow Run. The span of the message gets the sum, because a canary
// that falls back has two runs.
func (m *Message) UsedCPU(d time.Duration) {
	const key = "guesthand.cpu_ms"
	m.cpu += d
	m.run.SetAttributes(attribute.Float64(key, float64(d.Microseconds())/1000))
	m.process.SetAttributes(attribute.Float64(key, float64(m.cpu.Microseconds())/1000))
}

// Ran ends the span of the run. failure is "" if the run did not fail.
func (m *Message) Ran(outcome, failure string) {
	if m.run == nil { // the message was settled without a run
		return
	}
	m.run.SetAttributes(attribute.String("guesthand.outcome", outcome))
	if failure != "" {
		fail(m.run, outcome, failure)
	}
	m.run.End()
}

// Settling begins the span of the settlement.
func (m *Message) Settling(verdict string) {
	m.settle = m.child(m.process, verdict+" "+m.info.Queue, api.WithSpanKind(api.SpanKindClient), api.WithAttributes(
		m.attributes("settle", verdict, attribute.String("guesthand.verdict", verdict))...))
}

// Settled ends the trace. failure is "" if the run did not fail. err is the broker's error if the settlement
// failed.
func (m *Message) Settled(outcome, failure string, err error) {
	if m.settle != nil {
		if err != nil {
			failWith(m.settle, err)
		}
		m.settle.End()
	}
	m.process.SetAttributes(attribute.String("guesthand.outcome", outcome))
	switch {
	case err != nil:
		failWith(m.process, err)
	case failure != "":
		fail(m.process, outcome, failure)
	}
	m.process.End()
}

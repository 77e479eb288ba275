package tracing

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
)

// OpenTelemetry's SDK reads most of the standard variables itself, but each option that it is given hides one. So this
// file passes only the options that the operator has set.

func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// exporterVariable returns a variable of the exporter. The one for traces goes before the one for all signals.
func exporterVariable(name string) string {
	return cmp.Or(variable("OTEL_EXPORTER_OTLP_TRACES_"+name), variable("OTEL_EXPORTER_OTLP_"+name))
}

// exporterOptions returns the options of the exporter, or nil if nothing is traced.
func exporterOptions(o Options) ([]otlptracehttp.Option, error) {
	switch {
	case strings.EqualFold(variable("OTEL_SDK_DISABLED"), "true"), strings.EqualFold(variable("OTEL_TRACES_EXPORTER"), "none"):
		return nil, nil
	case o.Endpoint == "" && exporterVariable("ENDPOINT") == "":
		return nil, nil
	case o.Endpoint == "":
		if why := unusableEndpoint(); why != "" { // the variables may be meant for other programs, so the host starts
			o.Logger.Warn("tracing is off: " + why)
			return nil, nil
		}
		return []otlptracehttp.Option{}, nil
	}
	u, err := url.Parse(o.Endpoint)
	if err != nil {
		return nil, fmt.Errorf("endpoint: %w", err)
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/v1/traces"
	}
	all := []otlptracehttp.Option{otlptracehttp.WithEndpointURL(u.String())}
	if len(o.Headers) > 0 {
		all = append(all, otlptracehttp.WithHeaders(o.Headers))
	}
	return all, nil
}

// unusableEndpoint says why the host cannot send to the collector that the variables name, or returns "".
func unusableEndpoint() string {
	if exporters := variable("OTEL_TRACES_EXPORTER"); exporters != "" && !strings.Contains(strings.ToLower(exporters), "otlp") {
		return fmt.Sprintf("OTEL_TRACES_EXPORTER is %q, and the host has only otlp", exporters)
	}
	if strings.EqualFold(exporterVariable("PROTOCOL"), "grpc") {
		return "OTEL_EXPORTER_OTLP_PROTOCOL is grpc; set it to http/protobuf, and name the collector's HTTP port, usually 4318"
	}
	if u, err := url.Parse(exporterVariable("ENDPOINT")); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "OTEL_EXPORTER_OTLP_ENDPOINT is not the URL of a collector; write one such as http://127.0.0.1:4318"
	}
	return ""
}

// providerOptions returns the limits, the resource and the sampler of the spans.
func providerOptions(o Options) []trace.TracerProviderOption {
	limits := trace.NewSpanLimits()
	if n := limits.AttributeValueLengthLimit; n < 0 || n > maxText {
		limits.AttributeValueLengthLimit = maxText
	}
	own := []attribute.KeyValue{attribute.String("service.name", "guesthand"), attribute.String("service.version", o.Version),
		attribute.String("service.instance.id", o.Worker)}
	named := resource.NewSchemaless(append(own, resource.Environment().Attributes()...)...) // the last value of a key counts
	all := []trace.TracerProviderOption{trace.WithRawSpanLimits(limits), trace.WithResource(named)}
	if o.Sample < 1 { // 1 is the SDK's default, too
		all = append(all, trace.WithSampler(trace.ParentBased(trace.TraceIDRatioBased(o.Sample))))
	}
	return all
}

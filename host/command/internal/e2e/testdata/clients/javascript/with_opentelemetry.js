import { BasicTracerProvider } from "@opentelemetry/sdk-trace-base";

const tracer = new BasicTracerProvider().getTracer("shop");

export default async function (message) {
  const span = tracer.startSpan("order");
  const { traceId, spanId } = span.spanContext();
  await (await fetch(process.env.API, { method: "POST", body: message.text, headers: { traceparent: `00-${traceId}-${spanId}-01` } })).text();
  span.end();
}

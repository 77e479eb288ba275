// Hands data to libraries that send it later, and neither flushes nor awaits them.
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { BasicTracerProvider, BatchSpanProcessor } from "@opentelemetry/sdk-trace-base";
import * as Sentry from "@sentry/node";
import axios from "axios";

const url = process.env.SERVER;
const provider = new BasicTracerProvider({ spanProcessors: [new BatchSpanProcessor(new OTLPTraceExporter({ url }))] });

export default async () => {
  Sentry.init({ dsn: `${url.replace("//", "//key@")}/1`, enableLogs: true });
  Sentry.captureException(new Error("late-error"));
  Sentry.logger.info("late-log");
  provider.getTracer("test").startSpan("late-span").end();
  axios.post(url, "late-upload".padStart(3 << 20));
};

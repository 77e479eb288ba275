// Sets packages up as applications do, and reports their ids for each message.
import * as Sentry from "@sentry/node";
import { detectResources, serviceInstanceIdDetector } from "@opentelemetry/resources";
import { RandomIdGenerator } from "@opentelemetry/sdk-trace-base";
import { ObjectId } from "bson";
import Redis from "ioredis";
import { nanoid } from "nanoid";
import OpenAI from "openai";
import { createClient } from "redis";
import { monotonicFactory, ulid } from "ulid";
import { v1, v4, v7 } from "uuid";
import xid from "xid-js";

console.log("the module starts");
Sentry.init({ dsn: "" });
detectResources({ detectors: [serviceInstanceIdDetector] });
new Redis({ lazyConnect: true });
createClient();
const openai = new OpenAI({ apiKey: "none", baseURL: process.env.COLLECTOR });
const traces = new RandomIdGenerator();

const makers = {
  v1, v4, v7, ulid, nanoid,
  monotonic: monotonicFactory(),
  xid: xid.next,
  bson: () => new ObjectId(),
  openai: () => openai.defaultIdempotencyKey(),
  opentelemetry: () => traces.generateTraceId(),
  sentry: () => new Sentry.Scope().getPropagationContext().traceId,
  "(sentry)": () => Sentry.getCurrentScope().getPropagationContext().traceId,
  crypto: () => crypto.randomUUID(),
};

export default async () => {
  const lines = [];
  for (const [name, make] of Object.entries(makers)) {
    for (let i = 0; i < process.env.EACH; i++) lines.push(`${name} ${make()}`);
  }
  await fetch(process.env.COLLECTOR, { method: "POST", body: lines.join("\n") });
};

// Sentry.init draws the ids of a trace and of a session. Without new ones, all messages would belong to them.

import { beforeMessage } from "../../platforms/renew.js";

const newID = () => crypto.randomUUID().replaceAll("-", "");

/** @param {any} scope */
function renew(scope) {
  const context = scope?.getPropagationContext?.();
  if (context && !context.parentSpanId) {
    context.traceId = newID();
    if (context.spanId) context.spanId = newID().slice(16);
    if (context.propagationSpanId) context.propagationSpanId = newID().slice(16);
    if ("sampleRand" in context) context.sampleRand = Math.random();
  }
  const session = scope?.getSession?.();
  if (session) session.sid = newID();
}

beforeMessage(() => {
  const root = /** @type {any} */ (globalThis).__SENTRY__ ?? {};
  for (const carrier of [root, ...Object.values(root)]) {
    renew(carrier?.defaultCurrentScope ?? carrier?.hub?.getScope?.());
    renew(carrier?.defaultIsolationScope ?? carrier?.hub?.getIsolationScope?.());
  }
});

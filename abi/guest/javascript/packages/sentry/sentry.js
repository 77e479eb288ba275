// Sentry.init draws the ids of a trace and of a session. Without new ones, all messages would belong to them.

import { beforeMessage } from "../../platforms/renew.js";

const newID = () => crypto.randomUUID().replaceAll("-", "");

const { host } = /** @type {any} */ (globalThis).guesthand[Symbol.for("guesthand.runtime")];

/** @type {Map<unknown, {copy: any, session: unknown}>} The scopes of a warm image, as they were before its samples. */
const atStart = new Map();

/** Without this, reports would have the samples' breadcrumbs and tags, and the session would have ended. @param {any} scope */
function restore(scope) {
  const original = atStart.get(scope);
  if (original) {
    Object.assign(scope, original.copy.clone());
    if (scope.getSession()) Object.assign(scope.getSession(), original.session);
  } else if (scope?.clone && host.attribute("warming")) {
    atStart.set(scope, { copy: scope.clone(), session: { ...scope.getSession() } });
  }
}

/** @param {any} scope */
function renew(scope) {
  restore(scope);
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

// Node cannot find the names that index.cjs exports. They get their values when there is an SDK, which may be after this import.
import sdk from "./index.cjs";

export default sdk;

/** @type {unknown} */
export let retry, retryAfter, delay, permanent, reject, pause, Outcome, HostError, ResponseError, SQLError, config, secret, section, digest,
  attribute, remaining, fetch, parseRetryAfter, send, sendNow, openCohort, cohortMembers, awaitSignal, progress, call, sql, kv, log;

/** @param {Record<string, unknown>} from */
function bind(from) {
  ({ retry, retryAfter, delay, permanent, reject, pause, Outcome, HostError, ResponseError, SQLError, config, secret, section, digest,
    attribute, remaining, fetch, parseRetryAfter, send, sendNow, openCohort, cohortMembers, awaitSignal, progress, call, sql, kv, log } = from);
}

if ("guesthand" in globalThis) bind(sdk);
else {
  bind(new Proxy({}, { get: (_, name) => () => sdk[name] })); // a call fails with the reason
  globalThis.process?.once?.("guesthand:sdk", bind);
}

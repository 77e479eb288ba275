// Node cannot find the names that index.cjs exports. They get their values when there is an SDK, which may be after this import.
import sdk from "./index.cjs";

export default sdk;

const exists = "guesthand" in globalThis;
const failing = new Proxy({}, { get: (_, name) => () => sdk[name] }); // a call fails with the reason

export let { retry, retryAfter, delay, permanent, reject, pause, Outcome, HostError, ResponseError, SQLError, config, secret, section, digest,
  attribute, remaining, fetch, parseRetryAfter, send, sendNow, openCohort, cohortMembers, awaitSignal, progress, call, sql, kv, log } = exists ? sdk : failing;

if (!exists) globalThis.process?.once?.("guesthand:sdk", () => {
  ({ retry, retryAfter, delay, permanent, reject, pause, Outcome, HostError, ResponseError, SQLError, config, secret, section, digest,
    attribute, remaining, fetch, parseRetryAfter, send, sendNow, openCohort, cohortMembers, awaitSignal, progress, call, sql, kv, log } = sdk);
});

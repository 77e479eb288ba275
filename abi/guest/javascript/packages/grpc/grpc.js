// A channel would try to connect until the run's deadline.
import { unsupported } from "../../platforms/runtime.js";

const refuse = unsupported("gRPC", "use the service's HTTP API, in Google's clients with { fallback: true }");

/** @param {{ prototype: object }} Channel */
export function refuseCalls(Channel) {
  Object.assign(Channel.prototype, { createCall: refuse, watchConnectivityState: refuse });
}

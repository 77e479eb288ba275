// Each sample names a step. The kit and guesthand test must agree on all of them.
import axios from "axios";
import { config, permanent } from "guesthand";
import { total } from "./total";

const url = config("url") ?? guesthand.config("other") ?? "https://shop.invalid";

const steps: Record<string, (message: guesthand.Message) => unknown> = {
  fetch: async () => (await fetch(`${url}/price`, { method: "POST", body: { sku: "tea" } })).check().json(),
  axios: async () => (await axios.post(`${url}/price`, { sku: "tea" })).data,
  blocking: () => guesthand.fetch(`${url}/price`).check().text,
  close: (message) => total([...guesthand.cohortMembers(message.endedCohort!.id, { state: "succeeded" })]),
  kv: () => [guesthand.kv.getText("a"), guesthand.kv.create("a", "1"), guesthand.awaitSignal("go", 5)],
  send() {
    guesthand.send({ queue: "q", job: "mail", payload: { to: "ada" }, delay: 90_000 });
    guesthand.send({ queue: "q", job: "mail", key: "k" });
  },
  attributes: (message) => [message.subject, message.header("x-a"), message.attempt],
  wrapped: () => { throw new Error("charge", { cause: permanent("no card") }); },
  bug: (message) => { throw new RangeError(message.text); },
  unawaited: () => void Promise.reject("lost"),
  json: (message) => message.json(),
  generator: () => (function* () {})(),
};

export default (message: guesthand.Message) => steps[message.text](message);

// A client for the application's tests.

/** @import * as api from "../client" */
/** @import { Answer, Message } from "./wire.cjs" */

const { Client } = require("./client.cjs");
const { ClientError } = require("./errors.cjs");
const { encode, newId, resultOf, ticketHeader } = require("./wire.cjs");

/**
 * @param {number} status
 * @param {string} text
 */
const refuse = (status, text) => Response.json({ error: { text } }, { status });

/** Answers requests from memory. */
class FakeHost {
  /** @type {api.Recorded[]} */
  messages = [];
  /** @type {api.FakeClient["signals"]} */
  signals = [];
  /** @type {Map<string, (message: api.Recorded) => unknown>} */
  handlers = new Map();
  /** @type {Map<api.Recorded, Answer>} */
  #outcomes = new Map();
  /** @type {Map<api.Recorded, string | undefined>} */
  #tickets = new Map();
  /** @type {Answer[]} */
  #cohorts = [];

  /**
   * @param {URL} url
   * @param {Buffer} bytes
   */
  async answer(url, bytes) {
    const [, , kind, name, verb] = url.pathname.split("/").map(decodeURIComponent);
    const query = Object.fromEntries(url.searchParams);
    if (!["queues", "messages", "tree", "cohorts"].includes(kind)) {
      return refuse(422, "a FakeClient has only messages, signals and cohorts; test this call with a host");
    }
    if (verb === "signals") {
      this.signals.push({ queue: name, name: query.name, payload: resultOf(bytes) });
      return Response.json({ waited: [] });
    }
    if (kind === "tree") return this.#tree(this.#latest(query.queue, query.id, query.ticket), name === "cancel");
    if (query.id) return this.#message(query.queue, query.id, query.ticket, url.pathname.endsWith("/cancel"));
    const body = JSON.parse(bytes.toString() || "{}");
    if (kind === "cohorts") return this.#cohort(name ?? this.#open(body), verb, query.state, body);
    const messages = [];
    for (const wire of body.messages) messages.push(await this.#take(name, wire));
    return Response.json({ messages });
  }

  /**
   * @param {string} queue
   * @param {Message} wire
   * @param {string} [cohort]
   */
  async #take(queue, wire, cohort) {
    const { job, key, priority, id = newId() } = wire;
    const first = key && this.messages.find((m) => m.queue === queue && m.job === job && m.key === key);
    if (first) return { id: first.id, ticket: this.#tickets.get(first), duplicate: true };
    const { [ticketHeader]: [ticket] = [], ...headers } = wire.headers ?? {};
    /** @type {api.Recorded} */
    const message = {
      queue, job, id, key, priority, cohort,
      state: "waiting",
      payload: resultOf(Buffer.from(wire.payload_base64, "base64")),
      notBefore: wire.not_before ? new Date(wire.not_before) : undefined,
      headers: Object.fromEntries(Object.entries(headers).map(([name, [value]]) => [name, value])),
    };
    this.messages.push(message);
    this.#tickets.set(message, ticket);
    await this.#run(message);
    return { id, ticket };
  }

  /** @param {api.Recorded} message */
  async #run(message) {
    const handler = this.handlers.get(message.job);
    if (!handler) return;
    try {
      this.#outcomes.set(message, { result_base64: encode(await handler(message)).toString("base64") });
      message.state = "succeeded";
    } catch (error) {
      this.#outcomes.set(message, { error: error instanceof Error ? error.message : String(error) });
      message.state = "dead";
    }
  }

  /**
   * @param {string} queue
   * @param {string} id
   * @param {string | undefined} ticket
   */
  #latest(queue, id, ticket) {
    return this.messages.findLast((m) => m.queue === queue && m.id === id && (!ticket || ticket === this.#tickets.get(m)));
  }

  /**
   * Has only the message itself, because the handlers of a FakeClient send nothing.
   * @param {api.Recorded | undefined} m
   * @param {boolean} cancel
   */
  #tree(m, cancel) {
    if (!m) return refuse(404, "there is no such message");
    if (cancel && m.state === "waiting") m.state = "cancelled";
    const state = { waiting: "running", dead: "failed", cancelled: "cancelled", succeeded: "succeeded" }[m.state];
    const failures = m.state === "dead" ? [{ queue: m.queue, job: m.job, id: m.id, state: m.state, ...this.#outcomes.get(m) }] : [];
    return Response.json({ tree: m.id, state, ended: state !== "running", total: 1, [m.state]: 1, failures });
  }

  /**
   * @param {string} queue
   * @param {string} id
   * @param {string | undefined} ticket
   * @param {boolean} cancel
   */
  #message(queue, id, ticket, cancel) {
    const message = this.#latest(queue, id, ticket);
    if (!message) return cancel ? refuse(404, `there is no message ${id}`) : Response.json({ state: "unknown", runs: [], dead: [] });
    if (cancel && message.state !== "waiting") return refuse(409, `message ${id} has ended`);
    if (cancel) message.state = "cancelled";
    return Response.json({ state: message.state, runs: [this.#outcomes.get(message)], dead: [] });
  }

  /** @param {Answer} body */
  #open(body) {
    const first = this.#cohorts.find(({ key }) => key === body.key);
    if (first) return first.id;
    const id = newId();
    this.#cohorts.push({ ...body, id, state: "open" });
    return id;
  }

  /**
   * @param {string} id
   * @param {string | undefined} verb
   * @param {string | undefined} state
   * @param {Answer} body
   */
  async #cohort(id, verb, state, body) {
    const cohort = this.#cohorts.find((c) => c.id === id);
    if (!cohort) return refuse(404, `there is no cohort ${id}`);
    if (verb === "messages") {
      if (cohort.state !== "open") return refuse(409, `cohort ${id} is ${cohort.state}`);
      for (const wire of body.messages) await this.#take(cohort.queue, wire, id);
      return Response.json({ count: body.messages.length });
    }
    const members = this.messages.filter((m) => m.cohort === id);
    if (verb === "members") {
      const items = members.map((m, number) => ({ number, id: m.id, state: m.state, ...this.#outcomes.get(m) }));
      return Response.json({ items: items.filter((item) => !state || item.state === state) });
    }
    if (verb === "seal" && cohort.state === "open") cohort.state = "sealed";
    if (verb === "cancel" && !cohort.ended) {
      for (const member of members.filter((m) => m.state === "waiting")) member.state = "cancelled";
      await this.#close(cohort, "cancelled");
    }
    const counts = { total: members.length, waiting: 0, succeeded: 0, dead: 0, cancelled: 0 };
    for (const member of members) counts[member.state]++;
    const held = cohort.hold && counts.dead > 0;
    if (cohort.state === "sealed" && counts.waiting === 0 && !held) await this.#close(cohort, "done");
    return Response.json({ ...cohort, ...counts });
  }

  /**
   * @param {Answer} cohort
   * @param {string} state
   */
  async #close(cohort, state) {
    Object.assign(cohort, { state, ended: true });
    if (cohort.then) cohort.closing_id = (await this.#take(cohort.queue, cohort.then)).id;
  }
}

/** @implements {api.FakeClient} */
class FakeClient extends Client {
  #host;

  constructor() {
    const host = new FakeHost();
    super({
      urls: "http://fake.invalid", token: "", autoKeys: false, retryFor: 0,
      fetch: (url, { body }) => host.answer(new URL(url), encode(body)),
    });
    this.#host = host;
    this.messages = host.messages;
    this.signals = host.signals;
  }

  /** @type {api.FakeClient["handle"]} */
  handle(job, handler) {
    this.#host.handlers.set(job, handler);
  }

  /** @type {api.Client["sendTx"]} */
  sendTx(_transaction, queue, message) {
    return this.send(queue, message.job, message.payload, message);
  }

  /** @type {(until: number, deadline: number, state: string) => Promise<void>} */
  async pause(_until, _deadline, state) {
    throw new ClientError("timeout", `${state}; give its job a result with FakeClient.handle`);
  }
}

module.exports = { FakeClient };

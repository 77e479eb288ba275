// client.d.ts describes the methods.

/** @import * as api from "../client" */

const { Backend } = require("./backend.cjs");
const { Batch } = require("./batch.cjs");
const { ClientError, hasCode } = require("./errors.cjs");
const { Hosts, segment, sleep } = require("./hosts.cjs");
const { insert } = require("./transaction.cjs");
const { batches, newId, readCohort, readMember, readStatus, readTree, required, toWire } = require("./wire.cjs");

const longPoll = 20_000; // how long a host holds a question about the end of a message
const shortPoll = 500; // the interval of questions about progress
const defaultWait = 300_000;

/** Returns the headers of OpenTelemetry's current span. All copies of its API share this global. */
function currentTrace() {
  /** @type {Record<string, string>} */
  const headers = {};
  const { propagation, context } = Reflect.get(globalThis, Symbol.for("opentelemetry.js.api.1")) ?? {};
  if (propagation && context) propagation.inject(context.active(), headers, { set: Reflect.set });
  return headers;
}

/**
 * Names the message outside the path, where an id such as ".." would get lost.
 * @param {api.Reference} message
 */
function queryOf({ queue, id, job, ticket }) {
  if (!id) throw new ClientError("invalid", "the message has no id; this broker does not name the first message of a duplicate");
  return new URLSearchParams({ id, queue, ...(job && { job }), ...(ticket && { ticket }) });
}

/** @implements {api.Client} */
class Client extends Backend {
  #hosts;
  #trace;
  #autoKeys;
  #schema;
  /** @type {Set<string>} the queues whose broker has no keys */
  #keyless = new Set();

  /** @param {api.Options} options */
  constructor(options = {}) {
    if (typeof options !== "object" || Array.isArray(options)) throw new ClientError("invalid", "write new Client({ urls, token })");
    const hosts = new Hosts(options);
    super(hosts);
    this.#hosts = hosts;
    this.#trace = options.trace ?? currentTrace;
    this.#autoKeys = options.autoKeys ?? true;
    this.#schema = options.schema ?? "guesthand";
  }

  /** @type {api.Client["send"]} */
  async send(queue, job, payload, options) {
    const [sent] = await this.sendMany(queue, [{ ...options, job, payload }]);
    return sent;
  }

  /** @type {api.Client["sendMany"]} */
  async sendMany(queue, messages) {
    const sent = [];
    try {
      for (const wire of batches(messages, this.#trace())) {
        const batch = new Batch(queue, wire, this.#autoKeys && !this.#keyless.has(queue));
        sent.push(...batch.sent);
        await batch.send(this.#hosts);
        if (batch.keyless) this.#keyless.add(queue);
      }
    } catch (error) {
      if (error instanceof ClientError) error.sent = sent;
      throw error;
    }
    return sent;
  }

  /** @type {api.Client["sendTx"]} */
  async sendTx(transaction, queue, message) {
    return insert(transaction, { schema: this.#schema, queue, wire: toWire(message, this.#trace()), delay: message.delay ?? 0 });
  }

  /** @type {api.Client["status"]} */
  async status(message) {
    return this.#status(message, 0, Infinity);
  }

  /**
   * @param {api.Reference} message
   * @param {number} wait
   * @param {number} deadline
   */
  #status(message, wait, deadline, follows = false) {
    const plain = { method: "GET", path: `/v1/messages/-?strict=true&${queryOf(message)}` };
    // Only the first try waits: a host with too many waiting requests still answers a plain one.
    const first = wait > 0 ? [{ method: "GET", path: `${plain.path}&wait=${Math.ceil(wait)}ms`, wait }] : [];
    return this.#hosts.repeat((host) => {
      const request = first.pop() ?? plain;
      return this.#hosts.once(host, request, (fate) => readStatus(fate, follows && request === plain));
    }, deadline, Math.max(0, wait));
  }

  /** @type {api.Client["wait"]} */
  async wait(message, { timeout = defaultWait, onProgress } = {}) {
    const deadline = performance.now() + timeout;
    let last = "";
    for (;;) {
      const asked = performance.now();
      const wait = Math.min(onProgress ? shortPoll : longPoll, deadline - asked);
      const { state, result, error, progress, reason } = await this.#status(message, wait, deadline, true);
      if (result) return result;
      if (["dead", "rejected", "cancelled", "merged"].includes(state) || reason) {
        throw new ClientError("failed", `message ${message.id} is ${state}: ${error || reason || "it has no result"}`);
      }
      if (progress && JSON.stringify(progress) !== last) {
        last = JSON.stringify(progress);
        onProgress?.(progress);
      }
      await this.pause(asked + shortPoll / 2, deadline, `message ${message.id} is still ${state}`);
    }
  }

  /**
   * @protected
   * @param {number} until
   * @param {number} deadline
   * @param {string} state
   */
  async pause(until, deadline, state) {
    if (performance.now() >= deadline) throw new ClientError("timeout", `the time to wait is over, and ${state}`);
    await sleep(Math.min(until, deadline) - performance.now());
  }

  /** @type {api.Client["cancel"]} */
  async cancel(message) {
    const path = `/v1/queues/${segment(message.queue)}/messages/-/cancel?${queryOf(message)}`;
    try {
      await this.#hosts.ask({ method: "POST", path }, (answer) => required(answer, "state"));
    } catch (error) {
      const byEarlierTry = hasCode(error, "conflict", "not_found") && (await this.status(message)).state === "cancelled";
      if (!byEarlierTry) throw error;
    }
  }

  /** @type {api.Client["tree"]} */
  async tree(message) {
    return this.#hosts.ask({ method: "GET", path: `/v1/tree?${queryOf(message)}` }, readTree);
  }

  /** @type {api.Client["cancelTree"]} */
  async cancelTree(message) {
    await this.#hosts.ask({ method: "POST", path: `/v1/tree/cancel?${queryOf(message)}` }, (answer) => required(answer, "tree"));
  }

  /** @type {api.Client["signal"]} */
  async signal(queue, name, payload) {
    await this.wake(queue, name, payload);
  }

  /** @type {api.Client["wake"]} */
  async wake(queue, name, payload) {
    if (!name) throw new ClientError("invalid", "the signal has no name");
    const path = `/v1/queues/${segment(queue)}/signals/-?${new URLSearchParams({ name })}`;
    return this.#hosts.ask({ method: "POST", path, body: payload }, (answer) => required(answer, "waited"));
  }

  /** @type {api.Client["openCohort"]} */
  async openCohort(queue, { then, name, key, timeout, hold } = {}) {
    const body = {
      queue, name, hold,
      key: key || newId(),
      then: then && toWire(then, this.#trace()),
      timeout: timeout ? `${Math.ceil(timeout)}ms` : undefined,
    };
    if (body.then && then?.delay && then.delay > 0) { // it counts from the cohort's end
      body.then.headers = { ...body.then.headers, "Guesthand-Cohort-Delay": [String(Math.ceil(then.delay))] };
    }
    return this.#hosts.ask({ method: "POST", path: "/v1/cohorts", body }, readCohort);
  }

  /** @type {api.Client["addMembers"]} */
  async addMembers(id, messages) {
    let added = 0;
    try {
      for (const wire of batches(messages, this.#trace())) {
        const request = { method: "POST", path: `/v1/cohorts/${segment(id)}/messages`, body: { key: newId(), messages: wire } };
        await this.#hosts.ask(request, (answer) => required(answer, "count"));
        added += wire.length;
      }
    } catch (error) {
      if (error instanceof ClientError) error.added = added;
      throw error;
    }
    return added;
  }

  /** @type {api.Client["sealCohort"]} */
  sealCohort(id) {
    return this.#hosts.ask({ method: "POST", path: `/v1/cohorts/${segment(id)}/seal` }, readCohort);
  }

  /** @type {api.Client["cancelCohort"]} */
  cancelCohort(id) {
    return this.#hosts.ask({ method: "POST", path: `/v1/cohorts/${segment(id)}/cancel` }, readCohort);
  }

  /** @type {api.Client["cohort"]} */
  cohort(id) {
    return this.#hosts.ask({ method: "GET", path: `/v1/cohorts/${segment(id)}` }, readCohort);
  }

  /** @type {api.Client["waitCohort"]} */
  async waitCohort(id, { timeout = defaultWait } = {}) {
    const deadline = performance.now() + timeout;
    for (;;) {
      const now = await this.cohort(id);
      if (now.ended) return now;
      await this.pause(performance.now() + shortPoll, deadline, `cohort ${id} is still ${now.state}`);
    }
  }

  /** @type {api.Client["members"]} */
  async *members(id, state) {
    for (let from = 0; ;) {
      const request = { method: "GET", path: `/v1/cohorts/${segment(id)}/members?state=${encodeURIComponent(state ?? "")}&from=${from}` };
      const page = await this.#hosts.ask(request, ({ items, next = 0 }) => ({ members: items.map(readMember), next }));
      yield* page.members;
      if (page.next <= from) return;
      from = page.next;
    }
  }
}

module.exports = { Client };

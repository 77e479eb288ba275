/** @import * as api from "../client" */
/** @import { Answer, Message } from "./wire.cjs" */
/** @import { Hosts } from "./hosts.cjs" */

const { ClientError, codeOfStatus } = require("./errors.cjs");
const { segment } = require("./hosts.cjs");
const { required, stamp } = require("./wire.cjs");

/** Sends messages until the broker has confirmed or refused each. */
class Batch {
  keyless = false; // the broker has turned out to have no keys
  #path;
  /** @type {{wire: Message, sent: api.Sent, autoKey: boolean, fresh: string}[]} */
  #pending;

  /**
   * @param {string} queue
   * @param {Message[]} messages
   * @param {boolean} autoKeys
   */
  constructor(queue, messages, autoKeys) {
    this.#path = `/v1/queues/${segment(queue)}/messages`;
    this.#pending = messages.map((wire) => {
      const { fresh, id } = stamp(wire);
      const autoKey = autoKeys && !wire.key;
      if (autoKey) wire.key = fresh;
      return { wire, autoKey, fresh, sent: { queue, id, job: wire.job, duplicate: false } };
    });
    this.sent = this.#pending.map(({ sent }) => sent);
  }

  /**
   * Throws the first error. Each of `sent` has its own.
   * @param {Hosts} hosts
   */
  async send(hosts) {
    try {
      await hosts.repeat(async (host) => {
        while (this.#pending.length > 0) {
          const body = { messages: this.#pending.map(({ wire }) => wire) };
          await hosts.once(host, { method: "POST", path: this.#path, body }, (answer) => this.#read(answer));
        }
      });
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      for (const { sent } of this.#pending) sent.error = error;
    }
    const failed = this.sent.find(({ error }) => error);
    if (failed) throw failed.error;
  }

  /** @param {Answer} answer */
  #read(answer) {
    const again = [];
    let unavailable;
    for (const [i, pending] of this.#pending.entries()) {
      const { wire, sent, autoKey, fresh } = pending;
      const id = required(answer.messages[i], "id");
      const { error, duplicate, ticket } = answer.messages[i];
      if (!error) {
        this.keyless ||= autoKey && !wire.key;
        if (ticket) sent.ticket = ticket;
        const repeat = autoKey || ticket === fresh || id === fresh; // a duplicate is an earlier try of this send
        if (duplicate && !repeat) Object.assign(sent, { id, duplicate });
      } else if (error.code === "unsupported" && autoKey && wire.key) {
        wire.key = undefined; // the broker may have no keys
        again.push(pending);
      } else if (Object.values(codeOfStatus).includes(error.code)) {
        sent.error = new ClientError(error.code, error.text);
      } else {
        unavailable = error;
        again.push(pending);
      }
    }
    this.#pending = again;
    if (unavailable) throw new ClientError("unavailable", unavailable.text);
  }
}

module.exports = { Batch };

// What BullMQ's classes share. None of them connects to Redis.
/// <reference path="../../platforms/node.d.ts" />
import { EventEmitter } from "node:events";
import { unsupported } from "../../platforms/runtime.js";

const refuseClient = unsupported("the Redis client of a queue", "make your own with ioredis");

export class QueueBase extends EventEmitter {
  /** @param {string} name @param {Record<string, any>} [opts] */
  constructor(name, opts) {
    super();
    if (!name) throw new Error("Queue name must be provided");
    this.name = name;
    /** @type {Record<string, any>} */
    this.opts = { prefix: "bull", ...opts };
    this.qualifiedName = `${this.opts.prefix}:${name}`;
  }

  // Frameworks read every property of a provider, so only awaiting this one is refused.
  get client() {
    const { connection } = this.opts;
    return typeof connection?.duplicate === "function" ? Promise.resolve(connection) : { then: refuseClient };
  }

  async waitUntilReady() {}
  async disconnect() {}
  async close() {}
}

/**
 * Gives a class methods that fail with their name.
 * @param {Function} type @param {string} name @param {Record<string, string>} byRemedy Names, separated by white space.
 */
export function refuseMethods(type, name, byRemedy) {
  for (const [remedy, methods] of Object.entries(byRemedy)) {
    for (const method of methods.split(/\s+/)) {
      type.prototype[method] = async () => unsupported(`BullMQ's ${name}.${method}`, remedy)();
    }
  }
}

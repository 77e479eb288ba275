// The env of a Worker: the handler's settings and secrets, and below them what Wrangler's configuration says.
import { enqueue, hex, unsupported } from "./runtime.js";
import wrangler from "./wrangler.js";

// Under another name, so that inspect does not take these calls for needs of the script.
const host = guesthand;

/** @typedef {string | { type?: string }} ReadAs */
/** @typedef {{ contentType?: string, delaySeconds?: number }} SendOptions */

/** @type {Record<string, (bytes: Uint8Array) => unknown>} */
const readers = {
  text: (bytes) => new TextDecoder().decode(bytes),
  json: (bytes) => JSON.parse(new TextDecoder().decode(bytes)),
  arrayBuffer: (bytes) => bytes.slice().buffer,
};

/** @param {unknown} value */
function bytesOf(value) {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  if (typeof value === "object" || value === undefined) throw new TypeError("the value must be text or bytes");
  return new TextEncoder().encode(String(value));
}

/**
 * Returns a KV namespace in the handler's bucket. A stored value begins with a line of JSON, its metadata.
 * @param {string} name
 */
function namespace(name) {
  /** @param {string} key */
  function stored(key) {
    if (key === "") throw new TypeError("a key must not be empty");
    const whole = bytesOf(`${name}/${key}`);
    return whole.length <= 256 ? whole : `${name}#${hex(guesthand.digest("sha256", whole))}`;
  }
  /** @type {(key: string, as?: ReadAs) => { value: unknown, metadata: unknown }} */
  function read(key, as) {
    const type = (typeof as === "string" ? as : as?.type) ?? "text";
    if (!Object.hasOwn(readers, type)) unsupported(`${name}.get as ${type}`, "use text, json or arrayBuffer")();
    const bytes = host.kv.get(stored(key));
    if (!bytes) return { value: null, metadata: null };
    const end = bytes.indexOf(10);
    return { value: readers[type](bytes.subarray(end + 1)), metadata: readers.json(bytes.subarray(0, end)) };
  }
  /** @type {(keys: string | string[], one: (key: string) => unknown) => unknown} */
  const each = (keys, one) => (Array.isArray(keys) ? new Map(keys.map((key) => [key, one(key)])) : one(keys));
  return {
    /** @type {(keys: string | string[], as?: ReadAs) => Promise<unknown>} */
    get: async (keys, as) => each(keys, (key) => read(key, as).value),
    /** @type {(keys: string | string[], as?: ReadAs) => Promise<unknown>} */
    getWithMetadata: async (keys, as) => each(keys, (key) => read(key, as)),
    /**
     * @param {string} key
     * @param {unknown} value
     * @param {{ expiration?: number, expirationTtl?: number, metadata?: unknown }} options
     */
    async put(key, value, { expiration, expirationTtl, metadata = null } = {}) {
      const seconds = expirationTtl ?? (expiration == null ? undefined : expiration - Date.now() / 1000);
      if (seconds !== undefined && !(seconds > 0)) throw new RangeError("the expiration must be in the future");
      const head = bytesOf(`${JSON.stringify(metadata)}\n`);
      const rest = bytesOf(value);
      const both = new Uint8Array(head.length + rest.length);
      both.set(head);
      both.set(rest, head.length);
      host.kv.put(stored(key), both, { ttl: 1000 * (seconds ?? 0) });
    },
    /** @param {string} key */
    async delete(key) { host.kv.delete(stored(key)); },
    list: unsupported(`${name}.list`, "keep the keys in a value of their own, or in a database"),
  };
}

/** @type {Record<string, string>} */
const contentTypes = { json: "application/json", text: "text/plain", bytes: "application/octet-stream" };

/**
 * Returns a queue binding, which sends follow-up messages.
 * @param {string} queue
 */
function producer(queue, job = queue, defaultDelay = 0) {
  /** @type {(body: unknown, options?: SendOptions) => Parameters<typeof guesthand.send>[0]} */
  function messageOf(body, { contentType = "json", delaySeconds = defaultDelay } = {}) {
    if (!Object.hasOwn(contentTypes, contentType)) unsupported(`sending ${contentType}`, "use json, text or bytes")();
    if (body === undefined) throw new TypeError("the body of a message must not be undefined");
    const payload = contentType === "json" ? JSON.stringify(body) : bytesOf(body);
    const headers = { "Content-Type": contentTypes[contentType] };
    return { queue, job, payload, headers, delay: 1000 * delaySeconds };
  }
  return {
    /** @type {(body: unknown, options?: SendOptions) => Promise<void>} */
    send: async (body, options) => enqueue([messageOf(body, options)]),
    /** @type {(messages: Iterable<SendOptions & { body: unknown }>, options?: SendOptions) => Promise<void>} */
    async sendBatch(messages, options) {
      await enqueue([...messages].map(({ body, ...m }) => messageOf(body, { ...m, delaySeconds: m.delaySeconds ?? options?.delaySeconds })));
    },
  };
}

/**
 * Returns what a setting stands for.
 * @param {string} name
 * @param {string} text
 */
function setting(name, text) {
  if (!text.startsWith("binding:")) return text;
  if (text === "binding:kv") return namespace(name);
  const [, queue, job] = /^binding:queue:([^/]+)(?:\/(.+))?$/.exec(text) ?? [];
  if (!queue) throw new Error(`config.${name} is "${text}"; write "binding:kv" or "binding:queue:QUEUE/JOB"`);
  return producer(queue, job);
}

/** @param {string | symbol} member that code such as a logger looks for in any object */
const isProbe = (member) => typeof member !== "string" || member === "then" || member === "toJSON";

/** @type {Record<string | symbol, unknown>} */
const declared = { ...wrangler.vars };
for (const [kind, entries] of Object.entries(wrangler)) {
  for (const entry of kind === "vars" ? [] : [entries?.producers ?? entries?.bindings ?? entries].flat()) {
    const name = entry?.binding ?? (kind === "durable_objects" ? entry.name : undefined);
    const refuse = unsupported(`env.${name} (${kind})`, "only KV and queues have bindings");
    if (!name) continue;
    if (kind === "kv_namespaces") declared[name] = namespace(name);
    else if (kind === "queues") declared[name] = producer(entry.queue, entry.queue, entry.delivery_delay);
    else declared[name] = new Proxy({}, { get: (_, member) => (isProbe(member) ? undefined : refuse) });
  }
}

/** @param {string | symbol} name */
function find(name) {
  if (typeof name !== "string") return undefined;
  const text = guesthand.config(name);
  return text === undefined ? guesthand.secret(name) ?? declared[name] : setting(name, text);
}

let missed = ""; // the last name that env did not have

/** @type {typeof declared} */
export const env = new Proxy(declared, {
  get(_, name) {
    const value = Object.isExtensible(declared) ? find(name) : declared[name];
    if (value === undefined && !isProbe(name)) missed = String(name);
    return value;
  },
  has: (_, name) => find(name) !== undefined,
  set: (_, name, value) => Reflect.set(declared, name, value),
  ownKeys() {
    const settings = (guesthand.attribute("env") ?? "").split("\0").filter((name) => name && find(name) !== undefined);
    return [...new Set([...Reflect.ownKeys(declared), ...settings])];
  },
  getOwnPropertyDescriptor(_, name) {
    const own = Reflect.getOwnPropertyDescriptor(declared, name);
    if (own ? !own.configurable : name in declared) return own; // fixed, or inherited
    const value = find(name);
    return value === undefined ? own : { value, writable: true, enumerable: true, configurable: true };
  },
  // A frozen object must really have what it lists.
  preventExtensions: (target) => !Object.isExtensible(target) || Reflect.preventExtensions(Object.assign(target, { ...env })),
});

/**
 * Says what to do about an error that a missing binding may have caused.
 * @param {unknown} e
 */
export function explained(e) {
  if (!missed || !(e instanceof TypeError) || !e.message.includes("undefined")) return e;
  const remedy = `for a binding, set config.${missed} to "binding:kv" or "binding:queue:QUEUE/JOB"`;
  return guesthand.retry(`env.${missed} is not set (${remedy})`, { cause: e });
}

// Requests to several hosts, with repeats.

/** @import * as api from "../client" */
/** @import { Answer } from "./wire.cjs" */
/** @typedef {{method: string, path: string, body?: unknown, wait?: number, form?: string}} Request */

const { ClientError, codeOfStatus, hasCode } = require("./errors.cjs");
const { encode } = require("./wire.cjs");

const maxRequest = 32 << 20; // the host's limit for a body
const maxAnswer = 256 << 20;
const firstPause = 20; // between two tries; it doubles up to a second

/** @param {number} ms */
const sleep = (ms) => new Promise((done) => setTimeout(done, Math.max(0, ms)));

/**
 * Escapes a name for a path. An empty one becomes a name that the host reports as unknown.
 * @param {string} name
 */
const segment = (name) => encodeURIComponent(name || " ");

/** @param {string} url */
function checkURL(url) {
  const base = url.trim().replace(/\/+$/, "");
  if (/^https?:\/\//i.test(base) && URL.canParse(base)) return base;
  throw new ClientError("invalid", `"${url}" is not the URL of a host; write http://127.0.0.1:7070`);
}

/** @param {Response} response */
async function readText(response) {
  const chunks = [];
  let size = 0;
  for await (const chunk of response.body ?? []) {
    size += chunk.length;
    if (size > maxAnswer) break; // the part is not JSON, which the caller reports
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** The store has no room for a change. All hosts share the store, so no repeat would help. */
class NoRoom extends ClientError {}

/** Stays with one host until it fails. */
class Hosts {
  #urls;
  #token;
  #options;
  #current = 0;

  /** @param {api.Options} options */
  constructor(options) {
    const urls = options.urls?.length ? options.urls : process.env.GUESTHAND_URL || "http://127.0.0.1:7070";
    this.#urls = (typeof urls === "string" ? urls.split(",") : urls).map(checkURL);
    this.#token = options.token ?? process.env.GUESTHAND_TOKEN ?? "";
    this.#options = options;
    if (/[^ -~]/.test(this.#token)) {
      throw new ClientError("invalid", "the token has a line break or another character that is not printable ASCII");
    }
  }

  /**
   * Calls attempt with one host after the other, for as long as it fails with "unavailable". The first try may be held back
   * for the time wait, which does not count as a time without an answer.
   * @template T
   * @param {(host: string) => Promise<T>} attempt
   */
  async repeat(attempt, deadline = Infinity, wait = 0) {
    const began = performance.now();
    let end = deadline;
    for (let pause = firstPause; ; pause = Math.min(2 * pause, 1000)) {
      const at = this.#current;
      try {
        return await attempt(this.#urls[at]);
      } catch (error) {
        if (!hasCode(error, "unavailable") || error instanceof NoRoom) throw error;
        this.#current = (at + 1) % this.#urls.length;
        end = Math.min(end, Math.min(performance.now(), began + wait) + (this.#options.retryFor ?? 30_000));
        if (performance.now() + pause > end) throw error;
      }
      await sleep(pause);
    }
  }

  /**
   * @template T
   * @param {Request} request
   * @param {(answer: Answer) => T} read
   */
  ask(request, read) {
    return this.repeat((host) => this.once(host, request, read), Infinity, request.wait);
  }

  /**
   * @template T
   * @param {string} host
   * @param {Request} request
   * @param {(answer: Answer) => T} read
   */
  async once(host, request, read) {
    const { status, text } = await this.#exchange(host, request);
    const code = status >= 500 ? "unavailable" : (codeOfStatus[status] ?? "bad_answer");
    try {
      const answer = JSON.parse(text);
      if (status === 507) throw new NoRoom(code, answer.error.text.toString());
      if (status >= 300) throw new ClientError(answer.error.code === "refused" ? "refused" : code, answer.error.text.toString());
      return read(answer);
    } catch (cause) {
      if (cause instanceof ClientError) throw cause;
      const start = JSON.stringify(text.slice(0, 100));
      throw new ClientError(code, `${host} did not answer like a guesthand host: status ${status}, ${start}`, { cause });
    }
  }

  /**
   * @param {string} host
   * @param {Request} request
   */
  async #exchange(host, { method, path, body, wait = 0, form }) {
    const bytes = encode(body);
    if (bytes.length > maxRequest && !form) {
      throw new ClientError("too_large", `the request has ${bytes.length} bytes, but a host takes at most ${maxRequest}`);
    }
    const { fetch = globalThis.fetch, timeout = 10_000 } = this.#options;
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(new Error(`timed out after ${timeout + wait} ms`)), timeout + wait);
    try {
      const response = await fetch(host + path, {
        method,
        body: method === "GET" ? undefined : bytes,
        headers: { ...(this.#token && { Authorization: `Bearer ${this.#token}` }), ...(form && { "Content-Type": form }) },
        redirect: "manual",
        signal: abort.signal,
      });
      return { status: response.status, text: await readText(response) };
    } catch (cause) {
      const reason = (cause instanceof Error && cause.cause) || cause; // fetch itself only says "fetch failed"
      throw new ClientError("unavailable", `no answer from ${host}: ${reason}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }
}

module.exports = { Hosts, segment, sleep };

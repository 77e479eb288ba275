// guesthand.fetch and guesthand.parseRetryAfter, for scripts that do not use the global fetch.

/**
 * @typedef {object} Host The runtime's host calls that this file uses.
 * @property {(head: string, body: guesthand.Data) => number} httpSend
 * @property {(name: string) => ArrayBuffer | undefined} httpHeader
 * @property {() => ArrayBuffer} httpBody
 * @property {(bytes: guesthand.Data) => string} text
 *
 * @typedef {object} Shared What errors.js provides, and what this file adds.
 * @property {(doing: string, code: number) => number} check
 * @property {(value: unknown) => guesthand.Data} data
 * @property {(doing: string, first: string, lines: [string, string][]) => string} head
 * @property {(status: number, seconds: string | undefined) => Error} refused
 * @property {Pick<typeof guesthand, "fetch" | "parseRetryAfter">} deprecated
 */
(function (/** @type {Host} */ host, /** @type {Shared} */ shared) {
  "use strict";

  const { check, data, head, refused } = shared;

  /** @type {BlockingResponse | undefined} The only response that still has its headers. */
  let latest;

  class BlockingResponse {
    // The host's `Name: value` lines. They are read at once, because the global fetch replaces them on the host.
    #lines = host.httpHeader("");

    /** @param {number} status */
    constructor(status) {
      this.status = status;
      this.bytes = new Uint8Array(host.httpBody());
    }
    /** @returns {boolean} */
    get ok() {
      return this.status < 400;
    }
    /** @returns {string} */
    get text() {
      return host.text(this.bytes);
    }
    /** @returns {unknown} */
    json() {
      return JSON.parse(this.text);
    }
    /**
     * @param {string} name
     * @returns {string | undefined}
     */
    header(name) {
      if (latest !== this || !this.#lines) return undefined;
      const start = `${name}: `.toLowerCase();
      const values = host
        .text(this.#lines)
        .split("\n")
        .filter((line) => line.slice(0, start.length).toLowerCase() === start)
        .map((line) => line.slice(start.length));
      return values.length ? values.join(start === "set-cookie: " ? "\n" : ", ") : undefined;
    }
    /** @returns {this} */
    check() {
      if (this.ok) return this;
      // The host converts this header to whole seconds.
      throw refused(this.status, this.status === 429 || this.status === 503 ? this.header("Retry-After") : undefined);
    }
  }

  /** @type {typeof guesthand.fetch} */
  function fetch(url, options = {}) {
    const doing = `${options.method || "GET"} ${url}`;
    const lines = head(doing, doing, Object.entries(options.headers || {}));
    const status = check(doing, host.httpSend(lines, data(options.body)));
    return (latest = new BlockingResponse(status));
  }

  /** @type {typeof guesthand.parseRetryAfter} */
  function parseRetryAfter(value, date) {
    const year = 365 * 24 * 3600;
    const seconds = /^\d+$/.test(value) ? Number(value) : (httpDate(value) - httpDate(date)) / 1000;
    return seconds > 0 ? Math.min(seconds, year) * 1000 : 0;
  }

  /**
   * @param {string | undefined} text A date like "Sun, 06 Nov 1994 08:49:37 GMT".
   * @returns {number} Unix ms, or NaN for other text.
   */
  function httpDate(text) {
    const parts = /^\w{3}, (\d\d) (\w{3}) (\d{4}) (\d\d):(\d\d):(\d\d) GMT$/.exec(text || "");
    if (!parts) return NaN;
    const month = "JanFebMarAprMayJunJulAugSepOctNovDec".indexOf(parts[2]) / 3;
    const [, day, , year, hour, minute, second] = parts.map(Number);
    return Number.isInteger(month) ? Date.UTC(year, month, day, hour, minute, second) : NaN;
  }

  shared.deprecated = { fetch, parseRetryAfter };
});

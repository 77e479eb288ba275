// Lets a test's function answer the requests of node:http, of undici, which is behind fetch, and of guesthand.fetch. No socket is opened.

/** @import * as api from "../testing" */
/** @typedef {{status: number, headers: Headers, body: Buffer}} Answer */
/** @typedef {(request: api.MockRequest) => unknown} Server It can also return the code of a HostError. */

const http = require("node:http");
const net = require("node:net");
const { Readable } = require("node:stream");
const { buffer } = require("node:stream/consumers");
const { encode, resultOf } = require("../lib/wire.cjs");
const { shared } = require("./sdk.cjs");
const { withKeys } = require("./session.cjs");

const unavailable = -4;

/** Converts Retry-After to whole seconds, as the host does. @param {Headers} headers */
function retryAfterOf(headers) {
  const value = headers.get("retry-after") ?? "";
  const now = Date.parse(headers.get("date") ?? "") || Date.now();
  let seconds = /^[\d.]+$/.test(value) ? Number(value) : NaN;
  if (/\d:\d/.test(value)) seconds = (Date.parse(value) - now) / 1000;
  else if (seconds >= 1e9) { // a Unix time, perhaps in a finer unit
    for (let i = 0; i < 3 && seconds >= 1e12; i++) seconds /= 1000;
    seconds -= Math.floor(now / 1000);
  }
  return Number.isNaN(seconds) ? null : String(Math.ceil(Math.min(Math.max(seconds, 0), 86_400)));
}

/** @param {unknown} given @param {string} method @returns {Answer} */
function readAnswer(given, method) {
  const { status = 200, headers: lines, body: content } = withKeys(given, "status headers body");
  if (!(status >= 200 && status <= 599)) throw new RangeError(`the status ${status} is not between 200 and 599`);
  const headers = new Headers(lines);
  const body = method === "HEAD" || [204, 205, 304].includes(status) ? encode("") : encode(content);
  const isJSON = content != null && typeof content !== "string" && !ArrayBuffer.isView(content) && !(content instanceof ArrayBuffer);
  if (isJSON && !headers.has("content-type")) headers.set("content-type", "application/json");
  if (method !== "HEAD") headers.set("content-length", String(body.length));
  headers.delete("transfer-encoding");
  const seconds = retryAfterOf(headers);
  if (seconds) headers.set("retry-after", seconds);
  else headers.delete("retry-after");
  return { status, headers, body };
}

/** One end of a connection in memory. It is a Socket, because clients set time limits and options on it. */
class End extends net.Socket {
  /** @type {End} */
  peer = this;
  _writev = undefined;
  _read() {}
  /** @param {Buffer | string} chunk @param {BufferEncoding} encoding @param {() => void} done */
  _write(chunk, encoding, done) {
    this.peer.push(chunk, encoding);
    done();
  }
  /** @param {() => void} done */
  _final(done) {
    this.peer.push(null);
    done();
  }
}

class Mock {
  /** @type {Set<Promise<unknown>>} The requests that a client still waits for. */
  open = new Set();
  /** @type {unknown[]} What the test's function has thrown. */
  errors = [];
  #server;

  /** @param {Server} server @param {boolean} [isFinal] Whether fetch gets a redirect as the response. */
  constructor(server, isFinal) {
    this.isFinal = isFinal;
    this.#server = server;
  }

  /** @param {string} method @param {string} url @param {any} headers @param {Buffer} body */
  #ask(method, url, headers, body) {
    return this.#server({ method, url, headers: Object.fromEntries(new Headers(headers)), ...resultOf(body) });
  }

  /** @param {string} method @param {string} url @param {unknown} headers @param {Buffer} body @returns {Promise<Answer>} */
  async #answer(method, url, headers, body) {
    let code = unavailable;
    try {
      /** @type {any} */
      let given = await this.#ask(method, url, headers, body);
      if (given?.arrayBuffer) given = { status: given.status, headers: given.headers, body: await given.arrayBuffer() };
      if (typeof given !== "number" || given >= 0) return readAnswer(given, method);
      code = given;
    } catch (e) {
      this.errors.push(e);
    }
    throw new shared.HostError(shared.withoutSecrets(`${method} ${url}`), code);
  }

  /** @param {Promise<unknown>} ended */
  #track(ended) {
    this.open.add(ended);
    ended.then(() => this.open.delete(ended));
  }

  /** Answers guesthand.fetch, and follows redirects as the host does. @param {string} head @param {Buffer} body @returns {Answer | number} */
  answerAtOnce(head, body) {
    const [first, ...lines] = head.split("\n");
    let [method, url] = first.split(/ (.*)/);
    const headers = new Headers(lines.map((line) => /** @type {[string, string]} */ (line.split(/: (.*)/, 2))));
    try {
      for (let followed = 0; followed <= 10; followed++) {
        const given = this.#ask(method, url, headers, body);
        if (typeof given === "number" && given < 0) return given;
        if (given instanceof Promise || given instanceof Response) throw new TypeError("guesthand.fetch cannot wait: return { status, headers, body }");
        const answer = readAnswer(given, method);
        const location = answer.headers.get("location");
        if (this.isFinal || !location || ![301, 302, 303, 307, 308].includes(answer.status)) return answer;
        const next = new URL(location, url);
        if (next.origin !== new URL(url).origin) for (const name of ["authorization", "cookie"]) headers.delete(name);
        if (answer.status === 303 ? method !== "HEAD" : answer.status < 303 && method === "POST") {
          [method, body] = ["GET", encode("")];
          headers.delete("content-type");
        }
        url = next.href;
      }
    } catch (e) {
      this.errors.push(e);
    }
    return unavailable;
  }

  /** Returns the socket for a request of node:http. @param {string} url */
  connect(url) {
    const [client, own] = [new End(), new End()];
    client.peer = own.on("close", () => client.push(null));
    own.peer = client.on("close", () => own.destroy());
    http.createServer({ requireHostHeader: false }, async (request, response) => {
      this.#track(new Promise((resolve) => response.on("close", resolve)));
      try {
        const headers = { ...request.headers, "proxy-authorization": [], "proxy-connection": [] };
        const lines = Object.entries(headers).flatMap(([name, values]) => [values ?? []].flat().map((value) => [name, value]));
        const answer = await this.#answer(String(request.method), url, lines, await buffer(request));
        response.sendDate = false;
        response.writeHead(answer.status, [...answer.headers, ["connection", "close"]].flat()).end(answer.body);
      } catch (e) {
        const error = /** @type {any} */ (e);
        client.destroy(Object.assign(error, { code: { [-4]: "ECONNRESET", [-6]: "ETIMEDOUT" }[Number(error.code)] ?? error.code }));
      }
    }).emit("connection", own);
    return client;
  }

  /** Is undici's Dispatcher.dispatch, for the handlers of its versions before and since 7. @param {any} options @param {any} handler */
  dispatch(options, handler) {
    const { method, body, query } = options;
    const url = `${new URL(options.origin).origin}${options.path}${query ? `?${new URLSearchParams(query)}` : ""}`;
    /** @type {any} */
    const controller = { aborted: false, pause() {}, resume() {} };
    const aborted = new Promise((_, reject) => {
      controller.abort = (/** @type {unknown} */ reason) => reject(Object.assign(controller, { aborted: true, reason }).reason);
    });
    const exchange = async () => {
      const flat = Array.isArray(options.headers) && !Array.isArray(options.headers[0]) ? options.headers : undefined;
      const pairs = flat?.flatMap((/** @type {string} */ name, /** @type {number} */ i) => (i % 2 ? [] : [[name, flat[i + 1]]]));
      const request = new Response(body?.[Symbol.asyncIterator] ? await buffer(Readable.from(body)) : body, { headers: pairs ?? options.headers ?? {} });
      return this.#answer(method, url, request.headers, encode(await request.arrayBuffer()));
    };
    const isNew = Boolean(handler.onRequestStart);
    if (isNew) handler.onRequestStart(controller, {});
    else handler.onConnect(controller.abort);
    this.#track(Promise.race([aborted, controller.aborted ? aborted : exchange()]).then(({ status, headers, body }) => {
      const reason = http.STATUS_CODES[status] ?? "";
      controller.rawHeaders = [...headers].flat().map((text) => Buffer.from(text, "latin1"));
      if (isNew) {
        handler.onResponseStart?.(controller, status, { ...Object.fromEntries(headers), ...(headers.has("set-cookie") && { "set-cookie": headers.getSetCookie() }) }, reason);
        if (body.length) handler.onResponseData?.(controller, body);
        handler.onResponseEnd?.(controller, {});
      } else {
        handler.onHeaders(status, controller.rawHeaders, controller.resume, reason);
        if (body.length) handler.onData(body);
        handler.onComplete([]);
      }
    }).catch((e) => (isNew ? handler.onResponseError(controller, e) : handler.onError(e))));
    return true;
  }
}

module.exports = { Mock, retryAfterOf };

// HTTP requests on their way, and their bodies in pieces. fetch.js and node:http build on this.

/**
 * A request, or a call for a piece of its body.
 * @typedef {object} Exchange
 * @property {string} doing the method and the URL
 * @property {string} head of a request, with the options in its last line; or the target of a call
 * @property {string} [name] of a call
 * @property {boolean} [web] it is for fetch
 * @property {any} body text or bytes; for send also a promise for them, or Chunks
 * @property {Promise<any>} promise from host.pending
 * @property {AbortSignal} [signal]
 * @property {(status: number, exchange: Exchange) => unknown} [read] returns the promise's value for a response
 * @property {object} [owner] of a request in a worker instance: its message
 * @property {number} [id] the host's
 * @property {boolean} [late] of a call: its response came after the handler had returned
 * @property {() => void} [unlisten]
 */

(function (/** @type {Record<string, Function>} */ host, /** @type {Record<string, any>} */ shared) {
  "use strict";

  const { view, join, loop } = shared;

  const mostOpen = 16; // calls that a run can have at the same time
  const pieceSize = 512 << 10; // of a body, in one call. A smaller body goes with its request.
  const largestPiece = 2 << 20;
  /** @type {Exchange[]} they start when the script next waits, as in Node */
  const queued = [];
  /** @type {Map<number | undefined, Exchange>} by the host's id */
  const open = new Map();
  const patience = 3000; // ms that the end of a run waits for an answer that may not be wanted
  let uploads = 0; // whose bodies are being read

  // ---- Bodies

  /** A body that is read once, piece by piece. */
  class Chunks {
    #source;
    /** @type {AsyncIterator<unknown> | undefined} */
    #iterator;
    /** @param {AsyncIterable<unknown>} [source] */
    constructor(source) {
      this.#source = source;
    }
    /** @param {unknown} content what Exchange.body can be */
    static of(content) {
      return content instanceof Chunks ? content : new Chunks(once(content));
    }
    #opened() {
      return (this.#iterator ??= this.#source?.[Symbol.asyncIterator]());
    }
    /** @returns {Promise<Uint8Array | undefined>} the next bytes, or nothing at the end */
    async read() {
      for (let next; (next = await this.#opened()?.next()) && !next.done; ) {
        const chunk = typeof next.value === "string" ? host.bytes(next.value) : next.value;
        if (chunk?.byteLength === undefined) throw new TypeError("a body's stream must have bytes or text");
        if (chunk.byteLength) return view(chunk);
      }
      return undefined;
    }
    /** @returns {Promise<Uint8Array | ArrayBuffer>} */
    async all() {
      const chunks = [];
      for (let chunk; (chunk = await this.read()); ) chunks.push(chunk);
      return join(chunks);
    }
    close() {
      Promise.resolve(this.#opened()?.return?.()).catch(() => {}); // nobody wants this body any more
    }
    /** Returns two copies. What only one has read stays in memory. */
    tee() {
      const first = {};
      return [new Chunks(follow(this, first)), new Chunks(follow(this, first))];
    }
  }

  /** @param {unknown} content */
  async function* once(content) {
    yield host.bytes(await content);
  }

  /**
   * @typedef {{ chunk?: Promise<Uint8Array | undefined>, next?: Link }} Link
   * @param {Chunks} source
   * @param {Link} link
   */
  async function* follow(source, link) {
    for (let chunk; (chunk = await (link.chunk ??= source.read())); link = link.next ??= {}) yield chunk.slice();
  }

  /** The body of a response that still arrives. */
  class Download extends Chunks {
    #of;
    #number;
    #first;
    #over = false;
    /** @type {Exchange | undefined} */
    #reading;
    #abort = () => this.close();
    /**
     * @param {Exchange} request
     * @param {string} number the host's name for the body
     * @param {ArrayBuffer} first what has come with the response
     */
    constructor({ doing, web, signal }, number, first) {
      super();
      this.#of = { doing, web, signal, late: Boolean(loop.ending) };
      this.#number = number;
      this.#first = first.byteLength ? new Uint8Array(first) : undefined;
      signal?.addEventListener("abort", this.#abort);
    }
    /** @param {string} name */
    async #next(name) {
      this.#reading = call(this.#of, name, this.#number);
      try {
        const bytes = new Uint8Array(await this.#reading.promise);
        if (!bytes.length || name !== "http_read") this.#end();
        return bytes;
      } finally {
        this.#reading = undefined;
      }
    }
    #end() {
      this.#over = true;
      this.#of.signal?.removeEventListener("abort", this.#abort);
    }
    /** @override */
    async read() {
      const bytes = this.#first ?? (await this.#next("http_read"));
      this.#first = undefined;
      return bytes.length ? bytes : undefined;
    }
    /** @override */
    async all() {
      const rest = await this.#next("http_read_all");
      return this.#first ? join([this.#first, rest]) : rest;
    }
    /** @override */
    close() {
      if (this.#over) return;
      this.#end();
      if (this.#reading) cancel(this.#reading, this.#of.signal?.reason ?? new TypeError("the body was cancelled"));
      closeBody(this.#number);
    }
  }

  /**
   * If the host has no room for this call, the body ends with the run.
   * @param {string} number
   */
  function closeBody(number) {
    const id = host.callStart("http_close", number, "", 0);
    if (id > 0) host.callWait(id);
  }

  /**
   * Begins a call for a request's body. It does not wait for the loop, or a stream that reads ahead would count as a
   * request that nothing has awaited.
   * @param {{ doing: string, web?: boolean, signal?: AbortSignal, late?: boolean }} request
   * @param {string} name
   * @param {string} target
   * @param {Uint8Array} [body]
   */
  function call({ doing, web, signal, late }, name, target, body) {
    if (signal?.aborted) throw signal.reason;
    const exchange = { doing, web, name, late, head: target, body, promise: host.pending() };
    if (signal) listen(exchange, signal);
    if (open.size < mostOpen) start(exchange);
    else queued.push(exchange);
    return exchange;
  }

  /**
   * Reads a request's body, and passes a large one to the host meanwhile.
   * @param {Exchange} exchange
   * @param {Chunks} chunks
   */
  async function upload(exchange, chunks) {
    let number = "";
    uploads++;
    try {
      for (let more = true; more; ) {
        const least = number ? pieceSize / 8 : pieceSize; // a call costs less than a large copy
        const bytes = await gather(chunks, least);
        more = bytes.length >= least;
        if (!more && !number) return checkLength(exchange, bytes);
        number ||= host.text(await call(exchange, "http_upload", exchange.head).promise);
        if (!(await write(exchange, number, bytes))) break;
      }
      exchange.head += ` upload=${number}`;
      return "";
    } catch (e) {
      if (number) closeBody(number);
      throw e;
    } finally {
      uploads--;
      chunks.close();
    }
  }

  /**
   * Returns less than least only at the end.
   * @param {Chunks} chunks
   * @param {number} least
   * @returns {Promise<Uint8Array>}
   */
  async function gather(chunks, least) {
    const all = [];
    for (let size = 0, chunk; size < least && (chunk = await chunks.read()); size += chunk.length) {
      all.push(size + chunk.length < least ? chunk.slice() : chunk); // the source may fill the same buffer again
    }
    return all.length === 1 ? all[0] : view(join(all));
  }

  /**
   * Reports whether the server wants more.
   * @param {Exchange} exchange
   * @param {string} number
   * @param {Uint8Array} bytes
   */
  async function write(exchange, number, bytes) {
    for (let at = 0; at < bytes.length; at += largestPiece) {
      const enough = await call(exchange, "http_write", number, bytes.subarray(at, at + largestPiece)).promise;
      if (enough.byteLength) return false;
    }
    return true;
  }

  /**
   * The host gives a whole body its real length, which would hide that a stream has ended early.
   * @param {Exchange} exchange
   * @param {Uint8Array} bytes
   */
  function checkLength({ doing, head }, bytes) {
    const stated = parseInt(head.split("\ncontent-length: ")[1]);
    if (stated > bytes.length) throw new TypeError(`${shared.withoutSecrets(doing)}: the body is shorter than its Content-Length`);
    return bytes;
  }

  // ---- Exchanges

  /**
   * The listener holds the request and its response in memory, so it is removed when the exchange ends.
   * @param {Exchange} exchange
   * @param {AbortSignal} signal
   */
  function listen(exchange, signal) {
    const abort = () => cancel(exchange, signal.reason);
    signal.addEventListener("abort", abort);
    exchange.unlisten = () => {
      signal.removeEventListener("abort", abort);
      exchange.unlisten = undefined; // a cycle would have to wait for the garbage collector
    };
  }

  /** @param {Exchange} exchange */
  async function queueWhenRead(exchange) {
    try {
      const { body } = exchange;
      exchange.body = await (body instanceof Chunks ? upload(exchange, body) : body);
      if (!exchange.signal?.aborted) queued.push(exchange);
    } catch (e) {
      cancel(exchange, e);
    }
  }

  /**
   * @param {Exchange} exchange
   * @param {unknown} reason
   */
  function cancel(exchange, reason) {
    exchange.unlisten?.();
    if (queued.includes(exchange)) queued.splice(queued.indexOf(exchange), 1);
    if (open.delete(exchange.id)) {
      loop.unwatch(exchange.id);
      host.httpCancel(exchange.id);
    }
    host.reject(exchange.promise, reason);
  }

  /**
   * Passes on the host's answer: a status, the bytes of a call, or an error.
   * @param {Exchange} exchange
   * @param {any} answer
   */
  function settle(exchange, answer) {
    exchange.unlisten?.();
    try {
      if (typeof answer === "number" && answer < 0) throw failure(exchange, answer);
      host.fulfill(exchange.promise, exchange.read ? exchange.read(answer, exchange) : answer);
    } catch (e) {
      host.reject(exchange.promise, e);
    }
  }

  /**
   * @param {Exchange} exchange
   * @param {number} code
   */
  function failure({ doing, name, web }, code) {
    const error = new shared.HostError(shared.withoutSecrets(doing), code);
    if (web && (code === -2 || code === -5)) {
      if (!/^\S+ +https?:./i.test(doing.replaceAll("/", ""))) return shared.fetchError(error.message, error, "ERR_INVALID_URL");
      if (code === -5) return shared.fetchError(error.message, error, "UND_ERR_INVALID_ARG");
    }
    if (code !== -4 && code !== -6) return error; // a limit or a missing grant must not pass for a fault of the network
    const known = !name && (host.httpHeader(":cause") ?? host.httpHeader(":error")); // an older host has only :error
    const cause = known ? host.text(known) : undefined;
    if (cause) error.systemCode = cause.startsWith("ERR_SSL_") ? "EPROTO" : cause;
    if (!web) return error;
    const reads = name?.startsWith("http_read");
    const timeout = cause ? "UND_ERR_CONNECT_TIMEOUT" : reads ? "UND_ERR_BODY_TIMEOUT" : "UND_ERR_HEADERS_TIMEOUT";
    return shared.fetchError(reads ? "terminated" : "fetch failed", error, code === -6 ? timeout : (cause ?? "UND_ERR_SOCKET"));
  }

  /**
   * Returns false if the host refuses.
   * @param {Exchange} exchange
   */
  function start(exchange) {
    const { name, head, body } = exchange;
    if (!name) shared.worker?.tellSideOf(exchange.owner);
    const id = name ? host.callStart(name, head, body ?? "", 0) : host.httpStart(head, body ?? "");
    if (id < 0) {
      settle(exchange, id);
      return false;
    }
    exchange.id = id;
    open.set(id, exchange);
    loop.watch(id, respond, loop.ending && !name ? undefined : new Claim(exchange));
    return true;
  }

  /** Tells finish.js whether to wait for an exchange. The handler may have given up on it, as after a race. */
  class Claim {
    /** @param {Exchange} exchange */
    constructor(exchange) {
      this.exchange = exchange;
    }
    /** @param {() => boolean} unawaited */
    patience(unawaited) {
      const { name, doing, late } = this.exchange;
      if (name === "http_read") { // streams read ahead, and some have no end
        if (uploads > 0) return Infinity;
        return late ? patience : 0;
      }
      if (late || name === "http_upload" || name === "http_write") return Infinity;
      const reads = name || doing.startsWith("GET ") || doing.startsWith("HEAD ");
      if (unawaited()) return reads ? patience : Infinity;
      return reads ? 0 : patience;
    }
    /** The rest of a URL may be secret. */
    describe() {
      const [start, , server = ""] = this.exchange.doing.split(/[/?#]/);
      return `the answer to ${start}//${server.split("@").pop()}`;
    }
  }

  /** @param {number} id */
  function respond(id) {
    const exchange = /** @type {Exchange} */ (open.get(id));
    open.delete(id);
    settle(exchange, exchange.name ? host.callWait(id) : host.httpWait(id));
  }

  loop.serve({
    queued,
    startQueued() {
      for (let next; open.size < mostOpen && (next = queued.shift()); ) if (!start(next)) return false;
      return true;
    },
    // The host needs less for a request that it can wait for at once.
    sendOnly() {
      const only = /** @type {Exchange} */ (queued.pop());
      if (only.name || shared.worker) start(only);
      else settle(only, host.httpSend(only.head, only.body ?? ""));
    },
    reset() {
      queued.length = 0;
      uploads = 0;
      open.clear();
    },
  });

  shared.Chunks = Chunks;
  shared.exchanges = {
    /** @param {Exchange} exchange */
    send(exchange) {
      const { body, signal } = exchange;
      if (shared.worker) exchange.owner = shared.worker.owner();
      if (signal) listen(exchange, signal);
      if (body instanceof Promise || body instanceof Chunks) queueWhenRead(exchange);
      else queued.push(exchange);
    },
    /**
     * Returns the body of the latest response, as bytes or as Chunks.
     * @param {Exchange} exchange
     */
    body(exchange) {
      const number = host.httpHeader(":body");
      return number ? new Download(exchange, host.text(number), host.httpBody()) : host.httpBody();
    },
  };
});

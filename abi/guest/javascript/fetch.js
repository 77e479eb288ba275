// HTTP for handlers: fetch with its classes, and the loop that waits for responses and timers.
(function (host, shared) {
  "use strict";

  const { view, join, install, check, data, withoutMark } = shared;

  const wrong = (name, value) => {
    throw new TypeError(`${JSON.stringify(value)} is not a valid header ${name}`);
  };

  function headerName(name) {
    const key = `${name}`.toLowerCase();
    return host.isToken(key) ? key : wrong("name", key);
  }

  function headerValue(value) {
    const text = `${value}`.trim();
    return host.isLine(text) ? text : wrong("value", text);
  }

  // Calls a function with each name and value of an object or a list of pairs.
  function eachHeader(init, call) {
    if (typeof init[Symbol.iterator] === "function") for (const [name, value] of init) call(name, value);
    else Object.keys(init).forEach((name) => call(name, init[name]));
  }

  class Headers {
    #values = new Map(); // lists by the name in lower case
    constructor(init) {
      if (init) eachHeader(init, (name, value) => this.append(name, value));
    }
    append(name, value) {
      const key = headerName(name);
      const text = headerValue(value);
      const list = this.#values.get(key);
      if (list) list.push(text);
      else this.#values.set(key, [text]);
    }
    set(name, value) {
      this.delete(name);
      this.append(name, value);
    }
    get(name) {
      return this.#values.get(headerName(name))?.join(", ") ?? null;
    }
    has(name) {
      return this.#values.has(headerName(name));
    }
    delete(name) {
      this.#values.delete(headerName(name));
    }
    getSetCookie() {
      return [...(this.#values.get("set-cookie") || [])];
    }
    forEach(call, self) {
      for (const [name, value] of this) call.call(self, value, name, this);
    }
    *entries() {
      for (const name of [...this.#values.keys()].sort()) {
        if (name === "set-cookie") for (const cookie of this.getSetCookie()) yield [name, cookie];
        else yield [name, this.get(name)];
      }
    }
    *keys() {
      for (const [name] of this) yield name;
    }
    *values() {
      for (const [, value] of this) yield value;
    }
    [Symbol.iterator]() {
      return this.entries();
    }
  }

  const is = (value, type) => globalThis[type] !== undefined && value instanceof globalThis[type];

  // Returns a body as text or as a copy of its bytes, and its type. A promise means that the body has to be read first.
  function convert(body) {
    if (body === undefined || body === null) return [null, ""];
    if (typeof body === "string") return [body, "text/plain;charset=UTF-8"];
    if (ArrayBuffer.isView(body) || body instanceof ArrayBuffer) return [host.bytes(body), ""];
    if (is(body, "URLSearchParams")) return [String(body), "application/x-www-form-urlencoded;charset=UTF-8"];
    if (is(body, "FormData")) return convert(body.encoded());
    if (is(body, "Blob")) return [body.arrayBuffer(), body.type];
    if (is(body, "ReadableStream") || body[Symbol.asyncIterator]) return [collect(body), ""];
    return [data(body), "application/json"];
  }

  async function collect(stream) {
    const chunks = [];
    for await (const chunk of stream)
      chunks.push(typeof chunk === "string" ? new TextEncoder().encode(chunk) : view(chunk));
    return join(chunks);
  }

  // Returns the headers of a response, from the host's `Name: value` lines.
  function parseHeaders(lines) {
    const headers = new Headers();
    for (const line of host.text(lines).split("\n")) {
      const colon = line.indexOf(":");
      const name = line.slice(0, colon);
      if (host.isToken(name)) headers.append(name, line.slice(colon + 1));
    }
    return headers;
  }

  const asText = (content) => (typeof content === "string" ? content : withoutMark(host.text(content)));
  const asBytes = (content) => new Uint8Array(host.bytes(content));
  const asJSON = (content) => JSON.parse(asText(content));

  let contentOf; // returns the content of a Body, without marking it as used
  let fill; // sets the content of a Body, and optionally its headers

  // What a request and a response have in common. Headers and the stream are made when a script asks for them.
  class Body {
    static {
      contentOf = (body) => body.#content;
      fill = (body, content, headers) => {
        body.#content = content;
        if (headers) body.#headers = headers;
      };
    }
    #content = null; // text, bytes that nobody changes, or a promise for them
    #headers; // Headers, or the host's lines
    #stream;
    bodyUsed = false;
    constructor(body, headers) {
      if (headers) this.#headers = new Headers(headers);
      if (body === undefined) return;
      const [content, type] = convert(body);
      this.#content = content;
      if (type && !this.headers.has("Content-Type")) this.headers.set("Content-Type", type);
    }
    get headers() {
      if (!(this.#headers instanceof Headers)) this.#headers = parseHeaders(this.#headers ?? "");
      return this.#headers;
    }
    get body() {
      if (this.#content === null || !globalThis.ReadableStream) return null;
      const pull = async (controller) => {
        const bytes = await this.bytes();
        if (bytes.length) controller.enqueue(bytes);
        controller.close();
      };
      return (this.#stream ??= new ReadableStream({ pull }, { highWaterMark: 0 }));
    }
    async #read(as) {
      if (this.bodyUsed) throw new TypeError("Body is unusable: Body has already been read");
      const content = this.#content ?? "";
      this.bodyUsed = this.#content !== null;
      return as(content instanceof Promise ? await content : content);
    }
    text() {
      return this.#read(asText);
    }
    bytes() {
      return this.#read(asBytes);
    }
    arrayBuffer() {
      return this.#read(host.bytes);
    }
    json() {
      return this.#read(asJSON);
    }
    async blob() {
      return new Blob([await this.bytes()], { type: this.headers.get("Content-Type") || "" });
    }
    async formData() {
      return FormData.decode(await this.bytes(), this.headers.get("Content-Type") || "");
    }
  }

  class Request extends Body {
    constructor(input, init) {
      const from = input instanceof Request ? input : undefined;
      super(init?.body, init?.headers ?? from?.headers);
      if (from && contentOf(this) === null) fill(this, contentOf(from));
      this.url = from ? from.url : String(input);
      this.method = normal(init?.method ?? from?.method);
      this.signal = init?.signal ?? from?.signal ?? new AbortController().signal;
      this.redirect = "follow";
    }
    clone() {
      return new Request(this);
    }
  }

  const methods = ["GET", "POST", "PUT", "DELETE", "HEAD", "OPTIONS"];
  function normal(method) {
    const name = `${method ?? "GET"}`;
    if (methods.includes(name)) return name;
    if (!host.isToken(name)) throw new TypeError(`${JSON.stringify(name)} is not a valid HTTP method`);
    return methods.includes(name.toUpperCase()) ? name.toUpperCase() : name;
  }

  class Response extends Body {
    constructor(body, init) {
      super(body, init?.headers);
      this.status = init?.status ?? 200;
      this.statusText = init?.statusText ?? "";
      this.url = "";
    }
    get ok() {
      return this.status >= 200 && this.status < 300;
    }
    get type() {
      return this.status ? "default" : "error";
    }
    get redirected() {
      return false; // the host does not tell
    }
    clone() {
      const copy = new Response(undefined, this);
      fill(copy, contentOf(this));
      copy.url = this.url;
      return copy;
    }
    // Throws an error unless the status is below 400. With a Retry-After header, 429 and 503 become a
    // retryAfter.
    check() {
      if (this.status < 400) return this;
      // The host converts this header to whole seconds.
      const seconds = this.status === 429 || this.status === 503 ? this.headers.get("Retry-After") : null;
      throw shared.refused(this.status, seconds);
    }
    static json(value, init = {}) {
      const headers = new Headers(init.headers);
      if (!headers.has("Content-Type")) headers.set("Content-Type", "application/json");
      return new Response(JSON.stringify(value), { ...init, headers });
    }
    static error() {
      return new Response(null, { status: 0 });
    }
    static redirect(url, status = 302) {
      return new Response(null, { status, headers: { Location: url } });
    }
  }

  // Reads the latest response. The host keeps only that one.
  function readResponse(status, url) {
    const response = new Response();
    fill(response, host.httpBody(), host.httpHeader(""));
    response.status = status;
    response.url = url;
    return response;
  }

  // ---- The loop

  const mostRequests = 16; // that a run can have at the same time
  const queued = []; // exchanges that start when the script next waits, as in Node
  const open = new Map(); // exchanges by the host's id
  let timers = [];
  let timerId = 0;
  const turns = new Map(); // functions of sockets that have bytes to send, with the time since when
  let used = false; // the lists above may not be empty

  // Most calls need neither a Request nor Headers. Making them would take longer than all the rest.
  function fetch(input, init) {
    const promise = host.pending();
    try {
      const request = typeof input !== "string" && input instanceof Request ? new Request(input, init) : undefined;
      const options = request ?? init;
      const signal = options?.signal;
      if (signal?.aborted) throw signal.reason;
      const url = request ? request.url : `${input}`;
      const doing = normal(options?.method) + " " + url;
      if (!host.isLine(doing)) throw new shared.HostError(doing, -5);
      const { 0: body, 1: type } = request ? [contentOf(request), ""] : convert(init?.body);
      const exchange = { url, doing, head: doing + headerLines(options?.headers, type), body, promise };
      if (signal) listen(exchange, signal);
      used = true;
      if (body instanceof Promise) queueWhenRead(exchange, signal);
      else queued.push(exchange);
    } catch (e) {
      host.reject(promise, e);
    }
    return promise;
  }

  // The listener holds the request and its response in memory, so it is removed when the exchange ends.
  function listen(exchange, signal) {
    const abort = () => cancel(exchange, signal.reason);
    signal.addEventListener("abort", abort);
    exchange.unlisten = () => {
      signal.removeEventListener("abort", abort);
      exchange.unlisten = undefined; // a cycle would have to wait for the garbage collector
    };
  }

  async function queueWhenRead(exchange, signal) {
    try {
      exchange.body = await exchange.body;
      if (!signal?.aborted) queued.push(exchange);
    } catch (e) {
      cancel(exchange, e);
    }
  }

  // Returns headers as the host reads them. type is the default for Content-Type.
  function headerLines(headers, type) {
    let lines = "";
    if (headers) {
      eachHeader(headers, (name, value) => {
        const key = headerName(name);
        if (key === "content-type") type = "";
        lines += "\n" + key + ": " + headerValue(value);
      });
    }
    return type ? lines + "\ncontent-type: " + headerValue(type) : lines;
  }

  function cancel(exchange, reason) {
    exchange.unlisten?.();
    if (queued.includes(exchange)) queued.splice(queued.indexOf(exchange), 1);
    if (open.delete(exchange.id)) host.httpCancel(exchange.id);
    host.reject(exchange.promise, reason);
  }

  // Passes on the host's answer to a request: a status, or an error.
  function settle(exchange, answer) {
    exchange.unlisten?.();
    try {
      host.fulfill(exchange.promise, readResponse(check(exchange.doing, answer), exchange.url));
    } catch (e) {
      host.reject(exchange.promise, e);
    }
  }

  // Starts as many requests as possible. Returns false if the host has refused one.
  function startQueued() {
    while (queued.length && open.size < mostRequests) {
      const exchange = queued.shift();
      exchange.id = host.httpStart(exchange.head, exchange.body ?? "");
      if (exchange.id < 0) {
        settle(exchange, exchange.id);
        return false;
      }
      open.set(exchange.id, exchange);
    }
    return true;
  }

  const nextTimer = () => timers.reduce((a, b) => (a && a.at <= b.at ? a : b), undefined);

  // Waits up to ms for a response, and passes it on. Returns false if there is none.
  function respond(ms) {
    const id = host.wait(ms, Int32Array.from(open.keys()));
    if (!id) return false;
    settle(open.get(id), host.httpWait(id));
    open.delete(id);
    return true;
  }

  // Calls the first function in turns.
  function takeTurn() {
    const call = turns.keys().next().value;
    turns.delete(call);
    call();
  }

  // Lets a socket send, unless a response or a timer came first. A timer that became due while another socket blocked the
  // script does not come first: it would be a time-out for something that was never tried.
  function send() {
    if (open.size && respond(0)) return;
    if (timers.length && nextTimer().at < Math.min(turns.values().next().value, Date.now())) return wait();
    try {
      takeTurn();
    } catch (e) {
      shared.failed(e);
    }
  }

  // Waits for the next response or timer, and passes it on.
  function wait() {
    const next = nextTimer();
    if (respond(next ? Math.max(0, next.at - Date.now()) : -1)) return;
    // The clock goes back when a durable handler's sleep is ended early. Timers for the same moment stay due.
    const { at } = next;
    for (const other of timers) if (other !== next && other.at === at) other.at = Math.min(at, Date.now());
    if (next.repeats) next.refresh();
    else clear(next.id);
    try {
      next.call();
    } catch (e) {
      shared.failed(e);
    }
  }

  // A timer has Node's methods, and can be used as a number like those of browsers.
  class Timer {
    id = ++timerId;
    awaited = true; // if it is left at the end, that is probably a mistake
    constructor(repeats, call, ms, args) {
      this.repeats = repeats;
      this.call = () => call(...args);
      this.after = Math.max(repeats ? 1 : 0, Number(ms) || 0);
      this.refresh();
    }
    refresh() {
      if (this.at === undefined || !timers.includes(this)) timers.push(this);
      this.at = Date.now() + this.after;
      used = true;
      return this;
    }
    ref() {
      this.awaited = true;
      return this;
    }
    unref() {
      this.awaited = false;
      return this;
    }
    hasRef() {
      return this.awaited;
    }
    [Symbol.toPrimitive]() {
      return this.id;
    }
  }

  const clear = (timer) => {
    const id = Number(timer);
    timers = timers.filter((t) => t.id !== id);
  };

  shared.loop = {
    reset() {
      if (!used) return;
      used = false;
      timers = [];
      queued.length = 0;
      open.clear();
      turns.clear();
    },
    // Calls a function when the script next waits, so that a socket sends all writes until then together.
    askTurn(call) {
      used = true;
      if (!turns.has(call)) turns.set(call, timers.length ? Date.now() : -Infinity);
    },
    dropTurn: (call) => turns.delete(call),
    sending: () => turns.size > 0,
    // Like tick, for the top level of the script. A driver connects there with sockets and with timers that do not wait.
    tickAtStart(waits) {
      if (turns.size) {
        takeTurn();
        return true;
      }
      const timer = waits && timers.find((t) => t.after <= 1 && !t.repeats);
      if (!timer) return false;
      clear(timer.id);
      timer.call();
      return true;
    },
    // Lets the script continue with a timer or response. Returns false if there is none to wait for.
    tick() {
      if (turns.size) {
        if (startQueued()) send();
        return true;
      }
      if (timers.length || open.size || queued.length > 1) {
        if (startQueued()) wait();
        return true;
      }
      const only = queued.pop(); // the host needs less for a request that it can wait for at once
      if (only) settle(only, host.httpSend(only.head, only.body ?? ""));
      return only !== undefined;
    },
    // Reports what the handler has not waited for. The host does that for open requests.
    end() {
      if (queued.length) host.log(4, `requests that were not sent, because nothing awaited them: ${queued.length}`);
      if (turns.size) host.log(4, `connections whose last statements were not sent, because nothing awaited them: ${turns.size}`);
      const left = timers.length && timers.filter((t) => t.awaited).length;
      if (left) host.log(-4, `timers that ended with the message, because nothing awaited them: ${left}`);
    },
  };

  install({
    fetch,
    Headers,
    Request,
    Response,
    setTimeout: (call, ms, ...args) => new Timer(false, call, ms, args),
    setInterval: (call, ms, ...args) => new Timer(true, call, ms, args),
    setImmediate: (call, ...args) => new Timer(false, call, 0, args),
    clearTimeout: clear,
    clearInterval: clear,
    clearImmediate: clear,
  });
});

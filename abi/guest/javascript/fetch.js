// HTTP for handlers: fetch with its classes.
(function (host, shared) {
  "use strict";

  const { view, join, install, check, data, withoutMark, loop } = shared;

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

  // ---- Exchanges

  const mostRequests = 16; // that a run can have at the same time
  const queued = []; // exchanges that start when the script next waits, as in Node
  const open = new Map(); // exchanges by the host's id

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
    if (open.delete(exchange.id)) {
      loop.unwatch(exchange.id);
      host.httpCancel(exchange.id);
    }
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
      loop.watch(exchange.id, respond);
    }
    return true;
  }

  function respond(id) {
    const exchange = open.get(id);
    open.delete(id);
    settle(exchange, host.httpWait(id));
  }

  loop.serve({
    queued,
    startQueued,
    // The host needs less for a request that it can wait for at once.
    sendOnly() {
      const only = queued.pop();
      settle(only, host.httpSend(only.head, only.body ?? ""));
    },
    reset() {
      queued.length = 0;
      open.clear();
    },
  });

  install({ fetch, Headers, Request, Response });
});

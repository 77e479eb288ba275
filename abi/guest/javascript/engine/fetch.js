// HTTP for handlers: fetch with its classes.
(function (host, shared) {
  "use strict";

  const { install, data, withoutMark, exchanges, Chunks } = shared;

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

  // Returns a body as text, as a copy of its bytes or as Chunks, and its type. A promise has to be awaited first.
  function convert(body) {
    if (body === undefined || body === null) return [null, ""];
    if (typeof body === "string") return [body, "text/plain;charset=UTF-8"];
    if (ArrayBuffer.isView(body) || body instanceof ArrayBuffer) return [host.bytes(body), ""];
    const kind = body[Symbol.toStringTag]; // instanceof would load each of these classes
    if (kind === "URLSearchParams") return [String(body), "application/x-www-form-urlencoded;charset=UTF-8"];
    if (kind === "FormData") return convert(encodeForm(body));
    if (kind === "Blob" || kind === "File") return [body.arrayBuffer(), body.type];
    if (!body[Symbol.asyncIterator]) return [data(body), "application/json"];
    if (body.locked || body._disturbed || body.readableEnded) throw unusable(); // it would look like an empty one
    return [new Chunks(body), ""];
  }

  // Packages have classes of the same name.
  function encodeForm(form) {
    if (form.encoded) return form.encoded();
    throw new TypeError("fetch needs the global FormData, not that of a package");
  }

  const unusable = () => new TypeError("Body is unusable: Body has already been read");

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

  let contentOf; // returns the content of a Body for a request. Only a stream is used up by that.
  let copyOf; // returns it for a clone
  let fill; // sets the content of a Body, and optionally its headers

  // What a request and a response have in common. Headers and the stream are made when a script asks for them.
  class Body {
    static {
      contentOf = (body) => (body.#content instanceof Chunks ? body.#use() : body.#content);
      copyOf = (body) => {
        if (!(body.#content instanceof Chunks)) return body.#content;
        if (body.bodyUsed) throw unusable();
        const [own, copy] = body.#content.tee();
        body.#content = own;
        return copy;
      };
      fill = (body, content, headers) => {
        body.#content = content;
        if (headers) body.#headers = headers;
      };
    }
    #content = null; // text, bytes that nobody changes, a promise for them, or Chunks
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
      if (this.#content === null) return null;
      let chunks;
      const source = () => (chunks ??= Chunks.of(this.#use()));
      const pull = async (controller) => {
        const bytes = await source().read();
        if (bytes) controller.enqueue(bytes);
        else controller.close();
      };
      const cancel = () => (chunks || !this.bodyUsed ? source().close() : undefined);
      return (this.#stream ??= new ReadableStream({ pull, cancel }, { highWaterMark: 0 }));
    }
    #use() {
      if (this.bodyUsed) throw unusable();
      this.bodyUsed = this.#content !== null;
      return this.#content ?? "";
    }
    async #read(as) {
      const content = this.#use();
      if (content instanceof Chunks) return as(await content.all());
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
      if (from && init?.body == null) fill(this, contentOf(from));
      this.url = from ? from.url : String(input);
      this.method = normal(init?.method ?? from?.method);
      this.signal = init?.signal ?? from?.signal ?? new AbortController().signal;
      this.redirect = redirectMode(init?.redirect ?? from?.redirect);
    }
    clone() {
      const { method, headers, signal, redirect } = this;
      const copy = new Request(this.url, { method, headers, signal, redirect });
      fill(copy, copyOf(this));
      return copy;
    }
  }

  function redirectMode(mode) {
    if (mode == null || mode === "follow" || mode === "manual" || mode === "error") return mode ?? "follow";
    throw new TypeError(`redirect must be "follow", "manual" or "error", not ${JSON.stringify(mode)}`);
  }

  const methods = ["GET", "POST", "PUT", "DELETE", "HEAD", "OPTIONS"];
  function normal(method) {
    const name = `${method ?? "GET"}`;
    if (methods.includes(name)) return name;
    if (!host.isToken(name)) throw new TypeError(`${JSON.stringify(name)} is not a valid HTTP method`);
    return methods.includes(name.toUpperCase()) ? name.toUpperCase() : name;
  }

  let describe; // gives a Response the host's lines

  class Response extends Body {
    static {
      describe = (response, lines) => (response.#lines = lines);
    }
    #lines = "";
    #statusText;
    #url;
    constructor(body, init) {
      super(body, init?.headers);
      this.status = init?.status ?? 200;
      this.#statusText = init?.statusText;
    }
    #line(name) {
      return `\n${host.text(this.#lines)}`.split(`\n${name}: `)[1]?.split("\n", 1)[0];
    }
    get statusText() {
      return (this.#statusText ??= this.#line(":reason") ?? "");
    }
    set statusText(text) {
      this.#statusText = text;
    }
    get url() {
      return (this.#url ??= this.#line(":location") ?? this.#line(":url") ?? "");
    }
    set url(url) {
      this.#url = url;
    }
    get ok() {
      return this.status >= 200 && this.status < 300;
    }
    get type() {
      return this.status ? "default" : "error";
    }
    get redirected() {
      return this.#line(":location") !== undefined;
    }
    clone() {
      const copy = new Response(undefined, this);
      fill(copy, copyOf(this));
      copy.#lines = this.#lines;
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
  function readResponse(status, exchange) {
    const lines = host.httpHeader("");
    let content = exchanges.body(exchange);
    if (exchange.redirect === "error" && [301, 302, 303, 307, 308].includes(status)) {
      if (content instanceof Chunks) content.close();
      throw new TypeError(`${shared.withoutSecrets(exchange.doing)}: the server redirects, and the option redirect is "error"`);
    }
    if (content.byteLength === 0 && (bodiless.includes(status) || exchange.doing.startsWith("HEAD "))) content = null;
    const response = new Response();
    fill(response, content, lines);
    describe(response, lines);
    response.status = status;
    if (status >= 400) watchStatus(response, exchange);
    return response;
  }

  // A status is unseen if nothing reads it, and the handler has not waited for the response.
  function watchStatus(response, { doing, promise }) {
    const { status } = response;
    const late = Boolean(shared.loop.ending);
    if (!late && host.handled(promise)) return;
    let read = false;
    const settle = (value) => {
      read = true;
      return Object.defineProperty(response, "status", { value, writable: true }).status;
    };
    Object.defineProperty(response, "status", { get: () => settle(status), set: settle });
    shared.finish.refused(doing, status, () => !read && (late || !host.handled(promise)));
  }
  const bodiless = [204, 205, 304];

  // Most calls need neither a Request nor Headers. Making them would take longer than all the rest.
  function fetch(input, init) {
    const promise = host.pending();
    try {
      const request = typeof input !== "string" && input instanceof Request ? new Request(input, init) : undefined;
      const options = request ?? init;
      const signal = options?.signal;
      if (signal?.aborted) throw signal.reason;
      let url = request ? request.url : `${input}`;
      if (!host.isLine(url)) url = url.trim();
      const doing = normal(options?.method) + " " + url;
      if (!host.isLine(doing)) throw new shared.HostError(shared.withoutSecrets(doing), -5);
      if (init?.integrity) throw new TypeError("fetch does not check integrity; use crypto.subtle.digest");
      const redirect = redirectMode(options?.redirect);
      const { 0: body, 1: type } = request ? [contentOf(request), ""] : convert(init?.body);
      const how = redirect === "follow" ? "\n:options: web stream" : "\n:options: web stream manual";
      const head = doing + headerLines(options?.headers, type) + how;
      exchanges.send({ doing, web: true, head, body, signal, promise, redirect, read: readResponse });
    } catch (e) {
      host.reject(promise, e);
    }
    return promise;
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

  install({ fetch, Headers, Request, Response });
});

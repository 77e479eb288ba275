// Node's HTTP client on top of fetch. A request is sent when its body is complete.
const { Readable, Writable } = require("node:stream");
const { Buffer } = require("node:buffer");

class IncomingMessage extends Readable {
  constructor(response, body) {
    super({ read: () => {} });
    Object.assign(this, {
      statusCode: response.status,
      statusMessage: response.statusText,
      httpVersion: "1.1",
      complete: true,
      url: "",
      headers: {},
      rawHeaders: [],
      trailers: {},
      rawTrailers: [],
      socket: {},
      req: undefined,
    });
    for (const [name, value] of response.headers) {
      this.headers[name] = value;
      this.rawHeaders.push(name, value);
    }
    const cookies = response.headers.getSetCookie();
    if (cookies.length) this.headers["set-cookie"] = cookies;
    if (body.length) this.push(body);
    this.push(null);
  }
  setTimeout() {
    return this;
  }
}

class ClientRequest extends Writable {
  #body = [];
  #headers = new Map(); // name and value by the name in lower case
  #abort = new AbortController();

  constructor(url, options) {
    super({
      autoDestroy: false, // the response is still to come
      write: (chunk, encoding, done) => {
        this.#body.push(Buffer.from(chunk, encoding));
        done();
      },
      final: (done) => {
        this.#send();
        done();
      },
      destroy: (error, done) => {
        this.#abort.abort();
        done(error);
      },
    });
    this.method = (options.method || "GET").toUpperCase();
    this.url = url;
    this.path = url.pathname + url.search;
    this.host = url.hostname;
    this.protocol = url.protocol;
    for (const [name, value] of Object.entries(options.headers || {})) this.setHeader(name, value);
    if (options.auth) this.setHeader("Authorization", `Basic ${Buffer.from(options.auth).toString("base64")}`);
    if (options.timeout) this.setTimeout(options.timeout);
    options.signal?.addEventListener("abort", () => this.destroy(options.signal.reason));
  }

  async #send() {
    this.removeHeader("Accept-Encoding"); // the host then decompresses; zlib here lacks Brotli
    const headers = [...this.#headers.values()].flatMap(([name, value]) =>
      [].concat(value).map((v) => [name, String(v)]),
    );
    const body = this.#body.length ? Buffer.concat(this.#body) : undefined;
    try {
      const request = { method: this.method, headers, body, signal: this.#abort.signal };
      const response = await fetch(this.url.href, request);
      const message = new IncomingMessage(response, Buffer.from(await response.arrayBuffer()));
      message.req = this;
      clearTimeout(this.timer);
      if (!this.emit("response", message)) message.resume();
      this.emit("close");
    } catch (e) {
      clearTimeout(this.timer);
      if (!this.destroyed) this.destroy(e);
    }
  }

  setHeader(name, value) {
    this.#headers.set(name.toLowerCase(), [name, value]);
    return this;
  }
  getHeader(name) {
    return this.#headers.get(name.toLowerCase())?.[1];
  }
  hasHeader(name) {
    return this.#headers.has(name.toLowerCase());
  }
  removeHeader(name) {
    this.#headers.delete(name.toLowerCase());
  }
  getHeaders() {
    return Object.fromEntries([...this.#headers].map(([name, [, value]]) => [name, value]));
  }
  getHeaderNames() {
    return [...this.#headers.keys()];
  }
  flushHeaders() {}
  setNoDelay() {}
  setSocketKeepAlive() {}
  setTimeout(ms, call) {
    if (call) this.once("timeout", call);
    clearTimeout(this.timer);
    if (ms > 0) this.timer = setTimeout(() => this.emit("timeout"), ms);
    return this;
  }
  abort() {
    this.destroy();
  }
}

function address(options, protocol) {
  const host = options.hostname || options.host || "localhost";
  const port = options.port ? `:${options.port}` : "";
  return new URL(`${options.protocol || protocol}//${host.replace(/:\d+$/, "")}${port}${options.path || "/"}`);
}

// As in Node, options replace parts of the URL, but its hostname wins over the option host.
function withOptions(url, options) {
  const { protocol, hostname, port, username, password } = url;
  const merged = address({ hostname, port, path: url.pathname + url.search, ...given(options) }, protocol);
  return Object.assign(merged, { username, password });
}

const given = (options) => Object.fromEntries(Object.entries(options).filter(([, value]) => value != null));

// Returns the module http or https.
function client(protocol) {
  function request(url, options, done) {
    if (typeof url !== "string" && !(url instanceof URL))
      [url, options, done] = [address(url, protocol), url, options];
    if (typeof options === "function") [options, done] = [{}, options];
    options ||= {};
    const made = new ClientRequest(withOptions(new URL(url), options), options);
    if (done) made.once("response", done);
    return made;
  }
  class Agent {
    constructor(options = {}) {
      this.options = options;
      this.protocol = protocol;
    }
    destroy() {}
  }
  const createServer = () => {
    throw new Error("a handler cannot be a server");
  };
  return {
    request,
    Agent,
    globalAgent: new Agent(),
    IncomingMessage,
    ClientRequest,
    ServerResponse: class {}, // for instanceof
    createServer,
    get: (...args) => request(...args).end(),
    METHODS: ["DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT"],
    STATUS_CODES: {
      200: "OK",
      201: "Created",
      202: "Accepted",
      204: "No Content",
      206: "Partial Content",
      301: "Moved Permanently",
      302: "Found",
      303: "See Other",
      304: "Not Modified",
      307: "Temporary Redirect",
      308: "Permanent Redirect",
      400: "Bad Request",
      401: "Unauthorized",
      403: "Forbidden",
      404: "Not Found",
      405: "Method Not Allowed",
      408: "Request Timeout",
      409: "Conflict",
      410: "Gone",
      413: "Payload Too Large",
      415: "Unsupported Media Type",
      422: "Unprocessable Entity",
      429: "Too Many Requests",
      500: "Internal Server Error",
      501: "Not Implemented",
      502: "Bad Gateway",
      503: "Service Unavailable",
      504: "Gateway Timeout",
    },
  };
}

module.exports = { ...client("http:"), client };

// Node's HTTP client. As in Node, it neither follows redirects nor decodes. The host makes the connections.
const { EventEmitter } = require("node:events");
const { Readable, Writable } = require("node:stream");
const { Buffer } = require("node:buffer");
const { nextTick } = require("node:process");
const checks = require("../agent-check.cjs");

const { host, shared } = guesthand[Symbol.for("guesthand.runtime")];

const coded = (code, text, Kind = Error) => Object.assign(new Kind(text), { code });

// Libraries decide by these codes whether to try again.
function asNodes(error) {
  const code = error.systemCode ?? { [-4]: "ECONNRESET", [-6]: "ETIMEDOUT" }[error.code];
  return code ? Object.assign(error, { code }) : error;
}

function validateHeaderName(name) {
  if (typeof name !== "string" || !host.isToken(name))
    throw coded("ERR_INVALID_HTTP_TOKEN", `${JSON.stringify(name)} is not a valid HTTP token`, TypeError);
}

function validateHeaderValue(name, value) {
  if (value === undefined) throw coded("ERR_HTTP_INVALID_HEADER_VALUE", `the header ${name} is undefined`, TypeError);
  if (!host.isLine(`${value}`)) throw coded("ERR_INVALID_CHAR", `invalid character in the header ${name}`, TypeError);
}

// Stands for the host's connection. Libraries wait for it, set their timeouts on it, and destroy it to cancel.
class Socket extends EventEmitter {
  connecting = false;
  destroyed = false;
  readable = true;
  writable = true;
  #request;
  #timer;
  #rests = false;
  constructor(request) {
    super();
    this.#request = request;
    if (request.protocol === "https:") this.encrypted = this.authorized = true;
  }
  setTimeout(ms, call) {
    if (call) this.once("timeout", call);
    clearTimeout(this.#timer);
    this.timeout = ms;
    this.#timer = ms > 0 && !this.#rests ? shared.loop.setLimit(() => this.emit("timeout"), ms) : undefined;
    return this;
  }
  moved() {
    this.#timer?.refresh();
  }
  // Follows the last byte.
  rest() {
    this.#rests = true;
    this.setTimeout(0);
  }
  destroy(error) {
    this.#request.destroy(error);
    return this;
  }
}
for (const name of ["setKeepAlive", "setNoDelay", "ref", "unref"]) {
  Socket.prototype[name] = function () {
    return this;
  };
}

class IncomingMessage extends Readable {
  httpVersion = "1.1";
  httpVersionMajor = 1;
  httpVersionMinor = 1;
  complete = false;
  aborted = false;
  url = "";
  headers = {};
  headersDistinct = Object.create(null);
  rawHeaders = [];
  trailers = {};
  rawTrailers = [];
  #body;

  static to(req, { status, lines, body }) {
    const message = new IncomingMessage();
    Object.assign(message, { req, socket: req.socket, connection: req.socket, statusCode: status });
    for (const line of lines.split("\n")) {
      const colon = line.indexOf(": ");
      const [name, value] = [line.slice(0, colon), line.slice(colon + 2)];
      if (name === ":reason") message.statusMessage = value;
      else if (host.isToken(name)) message.#addHeader(name, value);
    }
    if (body instanceof shared.Chunks) {
      message.#body = body;
    } else {
      if (body.byteLength) message.#take(new Uint8Array(body));
      message.#take();
    }
    return message;
  }
  #addHeader(name, value) {
    const key = name.toLowerCase();
    const all = (this.headersDistinct[key] ??= []);
    all.push(value);
    this.rawHeaders.push(name, value);
    this.headers[key] = key === "set-cookie" ? all : single.includes(key) ? all[0] : all.join(", ");
  }
  #take(bytes) {
    this.complete = !bytes;
    if (bytes) this.socket.moved();
    else this.socket.rest();
    this.push(bytes ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) : null);
  }
  _read() {
    this.#body
      ?.read()
      .then((bytes) => this.#take(bytes))
      .catch((e) => this.destroy(asNodes(e)));
  }
  _destroy(error, done) {
    this.aborted = !this.complete;
    if (this.aborted) this.emit("aborted");
    this.req?.destroy();
    done(error);
  }
  setTimeout(ms, call) {
    if (call) this.on("timeout", call);
    this.socket.setTimeout(ms);
    return this;
  }
}

// Of these headers, Node keeps only the first value.
const single = ["content-length", "content-type", "etag", "last-modified", "location", "retry-after", "server"];

// Options whose loss would go unnoticed.
const forTheHost = ["cert", "pfx", "socketPath", "proxy"];

class ClientRequest extends Writable {
  headersSent = false;
  aborted = false;
  reusedSocket = false;
  res = null;
  #headers = new Map(); // name and value by the name in lower case
  #abort = new AbortController();
  #origin;
  #checked; // the options, if the caller has checks that may refuse an address
  #written; // the chunk that waits for the host, and its callback; no chunk at the end
  #wake; // of #chunks, while it waits for one
  #unwanted = false; // the server has answered before the body's end

  constructor(options) {
    super({ autoDestroy: false }); // the response is still to come
    const { agent, signal, headers } = options;
    const all = { ...options, ...agent?.options, proxy: agent?.proxy };
    const lost = forTheHost.find((name) => all[name]);
    if (lost) throw new Error(`node:http cannot use ${lost}: the host connects as the handler's http table says`);
    this.agent = agent;
    if (all.lookup || checks.hasOwn(agent)) this.#checked = all;
    this.method = (options.method || "GET").toUpperCase();
    this.protocol = options.protocol;
    this.host = options.hostname || options.host?.replace(/^([^:]*|\[.*\]):\d+$/, "$1") || "localhost";
    this.path = options.path || "/";
    this.#origin = origin(this.protocol, this.host, options.port || options.defaultPort);
    validateHeaderName(this.method);
    if (!host.isLine(this.#origin + this.path))
      throw coded("ERR_UNESCAPED_CHARACTERS", "the request's path has a line break", TypeError);
    if (this.path[0] !== "/") throw new Error('a path must begin with "/"; for a proxy, set http.proxy in the host');
    if (Array.isArray(headers)) {
      const flat = Array.isArray(headers[0]) ? headers.flat() : headers;
      for (let i = 0; i < flat.length; i += 2) this.appendHeader(flat[i], flat[i + 1]);
    } else for (const [name, value] of Object.entries(headers || {})) this.setHeader(name, value);
    if (options.auth && !this.hasHeader("Authorization"))
      this.setHeader("Authorization", `Basic ${Buffer.from(options.auth).toString("base64")}`);

    this.socket = this.connection = new Socket(this).setTimeout(options.timeout ?? agent?.options?.timeout);
    this.socket.on("timeout", () => [this, this.res].forEach((side) => side?.emit("timeout")));
    if (signal) this.#obey(signal);
    nextTick(() => {
      if (!this.destroyed) this.emit("socket", this.socket);
      if (!this.destroyed && this.hasHeader("Expect")) this.emit("continue");
    });
  }

  get url() {
    return new URL(this.#origin + this.path);
  }

  #obey(signal) {
    const error = () => Object.assign(coded("ABORT_ERR", "The operation was aborted"), { name: "AbortError" });
    const abort = () => this.destroy(Object.assign(error(), { cause: signal.reason }));
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    this.once("close", () => signal.removeEventListener("abort", abort));
  }

  _write(chunk, encoding, done) {
    if (this.#unwanted) return done();
    this.#written = { chunk, done };
    this.#wake?.();
    if (!this.headersSent) this.#send().catch((e) => this.destroy(asNodes(e)));
  }
  _final(done) {
    this._write(undefined, "", done);
  }
  _destroy(error, done) {
    this.socket.rest();
    this.socket.destroyed = true;
    if (!this.res?.complete) {
      this.#abort.abort();
      this.#wake?.();
      this.res?.destroy(this.res.listenerCount("error") ? coded("ECONNRESET", "aborted") : undefined);
    }
    done(error ?? (this.res || this.aborted ? null : coded("ECONNRESET", "socket hang up")));
  }

  // As for a server, a body is complete when it has its stated length.
  async *#chunks() {
    try {
      for (let left = Number(this.getHeader("Content-Length")) || Infinity; left > 0; this.#release()) {
        if (!this.#written && !this.destroyed) await new Promise((wake) => (this.#wake = wake));
        if (this.destroyed) throw this.#abort.signal.reason;
        const { chunk } = this.#written;
        if (!chunk) return;
        left -= chunk.length;
        yield chunk;
        this.socket.moved();
      }
    } finally {
      this.#unwanted = true;
      this.#release();
    }
  }
  #release() {
    const written = this.#written;
    this.#written = undefined;
    written?.done();
  }

  async #send() {
    this.headersSent = true;
    if (this.#checked) {
      const port = this.#checked.port || (this.protocol === "https:" ? 443 : 80);
      await checks.check(this.agent, { ...this.#checked, host: this.host.replace(/^\[|\]$/g, ""), port, path: null });
      if (this.destroyed) return;
    }
    const doing = `${this.method} ${this.#origin}${this.path}`;
    const lines = [...this.#headers].flatMap(([key, [, value]]) => valuesOf(key, value).map((v) => `${key}: ${v}`));
    const promise = host.pending();
    shared.exchanges.send({
      doing,
      head: [doing, ...lines, ":options: raw manual stream"].join("\n"),
      body: new shared.Chunks(this.#chunks()),
      signal: this.#abort.signal,
      promise,
      read: (status, of) => ({ status, lines: host.text(host.httpHeader("")), body: shared.exchanges.body(of) }),
    });
    this.res = IncomingMessage.to(this, await promise);
    this.socket.moved();
    if (this.emit("response", this.res)) return;
    this.res.resume();
    if (this.res.statusCode >= 400) shared.finish.refused(doing, this.res.statusCode);
  }

  setHeader(name, value) {
    if (this.headersSent) throw coded("ERR_HTTP_HEADERS_SENT", `cannot set ${name} after the headers are sent`);
    validateHeaderName(name);
    validateHeaderValue(name, value);
    this.#headers.set(name.toLowerCase(), [name, value]);
    return this;
  }
  appendHeader(name, value) {
    return this.setHeader(name, this.hasHeader(name) ? [].concat(this.getHeader(name), value) : value);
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
  getRawHeaderNames() {
    return [...this.#headers.values()].map(([name]) => name);
  }
  flushHeaders() {}
  setNoDelay() {}
  setSocketKeepAlive() {}
  setTimeout(ms, call) {
    if (call) this.once("timeout", call);
    this.socket.setTimeout(ms);
    return this;
  }
  abort() {
    if (!this.aborted) nextTick(() => this.emit("abort"));
    this.aborted = true;
    this.destroy(this.headersSent && !this.res ? coded("ECONNRESET", "socket hang up") : undefined);
  }
}

// Returns a header's value for each of its lines.
function valuesOf(key, value) {
  if (key === "accept-encoding") return [`${value}`.replace(/, *(br|zstd)\b[^,]*/g, "")]; // zlib here lacks them
  return key === "cookie" ? [[].concat(value).join("; ")] : [].concat(value);
}

function origin(protocol, name, port) {
  if (/[/?#@\\ ]/.test(`${name}${port}`)) throw coded("ENOTFOUND", `${JSON.stringify(name)} is not a host name`);
  const usual = !port || Number(port) === (protocol === "https:" ? 443 : 80);
  return `${protocol}//${name.includes(":") && name[0] !== "[" ? `[${name}]` : name}${usual ? "" : `:${port}`}`;
}

function optionsOf(url) {
  const { protocol, hostname, port, pathname, search, username, password } = url;
  const auth = username || password ? decodeURIComponent(`${username}:${password}`) : undefined;
  return { protocol, hostname, port, path: pathname + search, auth };
}

const given = (options) => Object.fromEntries(Object.entries(options ?? {}).filter(([, value]) => value != null));

// An agent only holds options. It is a function, because old packages inherit from it with Agent.call(this).
function agentClass(protocol, Parent) {
  function Agent(options) {
    EventEmitter.call(this);
    Object.assign(this, { options: { ...options }, protocol, sockets: {}, freeSockets: {}, requests: {} });
    this.defaultPort = protocol === "https:" ? 443 : 80;
    this.keepAlive = options?.keepAlive ?? false;
    this.maxSockets = options?.maxSockets ?? Infinity;
  }
  Object.setPrototypeOf(Agent.prototype, Parent.prototype);
  Agent.prototype.destroy = () => {};
  Agent.prototype.createConnection = checks.createConnection;
  return Agent;
}
const PlainAgent = agentClass("http:", EventEmitter);

class Server extends EventEmitter {
  constructor() {
    throw new Error("a handler cannot be a server");
  }
}

// Returns the module http or https.
function client(protocol) {
  function request(url, options, done) {
    if (typeof options === "function") [options, done] = [{}, options];
    if (typeof url === "string") url = new URL(url);
    const first = url[Symbol.toStringTag] === "URL" ? optionsOf(url) : url;
    const made = new ClientRequest({ protocol, ...given(first), ...given(options) });
    if (done) made.once("response", done);
    return made;
  }
  const Agent = protocol === "http:" ? PlainAgent : agentClass(protocol, PlainAgent);
  return {
    request,
    Agent,
    globalAgent: new Agent(),
    IncomingMessage,
    ClientRequest,
    Server,
    ServerResponse: class {}, // for instanceof
    createServer: () => new Server(),
    validateHeaderName,
    validateHeaderValue,
    get: (...args) => request(...args).end(),
    METHODS: `ACL BIND CHECKOUT CONNECT COPY DELETE GET HEAD LINK LOCK M-SEARCH MERGE MKACTIVITY MKCALENDAR MKCOL MOVE
      NOTIFY OPTIONS PATCH POST PROPFIND PROPPATCH PURGE PUT QUERY REBIND REPORT SEARCH SOURCE SUBSCRIBE TRACE UNBIND
      UNLINK UNLOCK UNSUBSCRIBE`.split(/\s+/),
    STATUS_CODES: {
      100: "Continue",
      101: "Switching Protocols",
      102: "Processing",
      103: "Early Hints",
      200: "OK",
      201: "Created",
      202: "Accepted",
      203: "Non-Authoritative Information",
      204: "No Content",
      205: "Reset Content",
      206: "Partial Content",
      207: "Multi-Status",
      208: "Already Reported",
      226: "IM Used",
      300: "Multiple Choices",
      301: "Moved Permanently",
      302: "Found",
      303: "See Other",
      304: "Not Modified",
      305: "Use Proxy",
      307: "Temporary Redirect",
      308: "Permanent Redirect",
      400: "Bad Request",
      401: "Unauthorized",
      402: "Payment Required",
      403: "Forbidden",
      404: "Not Found",
      405: "Method Not Allowed",
      406: "Not Acceptable",
      407: "Proxy Authentication Required",
      408: "Request Timeout",
      409: "Conflict",
      410: "Gone",
      411: "Length Required",
      412: "Precondition Failed",
      413: "Payload Too Large",
      414: "URI Too Long",
      415: "Unsupported Media Type",
      416: "Range Not Satisfiable",
      417: "Expectation Failed",
      418: "I'm a Teapot",
      421: "Misdirected Request",
      422: "Unprocessable Entity",
      423: "Locked",
      424: "Failed Dependency",
      425: "Too Early",
      426: "Upgrade Required",
      428: "Precondition Required",
      429: "Too Many Requests",
      431: "Request Header Fields Too Large",
      451: "Unavailable For Legal Reasons",
      500: "Internal Server Error",
      501: "Not Implemented",
      502: "Bad Gateway",
      503: "Service Unavailable",
      504: "Gateway Timeout",
      505: "HTTP Version Not Supported",
      506: "Variant Also Negotiates",
      507: "Insufficient Storage",
      508: "Loop Detected",
      509: "Bandwidth Limit Exceeded",
      510: "Not Extended",
      511: "Network Authentication Required",
    },
  };
}

module.exports = { ...client("http:"), ...require("../server.cjs"), client };

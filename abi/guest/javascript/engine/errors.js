// The errors of handlers, and what the other files of the runtime need to call the host.
(function (host, shared) {
  "use strict";

  const words = { 1: "retry", 10: "retry-after", 11: "delay", 12: "permanent", 13: "reject", 14: "pause" };
  const answers = { "-1": "absent", "-2": "not granted", "-3": "too large", "-4": "not available", "-5": "malformed", "-6": "timed out" };
  const longest = 2 ** 44; // the longest delay; with it, the outcome number is still an exact integer

  // An error that tells the host what to do with the message.
  class Outcome extends Error {
    constructor(code, reason, ms, options) {
      const wrapped = reason instanceof Error;
      super(wrapped || reason == null ? "" : String(reason), wrapped ? { cause: reason } : options);
      this.code = code;
      this.delay = Math.min(longest, Math.ceil(Math.max(0, Number(ms) || 0)));
    }
  }

  // An error of a host call.
  class HostError extends Error {
    constructor(doing, code) {
      const answer = answers[code] || `host error ${code}`;
      super(`${doing}: ${answer}`);
      this.code = code;
      this.answer = answer;
    }
    static [Symbol.hasInstance](value) {
      return super[Symbol.hasInstance](fetchErrors.has(value) ? value.cause : value);
    }
  }

  // The Fetch standard wants a TypeError, and Node has its code in the cause. Handlers also test for a HostError and its code.
  const fetchErrors = new WeakSet();
  function fetchError(text, cause, nodeCode) {
    const error = Object.assign(new TypeError(text, { cause }), cause);
    cause.code = nodeCode;
    fetchErrors.add(error);
    return error;
  }

  // Returns a method and a URL for an error's text. The URL's user, path and query may be secret.
  function withoutSecrets(doing) {
    const [, start, server, rest] = /^(\S* (?:\w+:[/\\]+)?)(?:[^/?#]*@)?([^/\\?#]*)([^]*)/.exec(doing) ?? ["", "a request", "", ""];
    return start + server + (rest === "" || rest === "/" ? rest : "/...");
  }

  // A status of 400 or more. The place in the script would not help, so the error text leaves it out.
  class ResponseError extends Error {
    constructor(status) {
      super(`the server answered ${status}`);
      this.status = status;
    }
  }

  for (const c of [Outcome, HostError, ResponseError]) {
    Object.defineProperty(c.prototype, "name", { value: c.name, configurable: true, writable: true });
  }

  const check = (doing, code) => {
    if (code < 0) throw new HostError(doing, code);
    return code;
  };

  // Returns the error and its causes, outermost first. It stops after 32, because causes can form a
  // circle.
  function chain(e) {
    const all = [];
    for (; e != null && all.length < 32; e = e instanceof Error ? e.cause : undefined) all.push(e);
    return all;
  }

  const plain = [Outcome, HostError, ResponseError]; // errors that do not need their name or place

  const lacking = /^'(Worker|WebSocket|XMLHttpRequest|DOMParser|document|window)' is not defined$/;

  // Returns the text of a thrown value that is not an Error, such as { code: 404, message: "no such user" }.
  function thrown(value) {
    const hasText = typeof value.toString === "function" && value.toString !== Object.prototype.toString;
    if (hasText && !Array.isArray(value)) return String(value);
    if (typeof value.message === "string" && value.message) return value.message;
    try {
      return JSON.stringify(value);
    } catch (e) { // it contains itself
      return `an object with ${Object.keys(value).join(", ")}`;
    }
  }

  // Returns the texts of the first errors in an AggregateError, or in the report of a validator, whose own message only counts them.
  function listed(e) {
    if (!(e instanceof Error) || !Array.isArray(e.errors)) return [];
    return e.errors.slice(0, 10).filter((inner) => inner != null)
      .map((inner) => (typeof inner.instancePath === "string" ? `${inner.instancePath} ${thrown(inner)}`.trim() : thrown(inner)));
  }

  // Returns the error text: the messages of the error and its causes.
  function said(e) {
    const all = chain(e);
    const texts = all.map((e) => {
      if (!(e instanceof Error)) return thrown(e);
      if (fetchErrors.has(e) && ["fetch failed", "terminated", e.cause?.message].includes(e.message)) return ""; // the cause says more
      if (e instanceof ReferenceError && e.message === "'WebAssembly' is not defined") {
        return `${e.name}: ${e.message}, because the build found no module that can run, or the host is too old (see docs/languages/webassembly-in-scripts.md)`;
      }
      if (e instanceof ReferenceError && lacking.test(e.message)) {
        return `${e.name}: ${e.message}, because handlers do not have it (see docs/languages/packages.md)`;
      }
      if (plain.some((c) => e instanceof c) || e.name === "Error") return e.message;
      return e.message ? `${e.name}: ${e.message}` : e.name;
    });
    const last = all[all.length - 1];
    if (last instanceof Outcome && !last.message) texts[texts.length - 1] = words[last.code];
    const told = texts.filter((t) => t !== "");
    const details = []; // lists show only the first line, so that gets to the cause
    for (let i = 0; i < told.length - 1; i++) {
      const [first, ...rest] = told[i].split("\n");
      told[i] = first;
      details.push(...rest);
    }
    const text = [told.join(": "), ...details].join("\n") || "Error";
    return [text, ...all.flatMap(listed).filter((line) => !text.includes(line))].join("\n");
  }

  // Returns the place where an error was created, like "fail (handler.js:12)", or "". If that is in a package, it is
  // the place where the author's code called the package.
  function place(e) {
    const first = chain(e).pop();
    if (!(first instanceof Error) || plain.some((c) => first instanceof c)) return "";
    const frames = String(first.stack).split("\n").map((line) => /^ *at (.*:\d+\)?)$/.exec(line)?.[1])
      .filter((at) => at && !at.includes("guesthand:"));
    const classes = []; // the stack begins in the constructors of the error's classes
    for (let c = first.constructor; c?.prototype instanceof Error; c = Object.getPrototypeOf(c)) classes.push(c.name);
    while (frames.length > 1 && classes.includes(frames[0].split(" ")[0])) frames.shift();
    const own = frames.find((at) => !at.includes("node_modules/")) || frames[0] || "";
    return own.replace(/^\w+_default /, "default "); // the name that a bundle gives to a default export
  }

  function describe(e) {
    const at = place(e);
    return at ? `${said(e)} at ${at}` : said(e);
  }

  // Converts a value for the host's calls. Bytes and text stay as they are, and other values become JSON.
  function data(value) {
    if (typeof value === "string" || value instanceof ArrayBuffer || ArrayBuffer.isView(value)) return value;
    return value === undefined ? "" : JSON.stringify(value);
  }

  // Some producers write a byte order mark, which JSON.parse refuses.
  const withoutMark = (text) => (text.charCodeAt(0) === 0xfeff ? text.slice(1) : text);
  const parseJSON = (text) => JSON.parse(withoutMark(text));

  // Joins a first line and `Name: value` lines. It refuses line breaks, because they could add other
  // headers.
  function head(doing, first, lines) {
    for (const [name, value] of [[first, ""], ...lines]) {
      if (!host.isLine(name + value) || (name !== first && name.includes(":"))) throw new HostError(doing, -5);
    }
    return [first, ...lines.map(([name, value]) => `${name}: ${value}`)].join("\n");
  }

  // Returns the error for a response with a status of 400 or more. seconds is its Retry-After, or null.
  function refused(status, seconds) {
    const failure = new ResponseError(status);
    return seconds ? new Outcome(10, failure, Number(seconds) * 1000) : failure;
  }

  Object.assign(shared, {
    Outcome, HostError, ResponseError, chain, said, describe, check, data, withoutMark, parseJSON, head, refused,
    fetchError, withoutSecrets,
  });
})

// The SDK for handlers in JavaScript: the global object `guesthand`. It is part of the runtime that
// `guesthand build handler.js` adds to a script. guesthand.d.ts has its types, for editors.
//
// A handler is the default export of a module. Its return value is the result of the run. Text and bytes are used as
// they are, and other values become JSON. If the handler throws an error, the error decides what happens next:
//
//     export default async function (message) {
//       const order = message.json();                       // not JSON: permanent
//       if (!order.items) throw guesthand.permanent("no items");
//       try {
//         return await charge(order);
//       } catch (e) {
//         throw new Error("charge", { cause: e });          // keeps the outcome of e
//       }
//     }
//
// The host retries an ordinary error with the backoff of its retry policy. For another outcome, throw permanent,
// reject, retryAfter, delay or pause. If an error and its causes have several outcomes, the outermost one counts. The
// error text consists of the messages of the error and its causes. For an ordinary error it also has the place in the
// script.
//
// fetch works as in browsers, and its responses have one more method, check(). The host sends up to 16
// requests at the same time.
//
// fetch, send, kv and sql throw a HostError "not granted" unless the host's configuration allows them for this
// handler. Times are in milliseconds.
//
// Like the other files of the runtime, this one is evaluated to a function. It gets the runtime's host calls, and an
// object in which the files share functions. It returns the functions that runtime.c calls.
(function (host, shared) {
  "use strict";

  const { Outcome, HostError, ResponseError, chain, said, describe, check, data, parseJSON, head, loop, finish, view } = shared;
  const { worker } = shared; // undefined in other kinds of instance

  const text = (buffer) => (buffer === undefined ? undefined : host.text(buffer));
  const attribute = (name) => text(host.attribute(String(name)));
  const number = (name) => Number(attribute(name) || 0);
  const date = (name) => (number(name) ? new Date(number(name)) : null);

  let payload; // of the current message, once the script has asked for its bytes

  // The current message. Its getters read the values from the host.
  class Message {
    get bytes() {
      return (payload ??= new Uint8Array(host.payload()));
    }
    get text() { return host.text(host.payload()); }
    json() {
      try {
        return parseJSON(this.text);
      } catch (e) {
        throw new Outcome(12, `decode the payload: ${e.message}`);
      }
    }
    write(value) { check("write the result", host.resultWrite(data(value))); }

    get id() { return attribute("id"); }
    get job() { return attribute("job"); }
    get queue() { return attribute("queue"); }
    get subject() { return attribute("subject") ?? ""; }
    get attempt() { return number("attempt"); }
    get failures() { return number("failures"); }
    get delays() { return number("delays"); }
    get stalls() { return number("stalls"); }
    get interruptions() { return number("interruptions"); }
    get maxAttempts() { return number("max_attempts"); }
    get enqueuedAt() { return date("enqueued_at"); }
    get deadline() { return date("deadline"); }
    get traceparent() { return attribute("traceparent"); }
    get cohort() { return attribute("header.Guesthand-Cohort"); }
    get endedCohort() { return parseJSON(attribute("header.Guesthand-Cohort-End") ?? "null") ?? undefined; }
    get headers() { return (attribute("headers") || "").split("\n").filter((name) => name !== ""); }
    header(name) { return attribute(`header.${name}`); }

    get state() { return host.text(host.stateRead()); }
    set state(value) { check("write the state", host.stateWrite(data(value))); }
    get stateBytes() { return new Uint8Array(host.stateRead()); }
  }

  // After the handler has returned, using its message is an error, because the host would answer for the
  // next message.
  const over = () => { throw new Error("message used after its handler returned"); };
  const spent = new Proxy({}, { get: over, set: over, has: over });

  function headOf(doing, message, settings = []) {
    const lines = settings.concat(Object.entries(message.headers || {}));
    if (message.cohort) lines.push(["Guesthand-Cohort", message.cohort]);
    if (message.key) lines.push(["Key", message.key]);
    if (message.priority) lines.push(["Guesthand-Priority", message.priority]);
    if (message.delay > 0) lines.push(["Delay", `${Math.ceil(message.delay)}ms`]);
    return head(doing, `${message.queue} ${message.job}`, lines);
  }

  function send(message) {
    if (message?.queue === undefined) throw new TypeError("send takes one object that names a queue: send({ queue, job, payload })");
    const doing = `send to ${message.queue}`;
    worker?.tellSide();
    check(doing, host.messageSend(headOf(doing, message), data(message.payload)));
  }

  // Returns false if the host has no message to send, or sends the messages later.
  function flush() {
    const id = host.callStart("message_flush", "", "", 0);
    if (id === -1) return false;
    const answer = host.callWait(check("send at once", id));
    if (typeof answer === "number") check("send at once", answer);
    return true;
  }

  function sendNow(...messages) {
    try {
      for (const message of messages) send({ ...message, headers: { ...message.headers, "Guesthand-Send": "now" } });
    } finally {
      flush();
    }
  }

  function openCohort(closing, { name = "", timeout = 0, hold = false } = {}) {
    const settings = [["Cohort-Name", name], ["Cohort-Timeout", `${Math.ceil(timeout)}ms`], ["Cohort-Hold", String(Boolean(hold))]];
    return text(call("cohort_open", { target: headOf("cohort_open", closing, settings), body: closing.payload }));
  }

  class Member {
    #item;
    constructor(item) {
      const { number, state, id = "", job = "", error = "" } = item;
      Object.assign(this, { number, state, id, job, error });
      this.#item = item;
    }
    get bytes() {
      const { result = "", result_base64: binary, too_large: tooLarge } = this.#item;
      if (tooLarge) check(`the result of member ${this.number}`, -3);
      return binary ? Uint8Array.from(atob(binary), (c) => c.charCodeAt(0)) : new TextEncoder().encode(result);
    }
    get text() { return this.#item.result ?? text(this.bytes); }
    json() { return parseJSON(this.text || "null"); }
  }

  function* cohortMembers(id, { state = "" } = {}) {
    for (let from = 0; from !== undefined;) {
      const page = parseJSON(text(call("cohort_members", { target: `${id} ${from} ${state}`.trimEnd() })));
      for (const item of page.items) yield new Member(item);
      from = page.next;
    }
  }

  const ttl = (options) => Math.ceil((options && options.ttl) || 0);
  const kv = {
    get(key) {
      const value = host.kvGet(key);
      if (value === -1) return undefined;
      return typeof value === "number" ? check("kv get", value) : new Uint8Array(value);
    },
    getText(key) { return text(kv.get(key)); },
    put(key, value, options) { check("kv put", host.kvPut(key, data(value), ttl(options))); },
    // Returns true if it has stored the value. If several runs try this at the same time, only one of them
    // gets true.
    create(key, value, options) { return check("kv create", host.kvCreate(key, data(value), ttl(options))) === 0; },
    delete(key) {
      const answer = host.kvDelete(key);
      return answer !== -1 && check("kv delete", answer) === 0;
    },
  };

  const ownFrames = (stack) => String(stack).split("\n")
    .filter((line) => line.startsWith("    at ") && !line.includes("(guesthand:")).join("\n");

  // Replaces values that JSON would show as {}, or refuse.
  function loggable(key, value) {
    if (value instanceof Map || value instanceof Set || value instanceof Headers) return [...value];
    if (value instanceof Error) return said(value);
    return typeof value === "bigint" || value instanceof RegExp ? String(value) : value;
  }

  function awaitSignal(name, ms) {
    if (!Number.isFinite(ms)) throw new TypeError("awaitSignal needs a timeout in milliseconds");
    const payload = host.signalAwait(String(name), Math.ceil(ms));
    if (payload === -6) return undefined;
    return typeof payload === "number" ? check(`await ${name}`, payload) : text(payload);
  }

  function progress(fraction, text = "") {
    const rounded = fraction == null ? "" : Math.round(fraction * 1e6) / 1e6; // a sum of parts may be a little over 1
    if (!(rounded >= 0 && rounded <= 1)) throw new RangeError(`progress: the fraction must be from 0 to 1, and is ${fraction}`);
    host.callStart("run_progress", String(rounded), String(text), 0); // only an older host refuses it
  }

  function call(name, options) {
    if (!Number.isFinite(options?.ms ?? 0)) throw new TypeError("ms must be a number of milliseconds");
    const id = check(name, host.callStart(String(name), options?.target ?? "", data(options?.body ?? ""), Math.ceil(options?.ms ?? 0)));
    const answer = host.callWait(id);
    return typeof answer === "number" ? check(name, answer) : new Uint8Array(answer);
  }

  function shown(value) {
    if (typeof value === "string") return value;
    if (value instanceof Error) return `${said(value)}\n${ownFrames(value.stack)}`.trimEnd();
    if (typeof value === "object" && value !== null) {
      try {
        return JSON.stringify(value, loggable);
      } catch (e) { // the value contains itself
      }
    }
    return String(value);
  }
  // The first value can have places for others, such as %s.
  function line(values) {
    if (typeof values[0] !== "string" || !values[0].includes("%")) return values.map(shown).join(" ");
    const rest = values.slice(1);
    const first = values[0].replace(/%[sdifoOjc%]/g, (place) => {
      if (place === "%%") return "%";
      if (!rest.length) return place;
      const value = rest.shift();
      if (place === "%i") return String(parseInt(value));
      if (place === "%j") return JSON.stringify(value, loggable);
      return place === "%c" ? "" : shown(value);
    });
    return [first, ...rest.map(shown)].join(" ");
  }
  const logger = (level) => (...values) => host.log(level, line(values));
  const log = { debug: logger(-4), info: logger(0), warn: logger(4), error: logger(8) };
  const stopwatches = new Map(); // the times of console.time, by label
  const counts = new Map(); // of console.count
  function timeLog(label = "default", ...values) {
    if (stopwatches.has(label)) log.info(`${label}: ${(host.now() - stopwatches.get(label)).toFixed(3)}ms`, ...values);
  }

  shared.install({
    guesthand: Object.freeze({
      retry: (reason, options) => new Outcome(1, reason, 0, options),
      retryAfter: (reason, ms, options) => new Outcome(10, reason, ms, options),
      delay: (reason, ms, options) => new Outcome(11, reason, ms, options),
      permanent: (reason, options) => new Outcome(12, reason, 0, options),
      reject: (reason, options) => new Outcome(13, reason, 0, options),
      pause: (reason, ms, options) => new Outcome(14, reason, ms, options),
      Outcome, HostError, ResponseError, attribute, send, sendNow, openCohort, cohortMembers, awaitSignal, progress, call, ...shared.deprecated,
      sql: shared.sql, SQLError: shared.SQLError,
      // For Node's modules that `guesthand build` adds to a script. It is not for handlers.
      [Symbol.for("guesthand.runtime")]: {
        connectDatabase: shared.connectDatabase, askTurn: loop.askTurn, dropTurn: loop.dropTurn,
        host, shared, Message, file: host.file,
        afterPromise, flush,
        whenIdle(call) { idle = call; },
        startUntil(done, otherwise) { awaited = { done, otherwise }; },
        readText: host.readText, writeText: host.writeText, textSize: host.textSize, toHex: host.toHex, fromHex: host.fromHex,
      },
      config: (name) => attribute(`config.${name}`),
      secret: (name) => attribute(`secret.${name}`),
      section(name) {
        const b = host.attribute(`section.${name}`);
        return b === undefined ? undefined : new Uint8Array(b);
      },
      remaining: () => host.remaining(),
      // Returns a hash, or an HMAC if there is a key.
      digest(hash, value, key) {
        const bytes = (v) => (typeof v === "string" ? v : view(v));
        return new Uint8Array(host.digest(hash, bytes(value), key === undefined ? undefined : bytes(key)));
      },
      kv: Object.freeze(kv),
      log: Object.freeze(log),
    }),
    console: {
      ...log, log: log.info, dir: log.info, trace: (...values) => log.info(new Error(line(values))),
      assert(condition, ...values) { if (!condition) log.error("Assertion failed:", ...values); },
      group: log.info, groupCollapsed: log.info, groupEnd() {}, table: log.info,
      time(label = "default") { stopwatches.set(label, host.now()); },
      count(label = "default") { log.info(`${label}: ${counts.set(label, (counts.get(label) ?? 0) + 1).get(label)}`); },
      countReset(label = "default") { counts.delete(label); },
      timeLog,
      timeEnd(label = "default") {
        timeLog(label);
        stopwatches.delete(label);
      },
    },
  });

  let outcome; // of the run, undefined while it is running
  let message; // of the run
  let pending = false; // true until the handler's promise is settled
  let idle; // what to call when there is nothing left to wait for
  let awaited; // a condition for the end of the start, and the error if it cannot become true
  let uncaught; // the errors of rejected promises that nothing waits for, by promise
  let rejectedAtStart = worker ? undefined : new Map(); // the same during a start, whose errors fail no message
  let excused; // those of these promises that do not fail the run
  let step; // what finish.js wants to do next

  function failed(e) {
    const mark = chain(e).find((e) => e instanceof Outcome);
    if (!(e instanceof Outcome) || e.message || e.cause != null) host.errorWrite(mark ? said(e) : describe(e));
    if (!mark && e instanceof Error) log.debug(e);
    outcome = mark ? mark.code + 256 * mark.delay : 1;
  }
  shared.failed = (e) => {
    if (worker && !message) worker.report(e);
    else if (finish.excuses(e)) ignore(e);
    else failed(e);
  };

  // Makes the error of process.exit one that the script cannot catch, if the process is ending anyway. Earlier, a catch
  // may decide the message's outcome, and a worker needs each finally for its later messages.
  shared.exiting = (error) => {
    if (!(worker ? worker.stops() : loop.ending)) return;
    host.makeFinal(error);
    if (!worker) shared.exited = true;
  };

  function ignore(e) {
    if (e?.code !== "ERR_PROCESS_EXIT_0") log.warn(`a timer has failed after the handler had returned: ${describe(e)}`);
  }

  function succeeded(value) {
    if (outcome) return; // a callback has thrown an error already
    if (typeof value === "object" && value !== null) {
      if (value instanceof Error) throw value;
      if (value instanceof Response) value.check();
      const kind = value[Symbol.toStringTag];
      if (kind === "Generator" || kind === "AsyncGenerator") {
        throw new Outcome(12, "the handler has returned a generator, whose code has not run");
      }
    } else if (typeof value === "function") {
      throw new Outcome(12, "the handler has returned a function, whose code has not run");
    }
    try {
      if (value != null) check("write the result", host.resultWrite(data(value)));
    } catch (e) { // the work is done, and a retry would only do it again
      return failed(new Outcome(12, "the handler has done its work, but its result cannot be used", 0, { cause: e }));
    }
    outcome = 0;
  }

  function fulfilled(value) {
    if (worker && !worker.owns()) return; // a callback has failed its message earlier
    pending = false;
    try {
      succeeded(value);
    } catch (e) {
      failed(e);
    }
  }

  function rejected(e) {
    if (worker && !worker.owns()) return worker.report(e);
    pending = false;
    failed(e);
  }

  // Does what then would do on the handler's promise. A second promise would add a third to the cost of an empty run.
  let onValue = fulfilled;
  let onError = rejected;
  function afterPromise(ifFulfilled, ifRejected) {
    const step = (call) => (settled) => {
      try {
        const value = call(settled);
        if (typeof value?.then === "function") host.when(value, fulfilled, rejected);
        else fulfilled(value);
      } catch (e) {
        rejected(e);
      }
    };
    onValue = step(ifFulfilled);
    onError = ifRejected ? step(ifRejected) : rejected;
  }

  // As in Node, a promise that has failed unnoticed is a failure, unless the script listens for unhandledRejection.
  function failUncaught() {
    for (const [promise, e] of uncaught) {
      uncaught.delete(promise);
      if (excused?.has(promise)) {
        ignore(e);
        continue;
      }
      if (shared.emit?.("unhandledRejection", e, promise)) continue;
      return failed(new Error("a promise that nothing awaited has failed", { cause: e }));
    }
  }

  // Is outcome for a worker, whose other work goes on after the message.
  function outcomeInWorker() {
    for (const [promise, e] of uncaught ?? []) {
      if (!excused?.has(promise)) continue;
      uncaught.delete(promise);
      worker.report(e, "unhandledRejection", promise);
    }
    if (outcome === undefined || (step = worker.next(outcome !== 0))) return undefined;
    if (outcome === 0 && uncaught?.size) failUncaught();
    uncaught?.forEach((e) => log.warn("a promise that nothing awaited has failed:", e));
    uncaught?.clear();
    return outcome;
  }

  // Continues the start of an application that its top level has not awaited.
  function tickUntilReady() {
    const ready = awaited.done();
    const rejected = rejectedAtStart ?? uncaught;
    for (const [promise, e] of rejected ?? []) {
      rejected.delete(promise);
      if (!ready || !shared.emit?.("unhandledRejection", e, promise)) throw e;
    }
    if (loop.tickAtStart(!ready)) return true;
    if (!ready) throw new Error(awaited.otherwise());
    return false;
  }

  return {
    describe,
    startShared: shared.startShared,
    startOwn: shared.startOwn,
    begin(handler) {
      outcome = undefined;
      if (idle) idle = undefined;
      if (message) Object.setPrototypeOf(message, spent);
      if (worker && !worker.begin()) {
        message = undefined;
        outcome = 0;
        return;
      }
      message = new Message();
      payload = undefined;
      try {
        if (!worker) loop.reset();
        shared.renew();
        const value = handler(message);
        pending = typeof value?.then === "function";
        if (pending) host.when(value, onValue, onError);
        else succeeded(value);
      } catch (e) {
        failed(e);
      }
    },
    outcome() {
      if (worker) return outcomeInWorker();
      if (outcome === undefined || !(uncaught || loop.touched() || shared.atExit || finish.failedWrites.length)) return outcome;
      if (outcome === 0 && (step = finish.next())) return undefined;
      if (outcome === 0 && uncaught?.size) {
        failUncaught();
        if (outcome === 0) return void loop.nextTick(() => {}); // a listener may have begun more work
      }
      const failure = outcome === 0 && finish.failure();
      if (failure) failed(failure);
      finish.report(outcome === 0);
      uncaught?.forEach((e) => log.warn("a promise that nothing awaited has failed:", e));
      uncaught?.clear();
      return outcome;
    },
    track(promise, e, handled) {
      if (rejectedAtStart) {
        if (handled) rejectedAtStart.delete(promise);
        else if (rejectedAtStart.size < 100) rejectedAtStart.set(promise, e);
        return;
      }
      uncaught ??= new Map();
      if (handled) uncaught.delete(promise);
      else if (uncaught.size < 100) uncaught.set(promise, e);
      if (!handled && (worker ? !worker.owns() : finish.excuses(e))) (excused ??= new WeakSet()).add(promise);
    },
    unfinished: () => pending || loop.sending() || shared.exited === true,
    tickAtStart(waits) {
      const goesOn = waits || !awaited ? loop.tickAtStart(waits) : tickUntilReady();
      if (!goesOn) rejectedAtStart = undefined;
      return goesOn;
    },
    tick() {
      const next = step;
      if (next) step = undefined;
      const done = worker && idle && !next && !worker.hasWork(); // the loop of a worker is never empty
      if (!done && loop.tick(next)) return;
      const call = idle;
      const errors = [...(uncaught?.values() ?? [])];
      idle = undefined;
      if (call) call(errors);
      else failed(new Error("the handler's promise is never settled", { cause: errors[0] }));
    },
  };
})

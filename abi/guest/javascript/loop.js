// The event loop: timers, and waiting for the host.

/**
 * @typedef {object} Host The runtime's host calls that this file uses.
 * @property {(ms: number, ids: Int32Array) => number} wait
 * @property {(level: number, text: string) => void} log
 * @property {() => unknown} context
 * @property {(context: unknown) => void} setContext
 *
 * @typedef {{loop: unknown, failed(e: unknown): void, install(values: object): void}} Shared
 *
 * @typedef {object} Requests What fetch.js provides.
 * @property {unknown[]} queued The requests that start when the script next waits.
 * @property {() => boolean} startQueued Returns false if it has settled a promise.
 * @property {() => void} sendOnly Sends the only request, and waits for its response.
 * @property {() => void} reset Forgets all requests.
 */
(function (/** @type {Host} */ host, /** @type {Shared} */ shared) {
  "use strict";

  /** @typedef {{timer: Timer, at: number, order: number, index: number}} Alarm */

  const watched = new Map(); // what to call when the host has an answer, by the host's id
  const turns = new Map(); // functions of sockets that have bytes to send, with the time since when
  /** @type {Alarm[]} */
  const timers = []; // a binary heap, the earliest first
  const alarms = new Map(); // the same alarms, by the id of their timer
  /** @type {Function[]} */
  const ticks = []; // of process.nextTick
  /** @type {Function[]} */
  const first = []; // what the top level has left for the first message
  /** @type {Set<number> | undefined} */
  let late; // the ids of requests that were sent after the handler had returned
  let timerId = 0;
  let alarmCount = 0;
  let used = false; // the lists above may not be empty
  let connected = false; // a socket has asked for a turn, in any message or at the top level
  /** @type {Requests} */
  let requests;

  // Returns a function that makes a call later, with the stores of AsyncLocalStorage as they are now.
  function bound(/** @type {Function} */ call, /** @type {unknown} */ self, /** @type {unknown[]} */ args) {
    if (typeof call !== "function") throw new TypeError(`the callback must be a function, not ${typeof call}`);
    const context = host.context();
    return () => {
      const outer = host.context();
      host.setContext(context);
      try {
        call.apply(self, args);
      } finally {
        host.setContext(outer);
      }
    };
  }

  function runTicks() {
    while (ticks.length) for (const call of ticks.splice(0)) call();
  }

  // ---- Timers

  const compare = (/** @type {Alarm} */ a, /** @type {Alarm} */ b) => a.at - b.at || a.order - b.order;

  function put(/** @type {Alarm} */ alarm, /** @type {number} */ index) {
    timers[index] = alarm;
    alarm.index = index;
  }

  // Moves an alarm from index to its place in the heap.
  function sift(/** @type {Alarm} */ alarm, /** @type {number} */ index) {
    for (let up; index > 0 && compare(alarm, timers[(up = (index - 1) >> 1)]) < 0; index = up) put(timers[up], index);
    for (let down; (down = 2 * index + 1) < timers.length; index = down) {
      if (down + 1 < timers.length && compare(timers[down + 1], timers[down]) < 0) down++;
      if (compare(alarm, timers[down]) < 0) break;
      put(timers[down], index);
    }
    put(alarm, index);
  }

  function clear(/** @type {unknown} */ timer) {
    const id = Number(timer);
    const alarm = alarms.get(id);
    if (!alarm) return;
    alarms.delete(id);
    const last = timers.pop();
    if (last && last !== alarm) sift(last, alarm.index);
  }

  // Unlike a timer that has fired, one that the script has cleared cannot be refreshed.
  function cancel(/** @type {unknown} */ timer) {
    (timer instanceof Timer ? timer : alarms.get(Number(timer))?.timer)?.close();
  }

  // A timer has Node's methods, and can be used as a number like those of browsers.
  class Timer {
    id = ++timerId;
    closed = false;
    awaited = true; // if it is left at the end, that is probably a mistake
    /** @param {boolean} repeats @param {Function} call @param {unknown} ms @param {unknown[]} args */
    constructor(repeats, call, ms, args) {
      this.repeats = repeats;
      this.call = bound(call, this, args);
      this.after = Math.max(repeats ? 1 : 0, Number(ms) || 0);
      this.refresh();
    }
    refresh() {
      if (this.closed) return this;
      const alarm = alarms.get(this.id) ?? { timer: this, at: 0, order: ++alarmCount, index: timers.length };
      alarms.set(this.id, alarm);
      alarm.at = Date.now() + this.after;
      sift(alarm, alarm.index);
      used = true;
      return this;
    }
    close() {
      this.closed = true;
      clear(this.id);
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

  // The clock goes back when a durable handler's sleep is ended early. Timers for the same moment stay due.
  function keepDue(/** @type {number} */ at) {
    if (timers[1]?.at !== at && timers[2]?.at !== at) return;
    const now = Date.now();
    if (now < at) for (const alarm of timers) if (alarm.at === at) alarm.at = now;
  }

  // ---- Waiting

  // Waits up to ms for an answer of the host, and passes it on. Returns false if there is none.
  function respond(/** @type {number} */ ms) {
    const id = host.wait(ms, watched.size ? Int32Array.from(watched.keys()) : nothing);
    if (!id) return false;
    const call = watched.get(id);
    watched.delete(id);
    late?.delete(id);
    call();
    return true;
  }
  const nothing = new Int32Array(0);

  // Waits for the next answer or timer, and passes it on.
  function wait() {
    const next = timers[0];
    if (respond(next ? Math.max(0, next.at - Date.now()) : -1)) return;
    keepDue(next.at);
    const { timer } = next;
    if (timer.repeats) timer.refresh();
    else clear(timer.id);
    timer.call();
  }

  // Calls the first function in turns.
  function takeTurn() {
    const call = turns.keys().next().value;
    turns.delete(call);
    call();
  }

  // Lets a socket send, unless an answer or a timer came first. A timer that became due while another socket blocked
  // the script does not come first: it would be a time-out for something that was never tried.
  function send() {
    if (watched.size && respond(0)) return;
    if (timers.length && timers[0].at < Math.min(turns.values().next().value, Date.now())) wait();
    else takeTurn();
  }

  // Reports whether statements may be unsent. postgres.js collects them until setImmediate calls it.
  const hasStatements = () =>
    turns.size > 0 || (connected && timers.some(({ timer }) => timer.awaited && !timer.after));

  function startQueued() {
    if (!late) return requests.startQueued();
    const before = new Set(watched.keys());
    const all = requests.startQueued();
    for (const id of watched.keys()) if (!before.has(id)) late.add(id);
    return all;
  }

  shared.loop = {
    serve(/** @type {Requests} */ given) {
      requests = given;
    },
    // Calls a function once, when the host has the answer for an id.
    watch(/** @type {number} */ id, /** @type {Function} */ call) {
      used = true;
      watched.set(id, bound(call, undefined, [id]));
    },
    unwatch(/** @type {number} */ id) {
      late?.delete(id);
      return watched.delete(id);
    },
    // As in Node, the call comes after the reactions to promises that are under way, or right after a timer's function.
    nextTick(/** @type {Function} */ call, /** @type {unknown[]} */ ...args) {
      used = true;
      ticks.push(bound(call, undefined, args));
    },
    // Calls a function when the first message begins, or sooner if the top level has nothing else to wait for.
    atFirstMessage: (/** @type {Function} */ call) => first.push(call),
    // Calls a function when the script next waits, so that a socket sends all writes until then together.
    askTurn(/** @type {Function} */ call) {
      used = connected = true;
      if (!turns.has(call)) turns.set(call, timers.length ? Date.now() : -Infinity);
    },
    dropTurn: (/** @type {Function} */ call) => turns.delete(call),
    sending: () => turns.size > 0,
    // Forgets what the last message has left.
    reset() {
      if (used || requests.queued.length) {
        used = false;
        late = undefined;
        timers.length = ticks.length = 0;
        alarms.clear();
        watched.clear();
        turns.clear();
        requests.reset();
      }
      while (first.length) first.shift()?.();
    },
    // Like tick, for the top level of the script. A driver connects there with sockets and timers that do not wait.
    tickAtStart(/** @type {boolean} */ waits) {
      if (ticks.length || turns.size) {
        (ticks.length ? runTicks : takeTurn)();
        return true;
      }
      if (!waits) return false;
      for (const { timer } of alarms.values()) {
        if (timer.after > 1 || timer.repeats) continue;
        clear(timer.id);
        timer.call();
        return true;
      }
      const call = first.shift();
      call?.();
      return call !== undefined;
    },
    // Lets the script continue with a timer or an answer. Returns false if there is none to wait for.
    tick() {
      try {
        if (ticks.length) runTicks();
        else if (turns.size || timers.length || watched.size || requests.queued.length > 1) {
          if (startQueued()) (turns.size ? send : wait)();
          runTicks();
        } else if (requests.queued.length) requests.sendOnly();
        else return false;
      } catch (e) {
        shared.failed(e);
      }
      return true;
    },
    // Reports whether the message may have left something. If not, it needs neither owes nor end.
    touched: () => used || requests.queued.length > 0,
    // Reports whether a handler that has returned has left requests or statements, as forEach(async ...) does.
    owes() {
      if (!requests.queued.length && !ticks.length && !late?.size && !hasStatements()) return false;
      used = true;
      late ??= new Set();
      return true;
    },
    // Reports what the handler has not waited for. The host does that for open requests.
    end() {
      if (requests.queued.length) unawaited(4, "requests that were not sent", requests.queued.length);
      if (turns.size) unawaited(4, "connections whose last statements were not sent", turns.size);
      const left = timers.length && timers.filter(({ timer }) => timer.awaited).length;
      if (left) unawaited(-4, "timers that ended with the message", left);
    },
  };

  /** @type {(level: number, what: string, count: number) => void} */
  const unawaited = (level, what, count) => host.log(level, `${what}, because nothing awaited them: ${count}`);

  shared.install({
    /** @type {(call: Function, ms: unknown, ...args: unknown[]) => Timer} */
    setTimeout: (call, ms, ...args) => new Timer(false, call, ms, args),
    /** @type {(call: Function, ms: unknown, ...args: unknown[]) => Timer} */
    setInterval: (call, ms, ...args) => new Timer(true, call, ms, args),
    /** @type {(call: Function, ...args: unknown[]) => Timer} */
    setImmediate: (call, ...args) => new Timer(false, call, 0, args),
    clearTimeout: cancel,
    clearInterval: cancel,
    clearImmediate: cancel,
  });
});

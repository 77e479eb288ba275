// The event loop: timers, and waiting for the host.

/**
 * @typedef {object} Host The runtime's host calls that this file uses.
 * @property {(ms: number, ids: Int32Array) => number} wait
 * @property {(level: number, text: string) => void} log
 * @property {() => unknown} context
 * @property {(context: unknown) => void} setContext
 *
 * @typedef {{loop: any, worker?: any, origin(): object, failed(e: unknown): void, install(values: object): void,
 *   runPreparations(): boolean}} Shared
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

  const watched = new Map(); // what to call when the host has an answer, and its Claim (finish.js), by the host's id
  const turns = new Map(); // functions of sockets that have bytes to send, with the time since when
  /** @type {Alarm[]} */
  const timers = []; // a binary heap, the earliest first
  const alarms = new Map(); // the same alarms, by the id of their timer
  /** @type {Function[]} */
  const ticks = []; // of process.nextTick
  /** @type {Function[]} */
  const first = []; // what the top level has left for the first message
  /** @type {Map<unknown, Timer>} timers that will never fire, one for each origin; the script may still count on them */
  const dropped = new Map();
  const mostDropped = 100;
  /** @type {{repeatsUntil: number} | undefined} from finish.js, once the handler has returned */
  let ending;
  /** @type {Function | undefined} the callback of the timer that runs now */
  let firing;
  let timerId = 0;
  let alarmCount = 0;
  let used = false; // the lists above may not be empty
  let begun = false; // the top level is over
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
        if (shared.worker) shared.worker.guard(() => call.apply(self, args));
        else call.apply(self, args);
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
    awaited = true;
    /** @param {boolean} repeats @param {Function} call @param {unknown} ms @param {unknown[]} args */
    constructor(repeats, call, ms, args, limit = false) {
      this.limit = limit;
      this.callback = call;
      this.beats = repeats || (call === firing && Number(ms) > 0);
      this.repeats = repeats;
      this.call = bound(call, this, args);
      shared.worker?.adopt(this, () => (this.call = bound(call, this, args)));
      this.after = Math.max(repeats ? 1 : 0, Number(ms) || 0);
      // A stack costs more than an immediate, and those of a message are hardly ever dropped.
      this.origin = limit || (begun && this.after === 0) ? undefined : shared.origin();
      this.refresh();
    }
    refresh() {
      if (this.closed) return this;
      if (dropped.get(this.origin) === this) dropped.delete(this.origin);
      const alarm = alarms.get(this.id) ?? { timer: this, at: 0, order: ++alarmCount, index: timers.length };
      alarms.set(this.id, alarm);
      alarm.at = Date.now() + this.after;
      sift(alarm, alarm.index);
      used = true;
      return this;
    }
    close() {
      if (alarms.has(this.id)) shared.worker?.cancels(this);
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

  function drop(/** @type {Timer} */ timer) {
    if (timer.origin && dropped.size < mostDropped) dropped.set(timer.origin, timer);
  }

  function fire(/** @type {Timer} */ timer) {
    const allowed = !ending || !timer.beats || Date.now() <= ending.repeatsUntil;
    if (timer.repeats && allowed) timer.refresh();
    else clear(timer.id);
    if (!allowed) return drop(timer);
    firing = timer.callback;
    try {
      timer.call();
    } finally {
      firing = undefined;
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
    const { call } = watched.get(id);
    watched.delete(id);
    call();
    return true;
  }
  const nothing = new Int32Array(0);

  // Waits for the next answer or timer, and passes it on. It gives up after ms.
  function wait(ms = Infinity) {
    const next = timers[0];
    const due = next ? Math.max(0, next.at - Date.now()) : Infinity;
    const longest = Math.min(due, ms);
    if (respond(longest === Infinity ? -1 : longest) || due > ms) return;
    if (shared.worker?.holds(next)) return;
    keepDue(next.at);
    fire(next.timer);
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
    if (shared.worker?.inTransaction()) return takeTurn(); // a driver must not mix two sides in one batch
    if (watched.size && respond(0)) return;
    if (timers.length && timers[0].at < Math.min(turns.values().next().value, Date.now())) wait();
    else takeTurn();
  }

  function advance(ms = Infinity) {
    if (!requests.startQueued()) return;
    if (turns.size) send();
    else wait(requests.queued.length ? Infinity : ms);
  }

  const hasUnsent = () => turns.size > 0 || requests.queued.length > 0;

  shared.loop = {
    // For finish.js.
    timers, watched, dropped, compare, fire, advance, runTicks, hasUnsent,
    hasTicks: () => ticks.length > 0,
    busy: () => ticks.length > 0 || timers.length > 0 || watched.size > 0 || hasUnsent(),
    get ending() {
      return ending;
    },
    endWith(/** @type {typeof ending} */ given) {
      used = true;
      return (ending = given);
    },

    // For worker.js.
    takeTurn,
    move(/** @type {Alarm} */ alarm, /** @type {number} */ at) {
      alarm.at = at;
      sift(alarm, alarm.index);
    },

    // Like setTimeout, for a time limit of the platform. It holds no work, so the end of a run ignores it.
    setLimit: (/** @type {Function} */ call, /** @type {number} */ ms) => new Timer(false, call, ms, [], true).unref(),
    serve(/** @type {Requests} */ given) {
      requests = given;
    },
    // Calls a function once, when the host has the answer for an id. Without a claim, the run does not end before.
    watch(/** @type {number} */ id, /** @type {Function} */ call, /** @type {unknown} */ claim) {
      used = true;
      watched.set(id, { call: bound(call, undefined, [id]), claim });
    },
    unwatch(/** @type {number} */ id) {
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
      used = true;
      if (!turns.has(call)) turns.set(call, timers.length ? Date.now() : -Infinity);
    },
    dropTurn: (/** @type {Function} */ call) => turns.delete(call),
    sending: () => turns.size > 0,
    // Forgets what the last message has left.
    reset() {
      if (used || requests.queued.length) {
        used = false;
        ending = undefined;
        for (const { timer } of timers) drop(timer);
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
      if (!waits) {
        if (shared.runPreparations()) return true;
        begun = true;
        return false;
      }
      if (shared.worker) {
        const busy = shared.loop.busy();
        if (busy) advance();
        return busy;
      }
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
    // Lets the script continue with a step of finish.js, a timer or an answer. Returns false if there is none to wait for.
    tick(/** @type {Function | undefined} */ step) {
      try {
        if (step) {
          step();
          runTicks();
        } else if (ticks.length) runTicks();
        else if (turns.size || timers.length || watched.size || requests.queued.length > 1) {
          advance();
          runTicks();
        } else if (requests.queued.length) requests.sendOnly();
        else return false;
      } catch (e) {
        shared.failed(e);
      }
      return true;
    },
    // Reports whether the message may have left something. If not, it does not need finish.js.
    touched: () => used || requests.queued.length > 0 || dropped.size > 0,
    // Warns of what a run that fails has not sent.
    reportUnsent() {
      const { queued } = requests;
      if (queued.length) unawaited("requests that were not sent", queued.length);
      if (turns.size) unawaited("connections whose last statements were not sent", turns.size);
    },
  };

  /** @type {(what: string, count: number) => void} */
  const unawaited = (what, count) => host.log(4, `${what}, because nothing awaited them: ${count}`);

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

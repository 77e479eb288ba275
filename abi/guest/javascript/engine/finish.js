// What happens between a handler's return and the end of its run. A worker in Node lives on, and jobs rely on that. So
// the run finishes the work that was begun, and reports what it drops. docs/languages/javascript.md has the rules.

/**
 * @typedef {object} Claim Says whether the end of a run waits for an answer of the host.
 * @property {(unawaited: () => boolean) => number} patience For how many ms; 0 if no work depends on the answer.
 * @property {() => string} describe Names the work.
 * @property {number} [since] When the wait began. Without it, the wait begins again.
 *
 * @typedef {{package: string}} Origin
 * @typedef {{after: number, repeats: boolean, awaited: boolean, limit: boolean, closed: boolean, origin?: Origin}} Timer
 * @typedef {{timer: Timer, at: number, index: number}} Alarm
 */
(function (/** @type {Record<string, Function>} */ host, /** @type {Record<string, any>} */ shared) {
  "use strict";

  const { loop } = shared;
  /** @type {{timers: Alarm[], watched: Map<number, {claim?: Claim}>, dropped: Map<unknown, Timer>}} */
  const { timers, watched, dropped } = loop;

  const timerBudget = 3000; // ms that a run may spend on timers alone
  const longestBatch = 10_000; // ms; exporters send their batches after 1 to 10 s
  const shortestGuard = 100; // ms
  const mostImmediates = 10_000; // in a row; timers that are due at once cost no budget
  const mostWarnings = 10;

  // The timers of these packages ping, reconnect and expire. They hold no work, unless a command waits for them.
  const housekeepers = new Set([
    "@redis/client", "generic-pool", "ioredis", "iovalkey", "lru-cache", "mysql2", "pg", "pg-pool", "postgres",
    "sequelize-pool", "tarn",
  ]);

  /** @param {Timer} timer */
  function keepsHouse({ after, awaited, origin }) {
    const owner = origin?.package ?? "";
    return owner === "nodemailer" ? !awaited : after > 0 && housekeepers.has(owner); // its other timers hold mail back
  }

  /** Sentry's client sends its reports on an interval, and also before the exit. @param {Timer} timer */
  function flushesAtExit({ repeats, awaited, origin }) {
    return repeats && !awaited && shared.atExit && ["@sentry/node", "@sentry/node-core"].includes(origin?.package ?? "");
  }

  /** @type {Map<string, Error>} Why the latest connection to a server has failed, by address. Sockets fill it. */
  const unreachable = new Map();

  /** @type {{text: string, unseen: () => boolean}[]} Writes that have failed, and whether the handler has missed that. */
  const failedWrites = [];
  const mostFailedWrites = 100;

  /** @param {string} text @param {() => boolean} [unseen] */
  function writeFailed(text, unseen = () => true) {
    if (shared.worker) return; // its messages do not wait for such work
    if (failedWrites.length === mostFailedWrites) failedWrites.splice(Math.max(0, failedWrites.findIndex((w) => !w.unseen())), 1);
    failedWrites.push({ text, unseen });
  }

  /** @type {boolean | undefined} valid until the script continues */
  let anyUnawaited;
  const unawaited = () => (anyUnawaited ??= Boolean(host.unawaited()));

  /**
   * Searches the heap of timers from an index on.
   * @param {(timer: Timer) => boolean} suits @param {number} latest @returns {Alarm | undefined}
   */
  function earliest(suits, latest, index = 0) {
    const alarm = timers[index];
    if (!alarm || (alarm.at > latest && alarm.timer.after > 0)) return undefined;
    if (suits(alarm.timer)) return alarm;
    const left = earliest(suits, latest, 2 * index + 1);
    const right = earliest(suits, left?.at ?? latest, 2 * index + 2);
    return !left || (right && loop.compare(right, left) < 0) ? right : left;
  }

  // Returns for how many ms to wait for the host.
  function patience() {
    let longest = 0;
    for (const { claim } of watched.values()) {
      const ms = claim ? claim.patience(unawaited) : Infinity;
      if (!claim || ms === Infinity) return Infinity;
      if (ms === 0) continue;
      const now = Date.now();
      claim.since ??= now;
      longest = Math.max(longest, Math.min(claim.since + ms - now, host.remaining() - shortestGuard));
    }
    return longest;
  }

  /** The end of one run. */
  class Ending {
    /** @type {Timer | undefined} It has just fired, and may be a time limit that nobody has cleared. */
    guard;
    #budget = Math.min(timerBudget, host.remaining() / 2);
    repeatsUntil = Date.now() + this.#budget; // a heartbeat whose requests overlap would keep the run alive
    #immediates = 0;
    #events = ["beforeExit", "exit"];
    /** @type {Alarm[]} to flush, the earliest last */
    #batches = [];
    #flushed = new Set(); // their places in the script, so that a timer that sets itself again is flushed once

    /** @returns {Function | undefined} what to do next */
    next() {
      if (loop.hasTicks()) return loop.runTicks;
      const ms = loop.hasUnsent() ? 0 : patience();
      if (ms > 0 || loop.hasUnsent()) return () => this.#wait(ms);
      if (this.#batches.length) return () => this.#flush();
      const short = this.#shortTimer();
      if (short) return () => this.#runAhead(short);
      host.runAhead(-Infinity);
      this.guard = undefined;
      this.#batches = timers.filter(({ timer }) => this.#isBatch(timer)).sort((a, b) => loop.compare(b, a));
      if (this.#batches.length) return () => this.#flush();
      const event = shared.atExit && this.#events.shift();
      return event && (() => shared.atExit(event));
    }

    /** @param {number} ms */
    #wait(ms) {
      this.guard = undefined;
      this.#immediates = 0;
      loop.advance(ms);
    }

    #shortTimer() {
      if (this.#immediates === mostImmediates) return undefined;
      const latest = Date.now() + this.#budget;
      return earliest((timer) => {
        if (timer.after === 0) return true;
        if (timer.repeats || !timer.awaited) return false;
        return !keepsHouse(timer) || unawaited();
      }, latest);
    }

    /** @param {Alarm} alarm */
    #runAhead({ timer, at }) {
      const gap = timer.after && Math.max(0, Math.ceil(at - Date.now()));
      this.#budget -= gap;
      if (gap === 0) this.#immediates++;
      host.runAhead(gap);
      this.#fire(timer);
    }

    /** Exporters unref their timers, and do not mind if a batch leaves early. @param {Timer} timer */
    #isBatch(timer) {
      if (timer.awaited || timer.repeats || timer.limit || timer.after > longestBatch) return false;
      return !this.#flushed.has(String(timer.origin)) && !keepsHouse(timer);
    }

    #flush() {
      const alarm = /** @type {Alarm} */ (this.#batches.pop());
      this.#flushed.add(String(alarm.timer.origin));
      host.runAhead(0);
      if (timers[alarm.index] === alarm) this.#fire(alarm.timer); // else it has fired or was cleared meanwhile
    }

    /** @param {Timer} timer */
    #fire(timer) {
      this.guard = timer.after >= shortestGuard && !keepsHouse(timer) ? timer : undefined;
      loop.fire(timer);
    }
  }

  /** @param {Timer} timer */
  function describe({ repeats, after, origin }) {
    return `${repeats ? "an interval" : "a timer"} of ${Math.round(after)} ms${origin ? `, begun at ${origin}` : ""}`;
  }

  shared.finish = {
    unreachable, keepsHouse, writeFailed, failedWrites,
    /**
     * Notes that a server has answered a request with the status of an error.
     * @param {string} doing the method and the URL @param {number} status @param {() => boolean} [unseen]
     */
    refused(doing, status, unseen) {
      const [method] = doing.split(" ");
      if (["GET", "HEAD", "OPTIONS"].includes(method)) return;
      writeFailed(`a ${method} that nothing awaited has failed: the server answered ${status}`, unseen);
    },
    /** Returns what a run has to do next whose handler has succeeded, or nothing if it may end. */
    next() {
      anyUnawaited = undefined;
      if (!loop.ending && !loop.busy() && !shared.atExit) return undefined;
      return (loop.ending ?? loop.endWith(new Ending())).next();
    },
    /** Reports whether an error that was thrown just now says nothing about the work. @param {unknown} e */
    excuses(e) {
      if (!loop.ending) return false;
      if (Object(e).code === "ERR_PROCESS_EXIT_0") return true;
      const bug = (e instanceof TypeError && !(e instanceof shared.HostError)) || e instanceof ReferenceError || e instanceof SyntaxError;
      return loop.ending.guard !== undefined && !host.noticed() && !bug;
    },
    /** Returns an error if a write has failed unseen, or a client still holds commands for a server that it cannot reach. */
    failure() {
      const write = failedWrites.find(({ unseen }) => unseen());
      if (write) return new Error(write.text);
      if (!unreachable.size || !timers.some(({ timer }) => keepsHouse(timer)) || !unawaited()) return undefined;
      const [[address, cause]] = unreachable;
      return new Error(`commands for ${address} that nothing awaited were not carried out`, { cause });
    },
    /** Warns of all that ends with the run. @param {boolean} succeeded */
    report(succeeded) {
      if (loop.ending) host.runAhead(-Infinity);
      if (failedWrites.length) failedWrites.length = 0;
      if (!loop.busy() && !dropped.size) return;
      anyUnawaited = undefined;
      loop.reportUnsent();
      const texts = new Set();
      for (const [id, { claim }] of watched) {
        if (!claim?.patience(unawaited)) continue;
        texts.add(claim.describe());
        if (succeeded) host.httpCancel(id); // or the host would go on waiting
      }
      for (const timer of [...timers.map((alarm) => alarm.timer), ...dropped.values()]) {
        if (succeeded && flushesAtExit(timer)) continue;
        if (!timer.closed && !timer.limit && !keepsHouse(timer)) texts.add(describe(timer));
      }
      for (const text of [...texts].slice(0, mostWarnings)) host.log(4, `unfinished work was dropped: ${text}`);
    },
  };
});

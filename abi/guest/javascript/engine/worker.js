// With instances = "worker", timers, sockets and promises outlast a message. ABI.md describes the phases. In other
// instances this file does nothing.

/**
 * @typedef {{after: number, awaited: boolean, repeats: boolean, beats: boolean, callback: Function, owner?: object,
 *   origin?: {package: string}}} Timer
 * @typedef {{rolledBack?: boolean}} Owner Stands for a message.
 * @typedef {{timer: Timer, at: number, index: number}} Alarm
 */
(function (/** @type {Record<string, Function>} */ host, /** @type {Record<string, any>} */ shared) {
  "use strict";

  if (!(host.attribute("worker") instanceof ArrayBuffer)) return;

  const { loop, finish } = shared;
  /** @type {{timers: Alarm[]}} */
  const { timers } = loop;

  const bell = 3; // the descriptor that becomes readable when the host wants the instance back
  const mostHold = 1000; // ms that timers wait for the end of one message's transaction
  const mostStraggling = 2000; // ms that a failed transaction waits for work that may be its own
  const mostSteps = 10_000; // after a handler's return, or before the bell
  const mostStopping = 19_750; // ms for the hooks of a stop; the host allows 20 s
  const mostReplying = 2000; // ms that hooks wait for a connection, whose reply may be for background work

  const key = Symbol("message"); // in the context, which follows await, then and timers
  /** @type {Owner | undefined} the current one */
  let message;
  let phase = "start";
  let ahead = 0; // how far the host has moved the clock of timers, in ms
  let steps = 0;

  // These are about the current message's transaction.
  let used = false;
  let holdEnds = 0;
  let stragglersEnd = 0;
  let branchesEnd = 0;
  /** @type {Set<Alarm>} */
  const held = new Set();
  /** @type {Set<string>} the code of the timers of background work that the message has cleared */
  const postponed = new Set();

  // These are about the current idle phase.
  let began = 0;
  let rung = false;

  // These are about the stop.
  const stopEvents = ["SIGTERM", "beforeExit", "exit"]; // those that are still to come
  /** @type {{promises: number, repliesEnd: number} | undefined} owns the work of the latest event's listeners */
  let hooks;
  let hooksEnd = 0;

  const owner = () => (host.context() || undefined)?.get(key);
  const owns = () => message !== undefined && owner() === message;
  const contextOf = (/** @type {object | undefined} */ whose) => new Map(host.context() || []).set(key, whose);

  /** Unlike in Node, an error in the background does not end the process. @param {unknown} e */
  function report(e, event = "uncaughtException", /** @type {unknown} */ detail = event) {
    if (String(Object(e).code).startsWith("ERR_PROCESS_EXIT_") && ahead > 0) {
      hooks = undefined; // as in Node, nothing waits for the rest of their work
      return;
    }
    host.log(8, `work in the background failed: ${shared.describe(e)}`);
    try {
      shared.emit?.(event, e, detail);
    } catch (second) {
      host.log(8, `a listener for ${event} failed: ${shared.describe(second)}`);
    }
  }

  /** Only the message's own errors fail it. @param {() => void} call */
  function guard(call) {
    try {
      call();
    } catch (e) {
      if (phase === "start" || owns()) throw e;
      report(e);
    }
  }

  /** @param {(timer: Timer) => boolean} suits */
  const ownTimer = (suits) => timers.find(({ timer }) => timer.owner === message && !timer.repeats && suits(timer));

  function hasWork(within = Infinity) {
    if (loop.hasTicks() || loop.hasUnsent()) return true;
    if (ownTimer((timer) => timer.awaited && timer.after <= within && !finish.keepsHouse(timer))) return true;
    return [...loop.watched.values()].some(({ claim }) => !claim || claim.patience(() => true) > 0);
  }

  const codeOf = (/** @type {Timer} */ { callback }) => `${callback.name} ${callback}`;
  /** Reports whether a timer only resolves a promise. */
  const wakes = (/** @type {Timer} */ { callback }) => !callback.name && String(callback).includes("[native code]");

  /** Reports whether a branch of the handler awaits a request, or a sleep that ends in time. */
  function hasBranch() {
    // A timer with other code may flush a buffer, which must not be rolled back.
    const sleeps = (/** @type {Timer} */ timer) => timer.awaited && wakes(timer);
    if (timers.some(({ timer, at }) => timer.owner === message && at < branchesEnd && sleeps(timer))) return true;
    return loop.hasUnsent() || [...loop.watched.values()].some(({ claim }) => claim?.exchange?.owner === message);
  }

  /** Tells the host whether the next call is for the message or for background work. @param {Owner} [whose] */
  function tellSideOf(whose) {
    if (message) callStart("run_side", whose === message ? "message" : "background", "", 0);
  }

  const { callStart } = host;
  const sided = /^(kv_|cohort_|message_send|run_refused|tcp_connect)/;
  host.callStart = (/** @type {string} */ name, /** @type {unknown[]} */ ...rest) => {
    if (sided.test(name)) tellSideOf(owner());
    return callStart(name, ...rest);
  };
  for (const name of ["kvGet", "kvPut", "kvCreate", "kvDelete"]) {
    const call = host[name];
    host[name] = (/** @type {unknown[]} */ ...args) => {
      tellSideOf(owner());
      return call(...args);
    };
  }

  function beginIdle() {
    began = Date.now();
    rung = false;
    for (const alarm of held) if (timers[alarm.index] === alarm) loop.move(alarm, began);
    held.clear();
    const jump = Number(host.text(host.attribute("worker.ahead"))) - ahead;
    ahead += jump;
    if (jump) for (const alarm of timers) alarm.at -= jump;
    loop.watch(bell, () => (rung = true));
  }

  /** Returns the next step that needs no wait, or nothing. */
  function ready(/** @type {Alarm | undefined} */ due) {
    if (++steps > mostSteps) return undefined;
    if (loop.hasTicks()) return loop.runTicks;
    if (loop.sending()) return loop.takeTurn;
    return due && (() => loop.fire(due.timer));
  }

  /** Reports whether the hooks have a request, or a timer that would keep Node alive and is not a package's heartbeat. */
  function hooksAreBusy() {
    /** @param {Alarm} alarm */
    const holdsWork = ({ timer, at }) => timer.owner === hooks && timer.awaited && at < hooksEnd &&
      !finish.keepsHouse(timer) && !(timer.beats && timer.origin?.package);
    return timers.some(holdsWork) ||
      [...loop.watched.values()].some(({ claim }) => claim?.exchange?.owner === hooks && claim.patience(() => true) > 0);
  }

  /** Returns until when to wait for the hooks. */
  function hooksDue() {
    if (!hooks) return 0;
    if (hooksAreBusy() || (hooks.promises > 0 && loop.busy())) {
      hooks.repliesEnd = Date.now() + mostReplying;
      return Infinity;
    }
    return hasWork(-1) ? hooks.repliesEnd : 0;
  }

  /** @param {string} event */
  function emitAtStop(event) {
    hooks = { promises: 0, repliesEnd: Date.now() + mostReplying };
    shared.worker.as(hooks, () => {
      if (!shared.emit?.(event, event === "SIGTERM" ? event : 0)) hooks = undefined;
    });
  }

  /** Returns the next step of the stop phase. Each event comes when the listeners of the one before have finished. */
  function nextAtStop() {
    if (loop.hasTicks()) return loop.runTicks;
    const due = hooksDue();
    const left = Math.min(due, hooksEnd) - Date.now();
    if (left > 0) return () => loop.advance(left);
    if (due === Infinity || hooks?.promises) host.log(4, "unfinished work was dropped: a hook of the stop has not ended in time");
    hooks = undefined;
    const event = stopEvents.shift();
    return event ? () => emitAtStop(event) : undefined;
  }

  /** Warns of a timer of the author's that will never fire, because other work may be waiting for it. */
  function reportDropped() {
    const timer = timers.find(({ timer }) => timer.awaited && !timer.beats && timer.origin?.package === "")?.timer;
    if (timer) host.log(4, `unfinished work was dropped: a timer of ${Math.round(timer.after)} ms, begun at ${timer.origin}`);
  }

  shared.worker = {
    owner, owns, guard, report, hasWork, tellSideOf,
    stops: () => ahead > 0 && !message,
    inTransaction: () => phase === "transaction",

    /** Calls a function for the owner of other work. @param {object | undefined} whose @param {() => void} call */
    as(whose, call) {
      const outer = host.context();
      if (whose !== owner()) host.setContext(contextOf(whose));
      try {
        guard(call);
      } finally {
        host.setContext(outer);
      }
    },

    /**
     * Returns a function that works for the present owner, even if another owner calls it.
     * @param {Function} call @returns {(...args: unknown[]) => unknown}
     */
    bind(call) {
      const whose = owner();
      return /** @this {unknown} */ function (...args) {
        const outer = host.context();
        if (whose !== owner()) host.setContext(contextOf(whose));
        try {
          return call.apply(this, args);
        } finally {
          host.setContext(outer);
        }
      };
    },

    /** Lets the stop wait for the promise of a listener. @param {unknown} result of any listener of process */
    awaitHook(result) {
      const own = hooks;
      if (!own || owner() !== own || typeof Object(result).then !== "function") return;
      own.promises++;
      Promise.resolve(result).catch(report).finally(() => own.promises--);
    },

    /** @param {Timer} timer that has not fired */
    cancels(timer) {
      if (phase === "transaction" && timer.owner !== message && !wakes(timer)) postponed.add(codeOf(timer));
    },

    /**
     * Gives a new timer its owner. A debounced flush stays background work, because it has the events of earlier messages.
     * @param {Timer} timer @param {() => void} rebind lets it fire in the current context
     */
    adopt(timer, rebind) {
      if (postponed.size && postponed.has(codeOf(timer))) this.as(undefined, rebind);
      else timer.owner = owner();
    },

    /** Is tellSideOf for the running code. */
    tellSide(isStatement = false) {
      const whose = owner();
      if (isStatement && whose?.rolledBack && !owns()) {
        whose.rolledBack = false;
        host.log(4, "sql: work that a failed message has started goes on after the rollback; " +
          "its statements commit on their own, and a retry may repeat them");
      }
      used ||= isStatement && owns();
      tellSideOf(whose);
    },

    /**
     * The whole instance stands still during a statement, so one of background work must not meet a lock of the
     * message. Returns true if the timer waits for that reason. @param {Alarm} alarm
     */
    holds(alarm) {
      if (!used || phase !== "transaction" || alarm.timer.owner === message || alarm.timer.after === 0) return false;
      holdEnds ||= Date.now() + mostHold;
      if (Math.max(alarm.at, Date.now()) >= holdEnds) {
        held.delete(alarm);
        return false;
      }
      held.add(alarm);
      loop.move(alarm, holdEnds);
      return true;
    },

    /** Begins a call of the host, and reports whether that is for a message. */
    begin() {
      phase = host.text(host.attribute("worker"));
      message = phase === "message" || phase === "transaction" ? {} : undefined;
      steps = holdEnds = stragglersEnd = branchesEnd = 0;
      used = false;
      postponed.clear();
      if (message) host.setContext(contextOf(message));
      else if (phase === "idle") beginIdle();
      else if (phase === "stop") hooksEnd = Date.now() + mostStopping;
      return message !== undefined;
    },

    /**
     * Returns what to do next once the outcome is known, or nothing if the host's call may return.
     * @param {boolean} failed @returns {Function | undefined}
     */
    next(failed) {
      if (phase === "stop") return nextAtStop();
      if (phase === "idle") {
        // Under steady load the bell rings at once, and timers must still get their turn.
        const [first] = timers;
        const step = ready(first && (first.at <= began || first.timer.after === 0) ? first : undefined);
        if (!step && rung && hooksEnd) reportDropped();
        if (step || rung) return step;
        steps = 0;
        return loop.advance;
      }
      const step = ready(ownTimer((timer) => timer.after === 0));
      if (step || !failed || phase !== "transaction") return step;
      // After Promise.all has failed, the other branches go on. Their writes must be rolled back too.
      stragglersEnd ||= Date.now() + Math.min(mostStraggling, host.remaining() / 2);
      branchesEnd ||= Date.now() + host.remaining() / 2;
      /** @type {Owner} */ (message).rolledBack = true;
      if (Date.now() < branchesEnd && hasBranch()) return () => loop.advance(Math.max(0, branchesEnd - Date.now()));
      const left = stragglersEnd - Date.now();
      return left > 0 && hasWork(mostStraggling) ? () => loop.advance(left) : undefined;
    },
  };
});

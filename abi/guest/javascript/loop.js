// The event loop: timers, and waiting for the host.
(function (host, shared) {
  "use strict";

  const watched = new Map(); // what to call when the host has an answer, by the host's id
  const turns = new Map(); // functions of sockets that have bytes to send, with the time since when
  const timers = []; // a binary heap of alarms, the earliest first
  const alarms = new Map(); // the same alarms, by the id of their timer
  let timerId = 0;
  let alarmCount = 0;
  let used = false; // the lists above may not be empty
  let requests; // from fetch.js: see serve

  // ---- Timers

  const compare = (a, b) => a.at - b.at || a.order - b.order;

  function put(alarm, index) {
    timers[index] = alarm;
    alarm.index = index;
  }

  // Moves an alarm from index to its place in the heap.
  function sift(alarm, index) {
    for (let up; index > 0 && compare(alarm, timers[(up = (index - 1) >> 1)]) < 0; index = up) put(timers[up], index);
    for (let down; (down = 2 * index + 1) < timers.length; index = down) {
      if (down + 1 < timers.length && compare(timers[down + 1], timers[down]) < 0) down++;
      if (compare(alarm, timers[down]) < 0) break;
      put(timers[down], index);
    }
    put(alarm, index);
  }

  function clear(timer) {
    const id = Number(timer);
    const alarm = alarms.get(id);
    if (!alarm) return;
    alarms.delete(id);
    const last = timers.pop();
    if (last !== alarm) sift(last, alarm.index);
  }

  // A timer has Node's methods, and can be used as a number like those of browsers.
  class Timer {
    id = ++timerId;
    awaited = true; // if it is left at the end, that is probably a mistake
    constructor(repeats, call, ms, args) {
      if (typeof call !== "function") throw new TypeError(`a timer needs a function, not ${typeof call}`);
      this.repeats = repeats;
      this.call = () => call.apply(this, args);
      this.after = Math.max(repeats ? 1 : 0, Number(ms) || 0);
      this.refresh();
    }
    refresh() {
      const alarm = alarms.get(this.id) ?? { timer: this, at: 0, order: ++alarmCount, index: timers.length };
      alarms.set(this.id, alarm);
      alarm.at = Date.now() + this.after;
      sift(alarm, alarm.index);
      used = true;
      return this;
    }
    close() {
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
  function keepDue(at) {
    if (timers[1]?.at !== at && timers[2]?.at !== at) return;
    const now = Date.now();
    if (now < at) for (const alarm of timers) if (alarm.at === at) alarm.at = now;
  }

  // ---- Waiting

  // Waits up to ms for an answer of the host, and passes it on. Returns false if there is none.
  function respond(ms) {
    const id = host.wait(ms, watched.size ? Int32Array.from(watched.keys()) : nothing);
    if (!id) return false;
    const call = watched.get(id);
    watched.delete(id);
    call(id);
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

  shared.loop = {
    // Connects fetch.js. Its list `queued` has the requests that start when the script next waits. startQueued()
    // returns false if it has settled a promise. sendOnly() sends the only request and waits. reset() forgets them all.
    serve(given) {
      requests = given;
    },
    // Calls a function once, when the host has the answer for an id.
    watch(id, call) {
      used = true;
      watched.set(id, call);
    },
    unwatch: (id) => watched.delete(id),
    // Calls a function when the script next waits, so that a socket sends all writes until then together.
    askTurn(call) {
      used = true;
      if (!turns.has(call)) turns.set(call, timers.length ? Date.now() : -Infinity);
    },
    dropTurn: (call) => turns.delete(call),
    sending: () => turns.size > 0,
    reset() {
      if (!used && !requests.queued.length) return;
      used = false;
      timers.length = 0;
      alarms.clear();
      watched.clear();
      turns.clear();
      requests.reset();
    },
    // Like tick, for the top level of the script. A driver connects there with sockets and timers that do not wait.
    tickAtStart(waits) {
      if (turns.size) {
        takeTurn();
        return true;
      }
      if (!waits) return false;
      for (const { timer } of alarms.values()) {
        if (timer.after > 1 || timer.repeats) continue;
        timer.close().call();
        return true;
      }
      return false;
    },
    // Lets the script continue with a timer or an answer. Returns false if there is none to wait for.
    tick() {
      try {
        if (turns.size || timers.length || watched.size || requests.queued.length > 1) {
          if (requests.startQueued()) (turns.size ? send : wait)();
        } else if (requests.queued.length) requests.sendOnly();
        else return false;
      } catch (e) {
        shared.failed(e);
      }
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

  const unawaited = (level, what, count) => host.log(level, `${what}, because nothing awaited them: ${count}`);

  shared.install({
    setTimeout: (call, ms, ...args) => new Timer(false, call, ms, args),
    setInterval: (call, ms, ...args) => new Timer(true, call, ms, args),
    setImmediate: (call, ...args) => new Timer(false, call, 0, args),
    clearTimeout: clear,
    clearInterval: clear,
    clearImmediate: clear,
  });
});

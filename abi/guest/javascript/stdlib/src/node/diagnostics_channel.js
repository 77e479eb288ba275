// Channels between the packages of a script. The platform itself publishes nothing.
class Channel {
  #subscribers = [];
  #stores = new Map();
  constructor(name) {
    this.name = name;
  }
  get hasSubscribers() {
    return this.#subscribers.length + this.#stores.size > 0;
  }
  subscribe(call) {
    this.#subscribers.push(call);
  }
  unsubscribe(call) {
    const at = this.#subscribers.indexOf(call);
    if (at >= 0) this.#subscribers.splice(at, 1);
    return at >= 0;
  }
  publish(message) {
    for (const call of [...this.#subscribers]) call(message, this.name);
  }
  bindStore(store, transform = (message) => message) {
    this.#stores.set(store, transform);
  }
  unbindStore(store) {
    return this.#stores.delete(store);
  }
  runStores(message, call, self, ...args) {
    let run = () => {
      this.publish(message);
      return call.apply(self, args);
    };
    for (const [store, transform] of this.#stores) {
      const inner = run;
      run = () => store.run(transform(message), inner);
    }
    return run();
  }
}

const channels = new Map();
const channel = (name) => channels.get(name) ?? channels.set(name, new Channel(name)).get(name);
const stages = ["start", "end", "asyncStart", "asyncEnd", "error"];

class TracingChannel {
  constructor(name) {
    for (const stage of stages) this[stage] = typeof name === "string" ? channel(`tracing:${name}:${stage}`) : name[stage];
  }
  get hasSubscribers() {
    return stages.some((stage) => this[stage].hasSubscribers);
  }
  subscribe(calls) {
    for (const stage of stages) if (calls[stage]) this[stage].subscribe(calls[stage]);
  }
  unsubscribe(calls) {
    return stages.filter((stage) => calls[stage] && !this[stage].unsubscribe(calls[stage])).length === 0;
  }
  #fail(trace, error) {
    trace.error = error;
    this.error.publish(trace);
    return error;
  }
  #trace(trace, call) {
    return this.start.runStores(trace, () => {
      try {
        return call();
      } catch (e) {
        throw this.#fail(trace, e);
      } finally {
        this.end.publish(trace);
      }
    });
  }
  traceSync(call, trace = {}, self, ...args) {
    return this.#trace(trace, () => (trace.result = call.apply(self, args)));
  }
  tracePromise(call, trace = {}, self, ...args) {
    if (!this.hasSubscribers) return call.apply(self, args);
    const follow = async (promise) => {
      try {
        return (trace.result = await promise);
      } catch (e) {
        throw this.#fail(trace, e);
      } finally {
        this.asyncStart.publish(trace);
        this.asyncEnd.publish(trace);
      }
    };
    return this.#trace(trace, () => follow(call.apply(self, args)));
  }
  traceCallback(call, position = -1, trace = {}, self, ...args) {
    if (!this.hasSubscribers) return call.apply(self, args);
    const done = (error, ...results) => {
      if (error) this.#fail(trace, error);
      else trace.result = results[0];
      try {
        return this.asyncStart.runStores(trace, args.at(position), undefined, error, ...results);
      } finally {
        this.asyncEnd.publish(trace);
      }
    };
    return this.#trace(trace, () => call.apply(self, args.with(position, done)));
  }
}

module.exports = {
  Channel,
  channel,
  hasSubscribers: (name) => channel(name).hasSubscribers,
  subscribe: (name, call) => channel(name).subscribe(call),
  unsubscribe: (name, call) => channel(name).unsubscribe(call),
  tracingChannel: (name) => new TracingChannel(name),
};

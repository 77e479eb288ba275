const aborted = require("../../aborted.cjs");

const wait = (ms, value, { signal, ref = true } = {}) =>
  new Promise((resolve, reject) => {
    if (signal?.aborted) throw aborted(signal);
    const abort = () => {
      clearTimeout(timer);
      reject(aborted(signal));
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", abort);
      resolve(value);
    }, ms);
    if (!ref) timer.unref();
    signal?.addEventListener("abort", abort);
  });

module.exports = {
  setTimeout: wait,
  setImmediate: (value, options) => wait(0, value, options),
  async *setInterval(ms = 1, value, options) {
    for (let at = Date.now() + ms; ; at += ms) yield wait(at - Date.now(), value, options);
  },
  scheduler: { wait: (ms, options) => wait(ms, undefined, options), yield: () => wait(0) },
};

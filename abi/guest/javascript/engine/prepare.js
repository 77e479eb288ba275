// Work that a package puts off until its first use. Each message in fresh memory would repeat it, so it is done at the
// end of the start. A step may be left out or fail, and nothing but the speed may depend on it.

(function (/** @type {Record<string, Function>} */ host, /** @type {Record<string, any>} */ shared) {
  "use strict";

  const setting = (/** @type {string} */ name) => host.text(host.attribute(`start.${name}`) ?? "");

  /** @type {(() => unknown)[] | undefined} A worker has no image, and keeps what its first message has made. */
  let steps = setting("instances") === "worker" ? undefined : [];
  // In ms. It counts estimates, because all hosts must make the same image.
  let budget = 1000;
  const memory = Number(setting("memory")) || Infinity;

  shared.ownTexts = {}; // `guesthand build` fills it

  /** @param {() => unknown} step @param {number} ms about how long it takes */
  shared.prepare = (step, ms) => {
    if (!steps || ms > budget) return;
    budget -= ms;
    steps.push(step);
  };

  /** Runs the steps, which may add more. Returns false if there are none. */
  shared.runPreparations = () => {
    const due = steps ?? [];
    const mostMemory = Math.min(memory / 2, host.memory(false) + memory / 8); // messages need the rest
    for (const step of due) {
      try {
        if (host.memory(false) < mostMemory) step();
      } catch (e) {
        host.log(-4, `a preparation is left to each message: ${shared.describe(e)}`); // which gets the same error
      }
    }
    steps = undefined;
    return due.length > 0;
  };
});

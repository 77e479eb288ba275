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
    if (!steps) return;
    if (ms > budget) return leftOut("some packages", "the preparations have used up their share of time");
    budget -= ms;
    steps.push(step);
  };

  /** @type {Set<string>} */
  const said = new Set();
  /** The command build shows the lines that begin like this. @param {string} name @param {string} why */
  function leftOut(name, why) {
    const line = `a preparation is left out, so each message repeats the first use of ${name}: ${why}`;
    if (!said.has(line)) host.log(0, line);
    said.add(line);
  }

  /**
   * Loads a file of a package. The build has left out those that name the time, random numbers or the environment. This stops
   * one that reaches them through other files. Each message then loads that file by itself.
   * @param {() => unknown} load @param {string} name @param {number} ms
   */
  shared.prepareImport = (load, name, ms) => shared.prepare(() => {
    const secrets = String(setting("withheld")).split("\0").slice(0, -1);
    const isSecret = (/** @type {string} */ key) => secrets.some((secret) => key === `env.${secret}` || key === `secret.${secret}`);
    /** @type {[any, string, string, (args: any[]) => boolean][]} */
    const watched = [
      [Math, "random", "random numbers", () => true], [host, "random", "random numbers", () => true],
      [Date, "now", "the clock", () => true],
      [host, "attribute", "a secret", ([key]) => isSecret(key) || (key === "env" && secrets.length > 0)],
    ];
    let loading = true; // the file may keep what it has found in their places
    const real = watched.map(([owner, key]) => owner[key]);
    watched.forEach(([owner, key, what, applies], i) => {
      owner[key] = function (/** @type {any[]} */ ...args) {
        if (loading && applies(args)) throw new Error(`${name} reads ${what} when it loads`);
        return real[i].apply(this, args);
      };
    });
    try {
      load();
    } finally {
      loading = false;
      watched.forEach(([owner, key], i) => (owner[key] = real[i]));
    }
  }, ms);

  /** Runs the steps, which may add more. Returns false if there are none. */
  shared.runPreparations = () => {
    // Without an image, each message would pay for the steps.
    const due = steps && !host.attribute("start.imageless") ? steps : [];
    const mostMemory = Math.min(memory / 2, host.memory(false) + memory / 8); // messages need the rest
    for (const step of due) {
      try {
        if (host.memory(false) < mostMemory) step();
        else leftOut("some packages", "the preparations have used up their share of memory; raise memory");
      } catch (e) {
        leftOut("a package", shared.describe(e)); // each message gets the same error, or has what the start lacks
      }
    }
    steps = undefined;
    return due.length > 0;
  };
});

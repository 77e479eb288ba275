// Random bytes at the top level. They are part of the image, so all messages find the same ones. A package.toml says where
// that is safe, with the key `shares`. The host learns who draws the others, and then keeps no image unless the operator
// allows them.

(function (/** @type {any} */ host, /** @type {any} */ shared) {
  "use strict";

  const folder = "node_modules/";
  const draw = host.random;
  /** @param {string} name */
  const attribute = (name) => String(host.text(host.attribute(name) ?? ""));
  const instances = attribute("start.instances");
  /** @type {string[]} */
  let shares = [];
  /** @type {(() => void)[]} */
  const renewals = [];
  /** @type {Set<string>} */
  const reported = new Set();
  let starting = instances !== "worker"; // a worker starts for itself
  let due = starting;

  /** Returns the package and the place of each call, from the draw up to the top level of a file. */
  function site() {
    const frames = [];
    for (const line of String(new Error().stack).split("\n")) {
      const place = /\((.*:\d+)\)$/.exec(line)?.[1];
      if (!place || place.startsWith("guesthand:")) continue;
      const inside = place.includes(folder) ? place.slice(place.lastIndexOf(folder) + folder.length) : "";
      frames.push({ name: inside.split("/", inside.startsWith("@") ? 2 : 1).join("/"), place: inside || place });
      if (/\.[cm]?[jt]sx? \(/.test(line)) break; // the bundle has named this function after its file
    }
    return frames;
  }

  /** @param {{name: string, place: string}[]} frames */
  function isSafe(frames) {
    return Boolean(frames.find(({ name, place }) => !name || shares.some((start) => place.startsWith(start)))?.name);
  }

  host.random = (/** @type {Uint8Array} */ bytes) => {
    if (!starting || !bytes.length) return draw(bytes);
    // These are as random as others, but the host does not count them.
    for (let at = 0; at < bytes.length; ) {
      const more = new Uint8Array(host.fromHex(attribute("start.seed")));
      bytes.set(more.subarray(0, bytes.length - at), at);
      at += more.length;
    }
    report(site());
  };

  /** @param {{name: string, place: string}[]} frames */
  function report(frames) {
    const text = frames.map(({ name, place }) => `${name} ${place}`).join("\n");
    if (isSafe(frames) || reported.has(text)) return;
    reported.add(text);
    host.attribute(`start.draw.${text}`);
    draw(new Uint8Array(1));
  }

  // A reused instance may make its ids from a counter, and a time or Math.random of its top level. Instances from one image
  // would repeat these ids. So such values count as draws.
  function watchPrefixes() {
    let looks = 2000; // each costs a stack; after them, the draw has no name
    function note() {
      if (!starting || looks === 0) return;
      if (--looks === 0) return report([]);
      const calls = String(new Error().stack).split("\n");
      const caller = calls.find((line) => /:.*\)$/.test(line) && !/guesthand:random\.js|timeOrigin/.test(line));
      if (!caller?.includes("(guesthand:")) report(site()); // timers read the clock too
    }
    /** @type {ProxyHandler<any>} */
    const traps = {
      apply(target, self, args) {
        note();
        return Reflect.apply(target, self, args);
      },
      construct(target, args, kind) {
        if (!args.length) note();
        return Reflect.construct(target, args, kind);
      },
    };
    Math.random = new Proxy(Math.random, traps);
    Date.now = new Proxy(Date.now, traps);
    globalThis.Date = Date.prototype.constructor = new Proxy(Date, traps);
    renewals.push(() => (traps.apply = traps.construct = undefined));
  }
  if (instances === "reuse") watchPrefixes();

  // Handlers share what this file has done so far. The host must hear the rest from each of them.
  shared.startOwn = () => {
    shares = attribute("section.guesthand.shares").split("\n").filter(Boolean);
    if (instances === "reuse") host.attribute("start.watched");
  };
  shared.beforeMessage = (/** @type {() => void} */ renew) => void renewals.push(renew);
  shared.renew = () => {
    starting = false;
    if (!due || !renewals.length) return;
    due = instances === "fresh";
    for (const renew of renewals) renew();
  };
});

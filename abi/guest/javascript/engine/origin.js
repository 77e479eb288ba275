// The place in the script that has begun something, such as a timer or a connection.

(function (/** @type {unknown} */ host, /** @type {{origin: () => unknown}} */ shared) {
  "use strict";

  const folder = "node_modules/";
  const mostKnown = 200;
  /** @type {Map<string, Origin>} by stack, so that the timers of a loop share one */
  const known = new Map();

  class Origin {
    #stack;
    /** @type {string[] | undefined} */
    #parsed;
    /** @param {string} stack */
    constructor(stack) {
      this.#stack = stack;
    }
    /** Each FILE:LINE outside the platform, the innermost first. */
    get #places() {
      return (this.#parsed ??= this.#stack
        .split("\n")
        .filter((line) => line.endsWith(")") && line.includes(":") && !line.includes("(guesthand:"))
        .map((line) => line.slice(line.indexOf(" (") + 2, -1)));
    }
    /** The npm package that made the call, or "" for the author's code. */
    get package() {
      const [place = ""] = this.#places;
      if (!place.includes(folder)) return "";
      const [first, second] = place.slice(place.lastIndexOf(folder) + folder.length).split("/");
      return first.startsWith("@") ? `${first}/${second}` : first;
    }
    /** Names the author's line if there is one. */
    toString() {
      const own = this.#places.find((place) => !place.includes(folder));
      if (!own) return this.#places[0] ?? "an unknown line";
      return this.package ? `${own} (by ${this.package})` : own;
    }
  }

  shared.origin = () => {
    const stack = String(new Error().stack);
    if (known.size === mostKnown) known.clear();
    if (!known.has(stack)) known.set(stack, new Origin(stack));
    return known.get(stack);
  };
});

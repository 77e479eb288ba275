// The place in the script that has begun something, such as a timer or a connection.

(function (/** @type {{places: () => string}} */ host, /** @type {{origin: () => unknown}} */ shared) {
  "use strict";

  const folder = "node_modules/";
  const mostKnown = 200;
  /** @type {Map<string, Origin>} by its places, so that the timers of a loop share one */
  const known = new Map();

  class Origin {
    #places;
    /** @param {string} places the innermost FILE:LINE outside the platform, and on a second line the author's */
    constructor(places) {
      this.#places = places;
    }
    /** The npm package that made the call, or "" for the author's code. */
    get package() {
      const [place] = this.#places.split("\n");
      if (!place.includes(folder)) return "";
      const [first, second] = place.slice(place.lastIndexOf(folder) + folder.length).split("/");
      return first.startsWith("@") ? `${first}/${second}` : first;
    }
    /** Names the author's line if there is one. */
    toString() {
      const [innermost, own] = this.#places.split("\n");
      if (!own) return innermost || "an unknown line";
      return this.package ? `${own} (by ${this.package})` : own;
    }
  }

  shared.origin = () => {
    const places = host.places();
    if (known.size === mostKnown) known.clear();
    if (!known.has(places)) known.set(places, new Origin(places));
    return known.get(places);
  };
});

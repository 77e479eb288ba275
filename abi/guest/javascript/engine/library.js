// The larger parts of the platform, such as URL and Intl. `guesthand build` gives every module all of them, as
// compressed CommonJS files. A file costs time and memory only once something uses it.

/**
 * @typedef {object} Host The runtime's host calls that this file uses.
 * @property {(name: string) => ArrayBuffer | undefined} attribute
 * @property {(name: string, section: ArrayBuffer) => Function} unpack
 */
(function (/** @type {Host} */ host, /** @type {{require: (name: string) => unknown, startShared: () => void}} */ shared) {
  "use strict";

  /** @type {Map<string, {exports: unknown}>} */
  const loaded = new Map();

  shared.require = (name) => {
    const file = name.replace("node:", "node/").replace("guesthand:", "");
    const known = loaded.get(file);
    if (known) return known.exports;
    const section = host.attribute(`section.guesthand.library.${file}`);
    if (!section) throw new Error(`the module lacks ${name}: build it with guesthand build`);
    const module = { exports: {} };
    loaded.set(file, module);
    try {
      host.unpack(`guesthand:${file}`, section)(module, module.exports, shared.require);
    } catch (e) {
      loaded.delete(file); // nothing may use half of it
      throw e;
    }
    return module.exports;
  };

  // The file "shared" loads the files that the script needs at its start. Handlers with the same files share that work.
  shared.startShared = () => {
    if (host.attribute("section.guesthand.library.shared")) shared.require("shared");
  };
});

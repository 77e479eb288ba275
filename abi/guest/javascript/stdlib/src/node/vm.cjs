// A handler has one context. Packages use others as a sandbox, so there is no imitation of them.
const runInThisContext = (/** @type {string} */ code) => (0, eval)(code);

/** @param {string} name */
function missing(name) {
  const error = new Error(`vm.Script's ${name} is not available in a handler (see docs/packages.md)`);
  throw Object.assign(error, { code: "ERR_FEATURE_UNAVAILABLE_ON_PLATFORM" });
}

// Some packages make one when they are imported.
class Script {
  #code;
  /** @param {string} code */
  constructor(code) {
    this.#code = String(code);
    new Function(this.#code.replace(/^#!/, "//")); // throws a SyntaxError
  }
  runInThisContext() { return runInThisContext(this.#code); }
  runInContext() { missing("runInContext"); }
  runInNewContext() { missing("runInNewContext"); }
  createCachedData() { missing("createCachedData"); }
}

module.exports = { runInThisContext, Script };

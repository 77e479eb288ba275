// A handler has one context. Packages use others as a sandbox, so there is no imitation of them.
const runInThisContext = (/** @type {string} */ code) => (0, eval)(code);

// Some packages make one when they are imported.
class Script {
  #code;
  /** @param {string} code */
  constructor(code) {
    this.#code = String(code);
    new Function(this.#code.replace(/^#!/, "//")); // throws a SyntaxError
  }
  runInThisContext() { return runInThisContext(this.#code); }
}
const contexts = ["runInContext", "runInNewContext", "createCachedData"];
Object.assign(Script.prototype, require("../absent.js").functions("vm.Script", contexts));

module.exports = { runInThisContext, Script };

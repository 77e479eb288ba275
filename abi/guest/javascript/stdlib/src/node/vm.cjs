// A handler has one context. Packages use others as a sandbox, so there is no imitation of them.
module.exports = { runInThisContext: (/** @type {string} */ code) => (0, eval)(code) };

// `guesthand build` has bundled what a script requires by a fixed name. Nothing else can be found.
/** @type {string[]} */
const builtinModules = JSON.parse(String(process.env.BUILTIN_MODULES)); // build.mjs puts the list here

function missing(/** @type {string} */ name) {
  const text = `Cannot find module '${name}': a handler has only the modules that it requires by a fixed name`;
  throw Object.assign(new Error(text), { code: "MODULE_NOT_FOUND" });
}

// The builder defines a global require if the script may load one of Node's modules through this function.
const bundled = Reflect.get(globalThis, "require") ?? missing;

module.exports = {
  builtinModules,
  isBuiltin: (/** @type {string} */ name) => builtinModules.includes(name.replace(/^node:/, "")),
  createRequire: () => Object.assign(bundled.bind(null), { resolve: require("../absent.js").resolve, cache: {} }),
};

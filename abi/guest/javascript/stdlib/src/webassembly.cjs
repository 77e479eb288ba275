// The global WebAssembly, for the modules that the build has found. Only a script with such modules carries this file.
const { host, shared } = require("./runtime.cjs");
const { compute, decode, view } = require("./compute.cjs");
const { section, CompileError, LinkError, RuntimeError, inside } = require("./webassembly/common.cjs");
const { Memory, Table, Global } = require("./webassembly/state.cjs");
const { link } = require("./webassembly/link.cjs");
const { serveFs, serveFetch } = require("./webassembly/files.cjs");

/**
 * @typedef {import("./webassembly/common.cjs").Known} Known
 * @typedef {import("./webassembly/link.cjs").Imports} Imports
 */

/** @type {{modules: Record<string, Known>, tickets: Record<string, string>, files?: import("./webassembly/files.cjs").Carried[]}} */
const { modules, tickets, files } = JSON.parse(host.text(section("index")));

/** Recognises a module by its SHA-256. Returns a text if it cannot run. @param {unknown} source @returns {Known | string} */
function recognise(source) {
  const bytes = view(source, "source");
  if (bytes.length < 8 || host.toHex(bytes, 0, 8) !== "0061736d01000000") return "the bytes do not begin like a module";
  const digest = host.toHex(view(compute("digest", ["sha256", ""], bytes)), 0, 32);
  const known = modules[tickets[digest] ?? digest];
  if (known) return known.refused ?? known;
  throw new CompileError(`a handler cannot compile WebAssembly, and guesthand build has not seen this module of ${bytes.length} bytes: ` +
    'list its file in package.json, as "guesthand": { "wasm": ["FILE"] }');
}

class Module {
  #known;
  /** @param {unknown} source */
  constructor(source) {
    const known = recognise(source);
    if (typeof known === "string") throw new CompileError(`WebAssembly.Module(): ${known}`);
    this.#known = known;
  }
  get [inside]() { return this.#known; }
  /** @param {Module} m */
  static imports(m) { return (m.#known.about.imports ?? []).map(({ module = "", name, kind }) => ({ module, name, kind })); }
  /** @param {Module} m */
  static exports(m) { return (m.#known.about.exports ?? []).map(({ name, kind }) => ({ name, kind })); }
  /** @param {Module} m @param {string} name */
  static customSections(m, name) {
    return (m.#known.about.custom ?? []).filter((c) => c.name === name).map(({ data }) => {
      if (data === null) throw new RangeError(`the custom section ${name} has over 4 KiB, so the build has left it out`);
      return decode("base64", data).buffer;
    });
  }
}

class Instance {
  #exports;
  /** @param {Module} module @param {Imports} [imports] */
  constructor(module, imports) {
    if (!(module instanceof Module)) throw new TypeError("WebAssembly.Instance(): the first argument must be a WebAssembly.Module");
    this.#exports = link(module[inside], imports);
  }
  get exports() { return this.#exports; }
}

/** @param {unknown} source */
const compile = async (source) => new Module(source);

/** @param {unknown} source @param {Imports} [imports] */
async function instantiate(source, imports) {
  if (source instanceof Module) return new Instance(source, imports);
  const module = await compile(source);
  return { module, instance: new Instance(module, imports) };
}

/** @param {Response | Promise<Response>} source */
async function bodyOf(source) {
  const response = await source;
  if (response instanceof Response && response.ok && response.headers.get("content-type") === "application/wasm") return response.arrayBuffer();
  throw new TypeError("WebAssembly: the first argument must be a successful Response of the type application/wasm");
}

const classes = { Module, Instance, Memory, Table, Global };
for (const [name, type] of Object.entries(classes)) {
  Object.defineProperty(type, "name", { value: name });
  Object.defineProperty(type.prototype, Symbol.toStringTag, { value: `WebAssembly.${name}`, configurable: true });
}

const WebAssembly = {
  ...classes, CompileError, LinkError, RuntimeError, compile, instantiate,
  compileStreaming: async (/** @type {Response} */ source) => compile(await bodyOf(source)),
  instantiateStreaming: async (/** @type {Response} */ source, /** @type {Imports=} */ imports) => instantiate(await bodyOf(source), imports),
  validate: (/** @type {unknown} */ source) => typeof recognise(source) !== "string",
  [Symbol.toStringTag]: "WebAssembly",
};

// On an older host the name stays undefined, so that packages take their fallbacks.
if (host.callStart("inner", "", "", 0) === 0) shared.install({ WebAssembly });
if (files) serveFs(files);
serveFetch(files ?? []);

// Writes src/data/names.json: the public names of Node's modules and globals, with the members of classes and objects.
// Run it on Linux, with the version of Node that handlers stand in for. The result is committed, so that the test which
// compares handlers with it needs no Node.
import { readFileSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { createRequire } from "node:module";

if (!process.version.startsWith("v20.")) throw new Error(`this needs Node 20, not ${process.version}`);

const require = createRequire(import.meta.url);
const data = new URL("src/data/", import.meta.url);
const modules = Object.keys(JSON.parse(readFileSync(new URL("exports.json", data), "utf8")));
const { Stream, Readable, Writable, Duplex, Transform } = require("node:stream");

// The members of these classes are listed once, and not again for each subclass.
const bases = [Object, Function, Error, Event, EventTarget, Uint8Array, require("node:events"), Stream, Readable, Writable,
  Duplex, Transform].flatMap((type) => [type, type.prototype]);
// The members of these objects are data, or depend on the machine.
const tables = ["env", "versions", "config", "features", "release", "STATUS_CODES", "constants", "codes", "colors", "styles",
  "defaultOptions", "allowedNodeEnvironmentFlags", "globalAgent", "stdin", "stdout", "stderr", "nodeTiming",
  "ReadableState", "WritableState"];
const ofEveryFunction = ["withoutStackTrace", "length", "name", "prototype", "arguments", "caller", "constructor"];

/** @type {Record<string, Record<string, string>>} for each owner, the names of its functions, objects and other values */
const owners = {};
const seen = new Set();

/** @param {object} owner @returns {Map<string, PropertyDescriptor>} */
function membersOf(owner) {
  const all = new Map();
  for (let at = owner; at && (at === owner || !bases.includes(at)); at = Object.getPrototypeOf(at)) {
    for (const [name, property] of Object.entries(Object.getOwnPropertyDescriptors(at))) {
      const isNoise = name === "constructor" || (typeof owner === "function" && ofEveryFunction.includes(name));
      if (/^[a-z]\w*$/i.test(name) && !isNoise && !all.has(name)) all.set(name, property);
    }
  }
  return all;
}

/** @param {string} path @param {any} owner @returns {void} */
function visit(path, owner) {
  if (seen.has(owner)) return;
  seen.add(owner);
  /** @type {Record<string, string[]>} */
  const names = {};
  owners[path] = {};
  for (const [name, property] of [...membersOf(owner)].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const value = path.endsWith(".prototype") ? property.value : owner[name];
    const kind = typeof value === "function" ? "functions" : Object(value) === value ? "objects" : "values";
    (names[kind] ??= []).push(name);
    const isOtherModule = path !== "globalThis" && modules.some((module) => module !== path && require(module) === value);
    if (kind === "values" || Array.isArray(value) || tables.includes(name) || isOtherModule || path.endsWith(".prototype")) continue;
    visit(`${path}.${name}`, value);
    if (/^[A-Z]/.test(name) && value.prototype) visit(`${path}.${name}.prototype`, value.prototype);
  }
  for (const [kind, list] of Object.entries(names)) owners[path][kind] = list.join(" ");
}

// The globals process and Buffer count as parts of their modules. What other modules share with the globals counts as global.
visit("process", process);
visit("buffer.Buffer", Buffer);
visit("buffer.Buffer.prototype", Buffer.prototype);
visit("globalThis", globalThis);
for (const name of modules) visit(name, require(name));
visit("events.prototype", require("node:events").prototype);
visit("stream.prototype", Stream.prototype);
const file = await open(new URL(import.meta.url));
visit("fs/promises.FileHandle.prototype", Object.getPrototypeOf(file));
await file.close();

const lines = Object.entries(owners)
  .filter(([, names]) => Object.keys(names).length > 0)
  .map(([path, names]) => `${JSON.stringify(path)}: ${JSON.stringify(names)}`);
writeFileSync(new URL("names.json", data), `{\n${lines.sort().join(",\n")}\n}\n`);

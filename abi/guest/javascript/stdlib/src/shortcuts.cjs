// Puts the methods of engine/buffer.c before those of the npm package buffer.
const { host } = require("./runtime.cjs");

const [readInteger, writeInteger, copy, indexOf, toString] = [0, 1, 2, 3, 4];
const [signed, bigEndian, sizeUnit] = [8, 16, 32];

/** @param {Record<string, Function>} prototype @returns {void} */
module.exports = function (prototype) {
  /** @param {string} name @param {number} method */
  function shorten(name, method) {
    prototype[name] = Object.defineProperty(host.shortcut(method, prototype[name]), "name", { value: name });
  }
  for (const [name, method] of Object.entries({ copy, indexOf, toString })) shorten(name, method);
  for (const name of Object.keys(prototype)) {
    const [, verb, type, bits, order] = /^(read|write)(Int|U[Ii]nt)(8|16|32)(.*)/.exec(name) ?? [];
    if (!verb) continue;
    const form = (type === "Int" ? signed : 0) + (order === "BE" ? bigEndian : 0) + (Number(bits) / 8) * sizeUnit;
    shorten(name, (verb === "read" ? readInteger : writeInteger) + form);
  }
};

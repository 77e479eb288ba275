// node:fs and its promises, for /tmp. Each call does its work at once; only its answer comes later.
const { Buffer } = require("node:buffer");
const absent = require("../absent.js");
const { invalid, Dirent, Stats } = require("../files/host.cjs");
const { sync, constants, optionsOf, bytesOf, Dir } = require("../files/sync.cjs");
const { ReadStream, WriteStream } = require("../files/streams.cjs");

/** @typedef {import("../files/host.cjs").Path} Path */

/** @type {Record<string, string[] | undefined>} The functions with two results, and the names of these. */
const pairs = {
  read: ["bytesRead", "buffer"],
  readv: ["bytesRead", "buffers"],
  write: ["bytesWritten", "buffer"],
  writev: ["bytesWritten", "buffers"],
};

/** @param {string} name @param {unknown[]} args @returns {unknown[]} */
function results(name, args) {
  if (name === "read" && !ArrayBuffer.isView(args[1])) {
    args = [args[0], Object(args[1]).buffer ?? Buffer.alloc(16384), args[1]];
  }
  const result = Reflect.get(sync, name)(...args);
  if (pairs[name]) return [result, args[1]];
  return result === undefined ? [] : [result];
}

/** @param {string} name @param {unknown[]} args @returns {Promise<unknown>} */
async function promised(name, ...args) {
  const all = results(name, args);
  return pairs[name] ? Object.fromEntries(pairs[name].map((key, i) => [key, all[i]])) : all[0];
}

/** @param {string} name @param {unknown[]} args */
function withCallback(name, ...args) {
  const done = args[args.findLastIndex((arg) => arg !== undefined)];
  if (typeof done !== "function") {
    if (name === "close") return void results(name, args);
    throw invalid(`the last argument of fs.${name} must be a function`);
  }
  try {
    const all = results(name, args.slice(0, args.indexOf(done)));
    queueMicrotask(() => done(null, ...all));
  } catch (e) {
    queueMicrotask(() => done(e));
  }
}

/**
 * With promises, the data may also be a stream or another iterable.
 * @param {string} usual The flag. @param {Path | FileHandle} file
 * @param {string | Uint8Array | AsyncIterable<unknown>} data @param {import("../files/sync.cjs").Given} [given]
 */
async function writeFile(usual, file, data, given) {
  const { flag = usual, encoding, mode } = optionsOf(given);
  const iterable = Symbol.asyncIterator in Object(data) || Symbol.iterator in Object(data);
  const whole = typeof data === "string" || ArrayBuffer.isView(data) || !iterable;
  if (whole) return sync.writeFile(file, data, { flag, encoding, mode });
  const fd = file instanceof FileHandle ? file.fd : sync.open(file, flag, mode);
  try {
    for await (const chunk of data) sync.write(fd, bytesOf(chunk, encoding));
  } finally {
    if (!(file instanceof FileHandle)) sync.close(fd);
  }
}

class FileHandle {
  writeFile = writeFile.bind(null, "w", this);
  appendFile = this.writeFile;

  /** @param {number} fd */
  constructor(fd) {
    this.fd = fd;
    for (const name of ["readFile", ...Object.keys(pairs)]) Reflect.set(this, name, promised.bind(null, name, fd));
    for (const name of ["stat", "truncate", "utimes", "sync", "datasync", "chmod", "chown"]) {
      Reflect.set(this, name, promised.bind(null, `f${name}`, fd));
    }
  }
  async close() {
    if (this.fd >= 0) sync.close(this.fd);
    this.fd = -1;
  }
  [Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose")]() { return this.close(); }
  /** @param {object} [options] */
  createReadStream(options) { return ReadStream(undefined, { ...options, fd: this }); }
  /** @param {object} [options] */
  createWriteStream(options) { return WriteStream(undefined, { ...options, fd: this }); }
  readLines() { return require("node:readline").createInterface({ input: this.createReadStream(), crlfDelay: Infinity }); }
}
Object.assign(FileHandle.prototype, absent.functions("fs.FileHandle", ["readableWebStream"]));
absent.hide(FileHandle.prototype, "fs.FileHandle.", "addListener emit eventNames getAsyncId getMaxListeners listenerCount " +
  "listeners off on once prependListener prependOnceListener rawListeners removeAllListeners removeListener setMaxListeners");

/** @param {Path} path @returns {boolean} */
function existsSync(path) {
  try {
    return Boolean(sync.stat(path));
  } catch {
    return false; // as in Node, whatever the reason
  }
}

/** @param {Path} path @param {(there: boolean) => void} done */
const exists = (path, done) => queueMicrotask(done.bind(null, existsSync(path)));

const custom = Symbol.for("nodejs.util.promisify.custom");
const { F_OK, R_OK, W_OK, X_OK } = constants;

/** @type {Record<string, unknown>} */
const promises = {
  constants,
  open: async (/** @type {Path} */ path, /** @type {string=} */ flags, /** @type {number=} */ mode) =>
    new FileHandle(sync.open(path, flags, mode)),
  writeFile: writeFile.bind(null, "w"),
  appendFile: writeFile.bind(null, "a"),
  ...absent.functions("fs/promises", ["statfs"]),
  ...absent.functions("fs.promises", ["watch", "glob"]), // they return no promise, so they throw
};

/** @type {Record<string, unknown>} */
const fs = {
  ...absent.functions("fs", ["statfs", "statfsSync", "glob", "globSync"]),
  ...require("../files/watch.cjs"),
  promises, constants, F_OK, R_OK, W_OK, X_OK, Dir, Dirent, Stats, ReadStream, WriteStream, existsSync,
  exists: Object.assign(exists, { [custom]: async (/** @type {Path} */ path) => existsSync(path) }),
  createReadStream: ReadStream.bind(null),
  createWriteStream: WriteStream.bind(null),
  openAsBlob: async (/** @type {Path} */ path, /** @type {{}=} */ options) => new Blob([sync.readFile(path)], options),
};

for (const [name, work] of Object.entries(sync)) {
  fs[`${name}Sync`] = work;
  fs[name] = Object.assign(withCallback.bind(null, name), pairs[name] && { [custom]: promised.bind(null, name) });
  const takesDescriptor = name.startsWith("f") || name === "close" || pairs[name];
  if (!takesDescriptor) promises[name] ??= promised.bind(null, name);
}
for (const realpath of [fs.realpath, fs.realpathSync]) Object(realpath).native = realpath;

module.exports = fs;

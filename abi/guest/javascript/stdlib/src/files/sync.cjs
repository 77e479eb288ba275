// The functions of node:fs that end in Sync, without that ending. The other forms are made from them.
const { Buffer } = require("node:buffer");
const { join, resolve } = require("node:path");
const { accessTo, syncFile, call, checkRemoval, failure, invalid, nameOf, entriesOf, Stats } = require("./host.cjs");
const { permissionsOf, chmod, creating } = require("./modes.cjs");

/**
 * @typedef {import("./host.cjs").Path} Path
 * @typedef {import("./modes.cjs").Mode} Mode
 * @typedef {Path | number | {fd: number}} File
 * @typedef {{encoding?: BufferEncoding | "buffer" | null, flag?: string | number, signal?: AbortSignal, mode?: Mode,
 *   recursive?: boolean, force?: boolean, withFileTypes?: boolean, bigint?: boolean, throwIfNoEntry?: boolean,
 *   errorOnExist?: boolean, preserveTimestamps?: boolean, filter?: (from: string, to: string) => unknown}} Options
 * @typedef {Options | BufferEncoding | null} Given
 * @typedef {number | bigint | null} Position
 * @typedef {{offset?: number, length?: number, position?: Position}} Range
 * @typedef {Date | number | string} Time
 */

const constants = {
  F_OK: 0, X_OK: 1, W_OK: 2, R_OK: 4, COPYFILE_EXCL: 1, COPYFILE_FICLONE: 2,
  O_RDONLY: 0, O_WRONLY: 1, O_RDWR: 2, O_CREAT: 64, O_EXCL: 128, O_TRUNC: 512, O_APPEND: 1024, O_NONBLOCK: 2048,
  O_DIRECTORY: 65536, O_NOFOLLOW: 131072, O_SYNC: 1052672,
  S_IFMT: 0o170000, S_IFREG: 0o100000, S_IFDIR: 0o40000, S_IFLNK: 0o120000, S_IFCHR: 0o20000, S_IFBLK: 0o60000,
  S_IFIFO: 0o10000, S_IFSOCK: 0o140000, S_IRWXU: 0o700, S_IRUSR: 0o400, S_IWUSR: 0o200, S_IXUSR: 0o100,
  S_IRWXG: 0o70, S_IRGRP: 0o40, S_IWGRP: 0o20, S_IXGRP: 0o10, S_IRWXO: 0o7, S_IROTH: 0o4, S_IWOTH: 0o2, S_IXOTH: 0o1,
};
const { O_WRONLY, O_RDWR, O_CREAT, O_EXCL, O_TRUNC, O_APPEND, O_DIRECTORY } = constants;

/** @param {Given} [given] @returns {Options} */
function optionsOf(given) {
  const options = typeof given === "string" ? { encoding: given } : (given ?? {});
  options.signal?.throwIfAborted();
  return options;
}

/** @param {string} text @returns {number} */
function flagsOf(text) {
  if (!/^(rs?|sr|wx?|xw|a[xs]?|[xs]a)\+?$/.test(text)) throw invalid(`invalid flags: ${text}`, "ERR_INVALID_ARG_VALUE");
  const has = (/** @type {string} */ letter, /** @type {number} */ bits) => (text.includes(letter) ? bits : 0);
  const access = has("+", O_RDWR) || (text.includes("r") ? 0 : O_WRONLY);
  return access | has("w", O_CREAT | O_TRUNC) | has("a", O_CREAT | O_APPEND) | has("x", O_EXCL);
}

/** @param {Path} path @param {string | number | null} [flags] @param {Mode} [mode] @returns {number} */
function open(path, flags, mode) {
  const bits = typeof flags === "number" ? flags : flagsOf(flags ?? "r");
  const how = [O_CREAT, O_DIRECTORY, O_EXCL, O_TRUNC].reduce((all, bit, i) => (bits & bit ? all | (1 << i) : all), 0);
  const [mayRead, mayWrite] = [1 << 1, 1 << 6];
  const rights = (bits & O_WRONLY ? 0 : mayRead) | (bits & (O_WRONLY | O_RDWR) ? mayWrite : 0);
  return creating("open", path, bits & O_CREAT ? mode : null, () => call("open", path, "", how, rights, bits & O_APPEND ? 1 : 0));
}

/** @param {number} fd */
function close(fd) {
  fstat(fd); // the number could also be the id of a request
  call("close", "", "", fd);
}

/**
 * @template T @param {File} file @param {string | number} flags @param {(fd: number) => T} use @param {Mode} [mode]
 * @returns {T}
 */
function opened(file, flags, use, mode) {
  if (typeof file === "number") return use(file);
  if (file && typeof file === "object" && "fd" in file) return use(file.fd);
  const fd = open(file, flags, mode);
  try {
    return use(fd);
  } finally {
    call("close", "", "", fd);
  }
}

/** @param {unknown} data @param {Options["encoding"]} [encoding] @returns {Uint8Array} */
function bytesOf(data, encoding) {
  if (typeof data === "string") return Buffer.from(data, encoding && encoding !== "buffer" ? encoding : "utf8");
  if (!ArrayBuffer.isView(data)) throw invalid("data must be a string, a Buffer, a TypedArray or a DataView");
  return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
}

/** @param {Buffer} b @param {Options["encoding"]} encoding @returns {Buffer | string} */
const decoded = (b, encoding) => (encoding && encoding !== "buffer" ? b.toString(encoding) : b);

/** @param {string} name @param {Given} [given] @returns {Buffer | string} */
function named(name, given) {
  const { encoding } = optionsOf(given);
  return encoding ? decoded(Buffer.from(name), encoding) : name;
}

/**
 * @param {string} name @param {number} fd @param {unknown} data @param {number | Range | null} [offset]
 * @param {number} [length] @param {Position} [position] @returns {number}
 */
function transfer(name, fd, data, offset, length, position) {
  const range = offset && typeof offset === "object" ? offset : { offset, length, position };
  const bytes = bytesOf(data);
  const from = range.offset ?? 0;
  const to = range.length == null ? bytes.length : from + range.length;
  if (!(from >= 0 && from <= to && to <= bytes.length)) {
    throw Object.assign(new RangeError("offset or length is outside the buffer"), { code: "ERR_OUT_OF_RANGE" });
  }
  return call(name, "", bytes.subarray(from, to), fd, Number(range.position ?? -1));
}

/**
 * Text is followed by a position and an encoding.
 * @param {number} fd @param {unknown} data @param {number | Range | null} [offset]
 * @param {number | BufferEncoding} [length] @param {Position} [position] @returns {number}
 */
function write(fd, data, offset, length, position) {
  const [size, encoding] = typeof length === "string" ? [undefined, length] : [length, undefined];
  if (typeof data !== "string") return transfer("write", fd, data, offset, size, position);
  return transfer("write", fd, bytesOf(data, encoding), { position: typeof offset === "number" ? offset : null });
}

/** @param {string} name @param {number} fd @param {Uint8Array[]} all @param {number | null} [at] @returns {number} */
const transferAll = (name, fd, all, at) =>
  all.reduce((done, b) => done + transfer(name, fd, b, { position: at == null || at < 0 ? null : at + done }), 0);

/** @param {number} fd @param {Options} [options] @returns {Stats} */
function fstat(fd, options) {
  const record = new BigInt64Array(8);
  call("fstat", "", record, fd);
  return new Stats(record, options?.bigint, permissionsOf(fd));
}

/** @param {Path} path @param {Options} [options] @returns {Stats} */
function lstat(path, options) {
  const record = new BigInt64Array(8);
  call("stat", path, record);
  return new Stats(record, options?.bigint, permissionsOf(path));
}

/** @param {Path} path @param {Options} [options] @returns {Stats} */
function stat(path, options) {
  const stats = lstat(path, options);
  return stats.isSymbolicLink() ? opened(path, "r", (fd) => fstat(fd, options)) : stats;
}

/**
 * Is stat or lstat for what may be missing.
 * @param {Path} path @param {Options} [options] @param {typeof stat} describe @returns {Stats | undefined}
 */
function found(path, options, describe = stat) {
  try {
    return describe(path, options);
  } catch (e) {
    if (!["ENOENT", "ENOTDIR"].includes(Object(e).code)) throw e;
  }
}

/** @param {File} file @param {Given} [given] @returns {Buffer | string} */
function readFile(file, given) {
  const { flag = "r", encoding } = optionsOf(given);
  return opened(file, flag, (fd) => {
    const b = Buffer.alloc(fstat(fd).size);
    return decoded(b.subarray(0, transfer("read", fd, b)), encoding);
  });
}

/** @param {string} usual The flag. @param {File} file @param {unknown} data @param {Given} [given] */
function writeFile(usual, file, data, given) {
  const { flag = usual, encoding, mode } = optionsOf(given);
  const bytes = bytesOf(data, encoding);
  opened(file, flag, (fd) => write(fd, bytes), mode);
}

/** @param {string} folder @param {boolean} [recursive] @returns {import("./host.cjs").Dirent[]} */
function list(folder, recursive) {
  const entries = opened(folder, "r", (fd) => entriesOf(fd, folder));
  for (const e of recursive ? entries : []) if (e.isDirectory()) entries.push(...list(join(e.parentPath, e.name)));
  return entries;
}

/** @param {Path} path @param {Given} [given] @returns {unknown[]} */
function readdir(path, given) {
  const { recursive, withFileTypes } = optionsOf(given);
  const entries = list(nameOf(path), recursive);
  const prefix = join(nameOf(path), "/").length;
  return withFileTypes ? entries : entries.map((e) => named(join(e.parentPath, e.name).slice(prefix), given));
}

/** @param {Path} path @param {Options | Mode} [given] @returns {string | undefined} The first folder that it made. */
function mkdir(path, given) {
  const options = typeof given === "object" ? given : { mode: given };
  if (!options?.recursive) return void creating("mkdir", path, options?.mode, () => call("mkdir", path));
  const folder = resolve("/", nameOf(path));
  if (found(folder)?.isDirectory()) return undefined;
  const above = join(folder, "..");
  const first = found(above) ? folder : mkdir(above, options);
  mkdir(folder, options.mode);
  return first;
}

/** @param {Path} prefix @param {Given} [given] @returns {Buffer | string} */
function mkdtemp(prefix, given) {
  const name = nameOf(prefix) + Math.random().toString(36).slice(2, 8).padEnd(6, "0");
  if (found(name)) return mkdtemp(prefix, given);
  mkdir(name, 0o700);
  return named(name, given);
}

/** @param {Path} path @param {Options} [options] */
function rm(path, options) {
  checkRemoval("rm", path);
  if (options?.force && !found(path, {}, lstat)) return;
  if (!lstat(path).isDirectory()) return void call("unlink", path);
  if (!options?.recursive) throw Object.assign(failure("EISDIR", "rm", nameOf(path)), { code: "ERR_FS_EISDIR" });
  for (const e of list(nameOf(path), true).reverse()) call(e.isDirectory() ? "rmdir" : "unlink", join(e.parentPath, e.name));
  call("rmdir", path);
}

/** @param {Path} from @param {Path} to @param {number} mode */
function copyFile(from, to, mode = 0) {
  opened(from, "r", (source) => {
    const stats = fstat(source);
    const permissions = stats.mode & 0o777;
    const piece = Buffer.alloc(Math.min(stats.size + 1, 1 << 20));
    let n = transfer("read", source, piece);
    // It truncates last, because both may be the same file.
    opened(to, O_WRONLY | O_CREAT | (mode & constants.COPYFILE_EXCL ? O_EXCL : 0), (target) => {
      if ((fstat(target).mode & 0o777) !== permissions) chmod(target, permissions);
      let size = 0;
      for (; n > 0; n = transfer("read", source, piece)) size += write(target, piece.subarray(0, n));
      truncate(target, size);
    }, permissions);
  });
}

/** @param {Path} source @param {Path} target @param {Options} options */
function cp(source, target, options = {}) {
  const [from, to] = [source, target].map((path) => resolve("/", nameOf(path)));
  const wanted = options.filter ? options.filter(from, to) : true;
  if (wanted instanceof Promise) throw require("../absent.js").errorFor("fs.cp with an async filter");
  if (!wanted) return;
  if (`${to}/`.startsWith(`${from}/`)) throw failure("EINVAL", "cp", to);
  const stats = stat(from);
  if (stats.isDirectory()) {
    if (!options.recursive) throw failure("EISDIR", "cp", from);
    mkdir(join(to, ".."), { recursive: true });
    const made = mkdir(to, { recursive: true, mode: stats.mode | 0o700 });
    for (const { name } of list(from)) cp(join(from, name), join(to, name), options);
    if (made) chmod(to, stats.mode);
  } else if (options.force !== false || !found(to)) {
    mkdir(join(to, ".."), { recursive: true });
    copyFile(from, to);
    if (options.preserveTimestamps) utimes(to, stats.atimeMs / 1000, stats.mtimeMs / 1000);
  } else if (options.errorOnExist) {
    throw failure("EEXIST", "cp", to);
  }
}

/** @param {File} file @param {Time} accessed @param {Time} modified */
function utimes(file, accessed, modified) {
  const microseconds = [accessed, modified].map((t) => Math.round(Number(t) * (t instanceof Date ? 1e3 : 1e6)));
  opened(file, "r", (fd) => call("futime", "", "", fd, ...microseconds));
}

/** @param {File} file @param {number} size */
function truncate(file, size = 0) {
  opened(file, "r+", (fd) => call("ftruncate", "", "", fd, Math.max(0, size)));
}

/** @param {Path} path @param {number} mode */
function access(path, mode = 0) {
  const stats = stat(path);
  if (mode & constants.W_OK && accessTo(nameOf(path)) !== "write") throw failure("EROFS", "access", nameOf(path));
  if (mode & constants.X_OK && stats.isFile() && !(stats.mode & 0o111)) throw failure("EACCES", "access", nameOf(path));
}

/** @param {Path} path @param {Given} [given] @returns {Buffer | string} */
function realpath(path, given) {
  stat(path);
  return named(resolve("/", nameOf(path)), given);
}

/** @param {Path} path @returns {never} */
function readlink(path) {
  throw failure(lstat(path).isSymbolicLink() ? "ENOTSUP" : "EINVAL", "readlink", nameOf(path));
}

/** @param {string} name @param {Path} path @returns {never} */
function noLink(name, path) {
  throw require("../absent.js").report(failure("ENOTSUP", name, nameOf(path)));
}

/** A handler has one user, and stat shows 0 for it. @param {File} file @param {number} uid @param {number} gid */
function chown(file, uid, gid) {
  opened(file, "r", fstat);
  if (uid > 0 || gid > 0) throw require("../absent.js").errorFor("fs.chown to another user or group");
}

/** @param {number} fd */
function fsync(fd) {
  fstat(fd);
  syncFile(fd);
}

/** @param {typeof stat} describe @returns {(path: Path, options?: Options) => Stats | undefined} */
const asAsked = (describe) => (path, options) =>
  options?.throwIfNoEntry === false ? found(path, options, describe) : describe(path, options);

/** @param {Path} path @param {Options} [options] */
const rmdir = (path, options) => (options?.recursive ? rm(path, options) : void call("rmdir", path));

const sync = {
  open, close, write, fstat, readFile, readdir, mkdir, mkdtemp, rm, rmdir, copyFile, cp, access, realpath, readlink,
  read: transfer.bind(null, "read"), readv: transferAll.bind(null, "read"), writev: transferAll.bind(null, "write"),
  writeFile: writeFile.bind(null, "w"), appendFile: writeFile.bind(null, "a"),
  stat: asAsked(stat), lstat: asAsked(lstat), truncate, ftruncate: truncate, utimes, futimes: utimes, lutimes: utimes,
  link: noLink.bind(null, "link"), symlink: noLink.bind(null, "symlink"),
  fsync, fdatasync: fsync, chmod, fchmod: chmod,
  chown, fchown: chown, lchown: chown,
  unlink: (/** @type {Path} */ path) => void call("unlink", path),
  rename: (/** @type {Path} */ from, /** @type {Path} */ to) => void call("rename", from, nameOf(to)),
  opendir: (/** @type {Path} */ path, /** @type {Options=} */ options) => new Dir(nameOf(path), options?.recursive),
};

class Dir {
  #left;
  /** @param {string} path @param {boolean} [recursive] */
  constructor(path, recursive) {
    this.path = path;
    this.#left = list(path, recursive).reverse();
  }
  readSync() { return this.#left.pop() ?? null; }
  closeSync() { this.#left = []; }
  /** @param {(error: null, entry: unknown) => void} [done] */
  read(done) {
    const entry = this.readSync();
    return done ? queueMicrotask(() => done(null, entry)) : Promise.resolve(entry);
  }
  /** @param {(error: null) => void} [done] */
  close(done) {
    this.closeSync();
    return done ? queueMicrotask(() => done(null)) : Promise.resolve();
  }
  async *[Symbol.asyncIterator]() {
    while (this.#left.length > 0) yield this.readSync();
  }
}

module.exports = { sync, constants, optionsOf, bytesOf, Dir };

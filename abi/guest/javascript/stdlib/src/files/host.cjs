// The host's /tmp and the granted folders, with Node's errors. files.c in the runtime makes the calls.
const { Buffer } = require("node:buffer");
const { resolve } = require("node:path");
const { host, shared } = require("../runtime.cjs");

/** @typedef {string | Uint8Array | URL} Path */

/** In the order of files.c, by the names that Node's errors have. */
const calls = "open close read write stat fstat ftruncate mkdir rmdir unlink rename scandir futime".split(" ");

/** @type {Record<string, [number, number, string]>} The numbers of WASI and Linux, and the text. */
const errors = {
  EACCES: [2, 13, "permission denied"],
  EBADF: [8, 9, "bad file descriptor"],
  EEXIST: [20, 17, "file already exists"],
  EFBIG: [22, 27, "file too large"],
  EINVAL: [28, 22, "invalid argument"],
  EIO: [29, 5, "i/o error"],
  EISDIR: [31, 21, "illegal operation on a directory"],
  ELOOP: [32, 40, "too many symbolic links encountered"],
  EMFILE: [33, 24, "too many open files"],
  ENAMETOOLONG: [37, 36, "name too long"],
  ENOENT: [44, 2, "no such file or directory"],
  ENOSPC: [51, 28, "no space left on device"],
  ENOTDIR: [54, 20, "not a directory"],
  ENOTEMPTY: [55, 39, "directory not empty"],
  ENOTSUP: [58, 95, "operation not supported"],
  EPERM: [63, 1, "operation not permitted"],
  EROFS: [69, 30, "read-only file system"],
  EXDEV: [75, 18, "cross-device link not permitted"],
};

const onlyThere = "a handler has files only in /tmp, and where its key folders says";

/** @param {string} code @param {string} syscall @param {string} [path] @returns {NodeJS.ErrnoException} */
function failure(code, syscall, path) {
  const [, errno, text] = errors[code];
  const outside = ["ENOENT", "EROFS"].includes(code) && path && isOnDisk(path) ? ` (${onlyThere})` : "";
  const error = new Error(`${code}: ${text}, ${syscall}${path ? ` '${path}'` : ""}${outside}`);
  return Object.assign(error, { errno: -errno, code, syscall }, path ? { path } : {});
}

/** @param {number} errno WASI's @returns {string} */
const codeOf = (errno) => Object.keys(errors).find((code) => errors[code][0] === errno) ?? "EIO";

/** @param {string} text @param {string} code @returns {Error} */
const invalid = (text, code = "ERR_INVALID_ARG_TYPE") => Object.assign(new TypeError(text), { code });

/** @param {Path} path @returns {string} */
function nameOf(path) {
  if (path instanceof Uint8Array) path = Buffer.from(path).toString();
  if (typeof path === "object" && path?.protocol === "file:") path = decodeURIComponent(path.pathname);
  if (typeof path !== "string") throw invalid("a path must be a string, a Buffer or a file: URL");
  if (path.includes("\0")) throw invalid("a path must not have null bytes", "ERR_INVALID_ARG_VALUE");
  return path;
}

const granted = host.attribute("folders");
/** @type {string[]} "read PATH" or "write PATH", inner folders first. */
const folders = [...(granted instanceof ArrayBuffer ? host.text(granted).split("\n") : []), "write /tmp"];

/** @param {string} path @returns {string | undefined} "read" or "write" */
function accessTo(path) {
  const whole = `${resolve("/", path)}/`;
  return folders.find((line) => whole.startsWith(`${line.slice(line.indexOf("/"))}/`))?.split(" ")[0];
}

/** Reports whether a path would be on a part of the disk that is not granted. @param {string} path @returns {boolean} */
const isOnDisk = (path) => !accessTo(path);

/** Waits until a file is on the disk. @param {number} fd */
function syncFile(fd) {
  if (folders.length > 1 && host.callStart("run_sync", "", "", fd) < 0) throw failure("EIO", "fsync");
}

/**
 * Clean-up code takes ENOENT for "deleted already", and often catches other errors too. So the host gets to know.
 * @param {string} syscall @param {Path} path
 */
function checkRemoval(syscall, path) {
  const name = nameOf(path);
  if (!name || !isOnDisk(name)) return;
  const why = `cannot remove ${name} at ${shared.origin()}: ${onlyThere}`;
  const id = host.callStart("run_refused", "limit", why, 0);
  if (id < 0) console.warn(why); // an older host
  throw failure("EROFS", syscall, name);
}

// Other packages look for optional files of their own, such as ~/.aws/config.
const lookingForAuthor = ["", "@nodelib/fs.scandir", "fs-extra", "graceful-fs", "path-scurry", "rimraf", "universalify"];
const warned = new Set(); // places in the script

/** A job that finds no file may skip its work. @param {string} path */
function warnOfAbsence(path) {
  if (!isOnDisk(path) || !host.attribute("job")) return;
  const origin = shared.origin();
  if (!lookingForAuthor.includes(origin.package) || warned.has(String(origin))) return;
  warned.add(String(origin));
  console.warn(`${path} looks absent at ${origin}: ${onlyThere}`);
}

/**
 * @param {string} name @param {Path} path @param {string | ArrayBufferView} bytes @param {number[]} numbers
 * @returns {number}
 */
function call(name, path, bytes = "", ...numbers) {
  if (!numbers.every(Number.isInteger)) throw invalid(`fs.${name}: a descriptor, position or size must be an integer`);
  if (name === "unlink" || name === "rmdir" || name === "rename") checkRemoval(name, path);
  const n = shared.carriedFile?.(name, nameOf(path), bytes, numbers) ?? host.file(calls.indexOf(name), nameOf(path), bytes, ...numbers);
  if (n === -errors.ENOENT[0]) warnOfAbsence(nameOf(path));
  if (n < 0) throw failure(codeOf(-n), name, nameOf(path));
  return n;
}

const directory = 3;
const regular = 4;
const link = 7;
/** @type {Record<number, number | undefined>} */
const typeBits = { [directory]: 0o40000, [regular]: 0o100000, [link]: 0o120000 };

class Kind {
  #type;
  /** @param {number} type WASI's */
  constructor(type) { this.#type = type; }
  isFile() { return this.#type === regular; }
  isDirectory() { return this.#type === directory; }
  isCharacterDevice() { return ![directory, regular, link].includes(this.#type); }
  isBlockDevice() { return false; }
  isSymbolicLink() { return this.#type === link; }
  isFIFO() { return false; }
  isSocket() { return false; }
}

class Dirent extends Kind {
  /** @param {string} name @param {number} type @param {string} folder */
  constructor(name, type, folder) {
    super(type);
    this.name = name;
    this.parentPath = folder;
    this.path = folder;
  }
}

class Stats extends Kind {
  ino = 0;
  mode = 0;
  size = 0;
  atimeMs = 0;
  mtimeMs = 0;

  /** @param {BigInt64Array} record WASI's filestat @param {boolean} [bigint] @param {number} [permissions] */
  constructor([dev, ino, type, nlink, size, atime, mtime, ctime], bigint, permissions) {
    super(Number(type));
    const mode = (typeBits[Number(type)] ?? 0o20000) | (permissions ?? (this.isDirectory() ? 0o755 : 0o644));
    const blocks = ((size + 4095n) / 4096n) * 8n;
    const numbers = { dev, ino, mode, nlink, uid: 0, gid: 0, rdev: 0, size, blksize: 4096, blocks };
    for (const [name, n] of Object.entries(numbers)) Reflect.set(this, name, bigint ? BigInt(n) : Number(n));
    for (const [name, ns] of Object.entries({ atime, mtime, ctime, birthtime: ctime })) {
      const ms = Number(ns / 1000n) / 1000;
      Object.assign(this, { [name]: new Date(ms), [`${name}Ms`]: bigint ? ns / 1000000n : ms });
      if (bigint) Reflect.set(this, `${name}Ns`, ns);
    }
  }
}

/** Returns what is in an open folder. @param {number} fd @param {string} folder @returns {Dirent[]} */
function entriesOf(fd, folder) {
  const head = 24;
  const b = Buffer.alloc(8192);
  const entries = [];
  for (let cookie = 0, used = b.length; used === b.length; ) {
    used = call("scandir", folder, b, fd, cookie);
    for (let at = 0; at + head <= used; ) {
      const end = at + head + b.readUInt32LE(at + 16);
      if (end > used) break;
      entries.push(new Dirent(b.toString("utf8", at + head, end), b[at + 20], folder));
      cookie = b.readUIntLE(at, 6);
      at = end;
    }
  }
  return entries.sort((x, y) => (x.name < y.name ? -1 : 1));
}

module.exports = { accessTo, syncFile, call, checkRemoval, codeOf, failure, invalid, nameOf, entriesOf, Dirent, Stats };

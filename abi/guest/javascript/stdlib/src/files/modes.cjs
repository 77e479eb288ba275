// The permissions of files, which WASI lacks. abi/ABI.md describes the host's call "file".
const { resolve } = require("node:path");
const { host } = require("../runtime.cjs");
const { accessTo, codeOf, failure, invalid, nameOf } = require("./host.cjs");

/** @typedef {import("./host.cjs").Path} Path */
/** @typedef {number | string | null} Mode */

const olderHost = -5;
const firstErrno = -100;
const root = 3; // the descriptor at which a relative path begins
const readableByAll = 0o044;

/** @param {string} request @param {Path | number} [file] @returns {number} */
const control = (request, file = 0) =>
  typeof file === "number" ? host.callStart("file", "", request, file) : host.callStart("file", nameOf(file), request, root);

/** @param {Mode | undefined} mode @returns {number} */
function bitsOf(mode) {
  if (typeof mode === "string" && /^[0-7]+$/.test(mode)) return parseInt(mode, 8) & 0o7777;
  if (typeof mode === "string") throw invalid("a mode must be a number or an octal string", "ERR_INVALID_ARG_VALUE");
  if (typeof mode !== "number") throw invalid("a mode must be a number or an octal string");
  if (mode >>> 0 !== mode) throw Object.assign(new RangeError(`the mode ${mode} is out of range`), { code: "ERR_OUT_OF_RANGE" });
  return mode & 0o7777;
}

/**
 * An older host ignores modes. That must not make a private file in a granted folder public.
 * @param {string} syscall @param {Path | number} file @param {number} bits
 */
function checkOlderHost(syscall, file, bits) {
  const path = typeof file === "number" ? "" : resolve("/", nameOf(file));
  const inFolder = path ? accessTo(path) && !path.startsWith("/tmp/") : host.attribute("folders") instanceof ArrayBuffer;
  if (!inFolder || (bits & readableByAll) === readableByAll) return;
  const why = "this host cannot make a private file in a granted folder; upgrade the host";
  host.callStart("run_refused", "limit", why, 0);
  throw Object.assign(failure("ENOTSUP", syscall, path), { message: why });
}

/**
 * Returns a file's permissions, without following a link. The host does not know the files that the module carries.
 * @param {Path | number} file @returns {number | undefined}
 */
function permissionsOf(file) {
  const bits = control("mode 0", file);
  return bits < 0 ? undefined : bits;
}

/** @param {Path | number} file @param {Mode} [mode] */
function chmod(file, mode) {
  const bits = bitsOf(mode);
  if (file === "") throw failure("ENOENT", "chmod");
  const result = control(`chmod ${bits}`, file);
  if (result === olderHost) return checkOlderHost("chmod", file, bits);
  if (result >= 0) return;
  const code = codeOf(firstErrno - result);
  throw typeof file === "number" ? failure(code, "fchmod") : failure(code, "chmod", nameOf(file));
}

/**
 * Gives a mode to the file or folder that `make` makes, from its first moment on.
 * @template T @param {string} syscall @param {Path} path @param {Mode | undefined} mode @param {() => T} make @returns {T}
 */
function creating(syscall, path, mode, make) {
  if (mode == null) return make();
  const bits = bitsOf(mode);
  if (control(`create ${bits}`) === olderHost) checkOlderHost(syscall, path, bits);
  try {
    return make();
  } finally {
    control("create -1"); // in case the call has not reached the host
  }
}

module.exports = { permissionsOf, chmod, creating };

// process.umask. It needs nothing of node:fs, because nearly every module has process.
const { host } = require("../runtime.cjs");

const readableByAll = 0o044;

/** Returns the former mask, or a negative number on an older host. @param {number} mask @returns {number} */
const set = (mask) => host.callStart("file", "", `umask ${mask & 0o777}`, 0);

/** @param {number | string} [mask] @returns {number} */
module.exports = function umask(mask) {
  const bits = typeof mask === "string" && /^[0-7]+$/.test(mask) ? parseInt(mask, 8) : (mask ?? 0);
  if (typeof bits !== "number") {
    throw Object.assign(new TypeError("a mask must be a number or an octal string"), { code: "ERR_INVALID_ARG_VALUE" });
  }
  const old = set(bits);
  if (mask === undefined && old >= 0) set(old);
  if (old < 0 && bits & readableByAll && host.attribute("folders") instanceof ArrayBuffer) {
    const why = "this host cannot make private files in a granted folder; upgrade the host";
    host.callStart("run_refused", "limit", why, 0);
    throw new Error(why);
  }
  return old < 0 ? 0o22 : old;
};

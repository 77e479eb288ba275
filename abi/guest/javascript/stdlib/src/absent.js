// Everything that Node has and a handler lacks ends here. A job may catch the error and go on without a part of its work,
// so the host is told. data/absent.json lists the names, and docs/languages/node-differences.md has the rules.
const { host, shared } = require("./runtime.cjs");

/** Marks the functions that only refuse. */
const refuses = Symbol.for("guesthand.absent");

// These packages do their work also without what they ask for. Each entry has the beginning of a package's name.
const fallbacks = [
  // They only collect facts about the machine.
  { packages: ["@sentry/", "@opentelemetry/", "prom-client/", "detect-libc/"], without: "" },
  // They check the server's name, which the host has done, or only pass the certificate on.
  { packages: ["mysql2/", "mariadb/", "pg/", "got/"], without: "tls.TLSSocket.getPeerCertificate" },
];

/** Reports whether the running code is a package that only probes for a feature. */
function isProbe(what) {
  let caller; // the innermost file; an outer package may only wrap the call
  for (const line of String(new Error().stack).split("\n")) {
    const place = /\((.*:\d+)\)$/.exec(line)?.[1];
    if (!place || place.startsWith("guesthand:")) continue;
    if (!place.includes("node_modules/")) return false;
    caller ??= place.split("node_modules/").at(-1);
    const hasFallback = fallbacks.some((f) => what.startsWith(f.without) && f.packages.some((name) => caller.startsWith(name)));
    const isLoading = /\.[cm]?[jt]sx? \(/.test(line); // the bundle names a file's top level after the file
    if (hasFallback || isLoading) return true;
  }
  return false;
}

/** Tells the host of the error for something absent, and returns the error. The host ignores it during a start. */
function report(error) {
  if (!isProbe(error.message)) host.callStart("run_refused", "limit", error.message, 0);
  return error;
}

/** Returns the reported error for a name, such as "fs.statfs". */
function errorFor(what, advice = "see docs/languages/node-differences.md") {
  const error = new Error(`${what} is not available in a handler (${advice})`);
  error.code = "ERR_FEATURE_UNAVAILABLE_ON_PLATFORM";
  return report(error);
}

const mark = (call) => Object.defineProperty(call, refuses, { value: true });

/** Returns functions that refuse, by their names. Those of a module for promises reject. */
function functions(owner, names) {
  const absent = (name) =>
    mark(function () {
      const error = errorFor(`${owner}.${name}`);
      if (owner.endsWith("/promises") && !new.target) return Promise.reject(error);
      throw error;
    });
  return Object.fromEntries(names.map((name) => [name, absent(name)]));
}

// A hidden value is undefined for every test, so a package that looks for the feature takes its fallback. Wherever the use
// of undefined would throw a TypeError without a name, the hidden value refuses.
const refuseUse = ({ what }) => {
  throw errorFor(what);
};
const traps = {
  apply: refuseUse,
  construct: refuseUse,
  set: refuseUse,
  get({ what }, key) {
    if (key === refuses) return true;
    if (key === Symbol.toPrimitive || key === Symbol.hasInstance) return () => undefined;
    const isAskedOfAnyValue = typeof key === "symbol" || key === "then" || key === "toJSON";
    if (isAskedOfAnyValue) return undefined;
    throw errorFor(key === "call" || key === "apply" || key === "bind" ? what : `${what}.${key}`);
  },
};

/** Gives an object hidden values for the names that it lacks. The prefix is for the errors. */
function hide(owner, prefix, names) {
  if (!owner) return; // WebAssembly, on an older host
  for (const name of names.split(" ")) {
    if (name in owner) continue;
    const target = Object.defineProperty(function () {}, "what", { value: prefix + name, configurable: true });
    Object.defineProperty(owner, name, { value: host.hide(new Proxy(target, traps)), configurable: true, writable: true });
  }
}

/** Reports whether the running code works for a message, and is neither a start nor background work. */
const servesMessage = () => host.attribute("id") instanceof ArrayBuffer && (shared.worker?.owns() ?? true);

// Node refuses other labels too, so only these are missing here.
const encodingOfNode = /^\s*(cs|cp|iso|windows|x-|koi|mac|ibm|gb|big5|euc|shift|sjis|ms|ks|utf-16|unicode|l\d|latin|dos|tis)/i;

shared.reportEncoding = (label, error) => encodingOfNode.test(label) && report(error); // for TextDecoder

/** Is require.resolve. Packages call it to look for optional packages, and go on without them. */
function resolve(name) {
  const text = `Cannot find module '${name}': require.resolve is not available in a handler, which has no files of modules`;
  const error = Object.assign(new Error(text), { code: "MODULE_NOT_FOUND" });
  throw shared.origin().package ? error : report(error);
}

/**
 * Returns the error of a require that finds nothing. A name that the source has in full is missing in Node too. A computed
 * one may be there, but packages use such names of other packages to look for optional ones.
 */
function notFound(name, isComputed) {
  const text = `Cannot find module '${name}': a handler has only the modules that it requires by a fixed name`;
  const error = Object.assign(new Error(text), { code: "MODULE_NOT_FOUND" });
  const isNeeded = /^[./]/.test(name) || !shared.origin().package;
  return isComputed && isNeeded ? report(error) : error;
}

module.exports = { refuses, report, errorFor, mark, functions, hide, isProbe, servesMessage, resolve, notFound };

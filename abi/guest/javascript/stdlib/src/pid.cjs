// process.pid and process.kill. Programs put the id into the names of temporary files and into locks, so runs that share a
// folder need different ids.
const { errorFor } = require("./absent.js");
const { host, shared } = require("./runtime.cjs");

// Linux gives no process such an id, so a program that finds it in a file cannot kill another process with it.
const [firstId, endOfIds] = [2 ** 22, 2 ** 31];

// These packages keep the id only to print it.
const loggers = ["pino", "bunyan", "debug", "log4js", "winston"];

/** @type {number | undefined} the id of a worker instance, or of a start that no other run shares */
let drawn;

/** @param {string} name @returns {string} */
function attribute(name) {
  const value = host.attribute(name);
  return value instanceof ArrayBuffer ? host.text(value) : "";
}

/** @param {ArrayBuffer} bytes @returns {number} */
const idFrom = (bytes) => firstId + (new DataView(bytes).getUint32(0) % (endOfIds - firstId));

/** @returns {number} */
function draw() {
  const bytes = new Uint8Array(4);
  host.random(bytes);
  return idFrom(bytes.buffer);
}

/** @returns {number} */
function pid() {
  if (shared.worker) return (drawn ??= draw());
  // A draw would shift the random numbers of stored runs. The hash is also the same each time a durable run goes on.
  const message = attribute("id");
  if (message) return idFrom(host.digest("sha256", `${attribute("queue")} ${message}`, undefined));
  // All runs would find what the top level keeps. A draw makes the host start each run for itself (docs/handlers/random-numbers.md).
  const sharesFolder = /^write /m.test(attribute("folders"));
  if (sharesFolder && !loggers.includes(shared.origin().package)) return (drawn ??= draw());
  return 1;
}

/**
 * The signal 0 asks whether a process exists. Nothing here can know that of another run. Lock libraries take any error for a
 * dead owner, and would steal a lock that is in use. So the answer is yes, and the operator is warned.
 * @param {number} id @param {string | number} [signal] @returns {boolean}
 */
function kill(id, signal) {
  if (signal !== 0) throw errorFor("process.kill with a signal other than 0");
  const text = "process.kill cannot tell whether another process exists, and has said yes: a stale lock may stay";
  if (Number(id) !== pid()) host.callStart("run_refused", "address", text, 0);
  return true;
}

module.exports = { pid, kill };

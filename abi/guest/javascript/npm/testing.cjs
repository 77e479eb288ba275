/** @import { Answer } from "./lib/wire.cjs" */

const { execFile } = require("node:child_process");
const { load, runNatively } = require("./kit/native.cjs");
const { runSample, samples } = require("./kit/samples.cjs");
const { encode, readResult } = require("./lib/wire.cjs");

const maxOutput = 256 << 20;

/** @param {Answer} send */
function readSend({ queue, job, key, delay_ms: delay, payload, payload_base64 }) {
  return { queue, job, key, delay, payload: readResult({ result: payload, result_base64: payload_base64 }) };
}

/**
 * @param {string} command
 * @param {string[]} args
 * @param {Buffer} input
 * @returns {Promise<{output: string, log: string}>}
 */
function invoke(command, args, input) {
  return new Promise((resolve, reject) => {
    const child = execFile(command, args, { maxBuffer: maxOutput }, (error, output, log) => {
      const hasRun = !error || (error.code === 1 && output !== ""); // 1 is any outcome but success
      if (hasRun) resolve({ output, log });
      else reject(error);
    });
    // If the command ends before it has read its input, the callback has the cause.
    child.stdin?.on("error", () => child.stdin?.destroy()).end(input);
  });
}

/** @param {string} module @param {unknown} payload @param {import("./testing").RunOptions} [options] */
async function runModule(module, payload, { command = "guesthand", headers = {}, attempt, job, subject, config } = {}) {
  const flags = ["--json", "--payload=@-"];
  for (const [name, value] of Object.entries(headers)) flags.push(`--header=${name}=${value}`);
  for (const [name, value] of Object.entries({ attempt, job, subject, config })) {
    if (value !== undefined) flags.push(`--${name}=${value}`);
  }
  const { output, log } = await invoke(command, ["invoke", ...flags, "--", module], encode(payload));
  const ended = JSON.parse(output);
  const { outcome, error, delay_ms: delay } = ended;
  return { outcome, error, delay, log, result: readResult(ended), sent: (ended.sends ?? []).map(readSend) };
}

/** @param {any} handler @param {unknown} [payload] @param {any} [options] */
function run(handler, payload, options) {
  if (typeof handler !== "string") return runNatively(handler, payload, options);
  const native = ["server", "members"].find((name) => options?.[name]);
  if (native) return Promise.reject(new TypeError(`a built module runs without the option ${native}; pass the handler in place of a path`));
  return runModule(handler, payload, options);
}

module.exports = { run, load, samples, runSample };

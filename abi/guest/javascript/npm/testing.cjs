/** @import { Answer } from "./lib/wire.cjs" */

const { execFile } = require("node:child_process");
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

/** @type {typeof import("./testing").run} */
async function run(module, payload, { command = "guesthand", headers = {}, attempt, job, subject, config } = {}) {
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

module.exports = { run };

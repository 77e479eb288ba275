const { format } = require("node:util");

/** @typedef {{ write(text: string): unknown }} Stream */

// Loggers such as Powertools' make a console of their own. Its timers, counters and groups are the global one's.
class Console {
  /**
   * @param {Stream | { stdout: Stream, stderr?: Stream }} out
   * @param {Stream} [err]
   */
  constructor(out, err) {
    const { stdout, stderr = stdout } = "write" in out ? { stdout: out, stderr: err } : out;
    /** @type {(stream: Stream) => (...values: unknown[]) => void} */
    const to = (stream) => (...values) => void stream.write(`${format(...values)}\n`);
    const [log, error] = [to(stdout), to(stderr)];
    Object.assign(this, console, { log, info: log, debug: log, dir: log, error, warn: error });
  }
}

module.exports = { ...console, Console };

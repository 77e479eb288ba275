// Takes the place of pino.transport.

/** @typedef {{ target?: string, targets?: Target[], options?: { destination?: unknown } }} Target */

/** @param {Target} transport */
const onlyPrints = ({ target = "", options }) =>
  ["pino-pretty", "pino/file"].includes(target) && [1, 2].includes(Number(options?.destination ?? 1));

/** @param {Target} settings */
export function transport(settings) {
  const other = (settings.targets ?? [settings]).find((target) => !onlyPrints(target));
  if (other) throw new Error(`pino's transport ${other.target ?? "pipeline"} needs a thread: remove it, and use the host's log`);
  return Reflect.get(globalThis, "process").stdout;
}

// Handlebars compiles a template when it is first rendered, and a partial with the options of the template that uses it.
import { prepare, templateCost } from "../../platforms/prepare.js";

/** @typedef {{partials: Record<string, unknown>, compile(text: string, options: object): unknown}} Environment */

/** @type {WeakMap<Environment, Map<string, Function | undefined>>} compiled partials, by options and text */
const partials = new WeakMap();

/** @param {string} text @param {object} options @returns {string} "" unless it is a partial */
function partialKey(text, options) {
  try {
    return "blockParams" in options ? JSON.stringify(options) + text : ""; // the compiler has added that option
  } catch {
    return ""; // options can only be compared as JSON
  }
}

/**
 * Is called for each new template. Returns its code if it is a partial that was prepared.
 * @param {unknown} text @param {object} options @param {Environment} env @param {() => Function} compile
 * @returns {Function | undefined}
 */
export function prepared(text, options, env, compile) {
  if (typeof text !== "string") return undefined;
  const key = partialKey(text, options);
  if (key && partials.get(env)?.has(key)) return partials.get(env)?.get(key);
  prepare(() => {
    const known = partials.get(env) ?? new Map();
    if (key && known.has(key)) return;
    const code = compile();
    if (key) partials.set(env, known.set(key, code));
    for (const [, name] of text.matchAll(/\{\{~?#?>\s*["']?([\w./-]+)/g)) {
      const partial = env.partials[name];
      if (typeof partial === "string") env.compile(partial, options);
    }
  }, templateCost(text));
  return undefined;
}

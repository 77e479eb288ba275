// Nunjucks compiles a template when it is first rendered. The start compiles the known templates, for any environment
// that has the same settings later.
import { ownTexts, prepare, templateCost } from "../../platforms/prepare.js";

/**
 * @typedef {{asyncFilters: string[], extensionsList: unknown[], opts: Record<string, unknown>}} Environment
 * @typedef {{tmplStr?: string, path?: string, env: Environment}} Template
 * @typedef {{compile(...args: unknown[]): string}} Compiler
 */

/** @type {Map<string | undefined, Map<string, Function>>} by text, then by settings */
const compiled = new Map();

/** @param {Template} template */
const settingsOf = ({ path, env: { asyncFilters, extensionsList, opts } }) =>
  JSON.stringify([path, asyncFilters, extensionsList.length, opts.throwOnUndefined, opts.trimBlocks, opts.lstripBlocks, opts.tags]);

/** @param {Template} template @returns {Function | undefined} */
export const prepared = (template) => compiled.get(template.tmplStr)?.get(settingsOf(template));

/** @param {Template} template @param {Compiler} compiler */
export function newTemplate(template, compiler) {
  const { tmplStr: text, path, env } = template;
  if (!text) return;
  prepare(() => {
    if (env.extensionsList.length || prepared(template)) return; // an extension may do anything while it parses
    const code = new Function(compiler.compile(text, env.asyncFilters, [], path, env.opts));
    compiled.set(text, (compiled.get(text) ?? new Map()).set(settingsOf(template), code));
  }, templateCost(text));
}

/** For renderString. @param {Environment} env @param {Compiler} compiler */
export function newEnvironment(env, compiler) {
  prepare(() => {
    for (const tmplStr of ownTexts("templates")) if (!prepared({ tmplStr, env })) newTemplate({ tmplStr, env }, compiler);
  }, 0);
}
